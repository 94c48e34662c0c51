// Package tieredloop runs a remote.Manager in a broker. It owns the goroutines, gives each call of
// the store a deadline, and reaches __remote_log_metadata through the inter-broker listener.
//
// Start reading at loop.go.
package tieredloop
