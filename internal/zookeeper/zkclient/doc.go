// Package zkclient reads and writes the znodes of a Kafka cluster that is being migrated. It takes
// Kafka 3.9's zookeeper.* properties, and the login in the JAAS file.
//
// The library go-zookeeper encodes the requests and matches their responses. It has no TLS, SASL,
// chroot or contexts, and it trusts every length that it reads. So this package connects and logs
// in by itself (connect.go), and gives the library a connection that only passes well-formed
// responses (conn.go).
//
// Each connection has its own ZooKeeper session. There are no ephemeral nodes and no watches that
// a session would have to keep, and a request that has failed is never sent on a later connection.
//
// A Client owns the goroutines of its sessions, and Close waits for them.
//
// Start reading at Client in client.go.
package zkclient
