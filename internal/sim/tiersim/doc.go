// Package tiersim tests tiered storage with seeded faults. It runs the real logs, replicas,
// followers, handlers and remote.Manager of four brokers in one thread. The store, the catalogue's
// topic and the elections are models. The store and the topic fail, hang, and carry out requests
// that have timed out.
package tiersim
