// Package monitor answers the requests of a node's HTTP listener: health checks, metrics and the
// questions of highwater safe. It only reads the node's state, from the sources that the node gives
// it.
//
// The listener is up while the node starts and stops, so that a long recovery doesn't look like a
// dead process. The sources therefore arrive in three parts: Sources, Quorum and Broker. A request
// only sees the parts that exist.
//
// The goroutines belong to the observe.Server, and Close waits for them. Start reading at Monitor,
// then health.go, metrics.go and safe.go.
package monitor
