// Package peer sends requests to other nodes: to controllers, brokers, and members of the quorum.
//
// A Client has one connection per Endpoint. It connects when there is something to send, and
// reconnects with backoff if the connection breaks. Host names are resolved for each attempt. A
// connection starts with ApiVersions. After that, each request uses the highest version that both
// sides and the caller's range allow. Requests are pipelined, and responses are matched by
// correlation id.
//
// Guarantees of Client.Send:
//
//   - It never blocks and calls done exactly once: with the response or with an error by the time
//     the timeout expires (apart from scheduling delays).
//   - Nothing is sent twice. Retries are up to the caller.
//   - If a request times out, its connection is closed, as in Kafka, because the state of the other
//     requests on it is unknown.
//   - At most MaxQueued calls wait for an endpoint. Any further call fails immediately.
//   - The size of a response is checked before it is read, and its contents before they are
//     decoded.
//
// Each endpoint has one goroutine (link.run), which connects, writes and enforces deadlines. Each
// connection has a reader goroutine, and there is another one while connecting, and one while calls
// with a Role wait. Client.Close stops them and waits for them to exit. These goroutines call done,
// so it must not block.
//
// Start with link.go. Client.Connect and Client.Probe use separate connections.
package peer
