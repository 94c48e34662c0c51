// Package apply implements highwater apply and highwater export. Package manifest makes their
// decisions. This one reads the files and the cluster, prints, and sends the requests. It uses only
// Kafka's requests, and keeps no state.
//
// It starts no goroutines. Start reading at apply.go.
package apply
