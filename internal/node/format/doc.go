// Package format writes the first files of a node's directories. A directory counts as formatted
// once it has a meta.properties. That file comes last, so an interrupted run can be repeated.
//
// Start reading at Node. The options and messages of kafka-storage are in cli/serve.
package format
