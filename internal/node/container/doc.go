// Package container turns the variables and mounts of a container into a node's configuration. It
// follows the conventions of three families of images: apache/kafka, Confluent's and Bitnami's.
// Confluent's variables are Apache's, so only Bitnami's have to be recognized.
//
// Start reading at Container.Configure. The package starts no goroutines and no processes. The
// entry point in cli/serve formats and runs the node.
package container
