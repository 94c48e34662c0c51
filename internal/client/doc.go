// Package client talks to a cluster as Kafka's Java clients do, with their properties, timeouts and
// exceptions. It uses franz-go, and knows nothing about command lines.
//
// Admin sends one request at a time to a broker, a controller or a coordinator; the admin_*.go
// files contain the calls built on it. Links adds connections for asking all brokers at once.
// Producer, Consumer and ShareConsumer behave like their Java namesakes. Errors are of type
// *JavaError where a Java client would throw an exception. Package clientconf checks the
// properties.
//
// Each client owns its goroutines, and Close ends them. Start reading at admin.go.
package client
