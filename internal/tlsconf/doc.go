// Package tlsconf turns Kafka's ssl.* properties, and the stores that they name, into TLS
// connections for listeners, nodes and tools. It accepts the certificates that Java accepts where
// Go is stricter for no gain in a private PKI. It starts no goroutines.
//
// Start reading at Load in tlsconf.go.
package tlsconf
