// Package server owns a node's client connections. It handles listeners, limits, frames, the order
// of requests and responses, throttling and idle connections. Package api implements the requests.
// The server calls it through an rpc.Table.
//
// The package guarantees:
//
//   - A peer can't make the server allocate memory just by announcing a large frame. A frame's size
//     is first checked against MaxRequestBytes. Its memory then grows with the bytes that arrive,
//     and above 16 KB it waits for the node's budget (QueuedBytes, window.go).
//   - A connection holds a part of that budget only while a request arrives or is handled. If
//     others wait for it, clients that stall are closed (stalls.go).
//   - Large decoded requests and large answers wait for budgets of their own, and hold their shares
//     until the response is sent (work.go).
//   - Connections stay within their file descriptors, and other nodes can still connect when these
//     are used up (descriptors.go).
//   - The handlers of a connection run one after the other, in the order of the requests, and the
//     responses are sent in the same order. Waits overlap, however: after a handler returns a
//     Pending, the next requests can be handled, up to MaxInFlight.
//   - While the processors are scarce, clients take turns, and other nodes don't (turns.go).
//   - When no complete request is left, all responses that are ready are sent in a single write. If
//     the platform and the connection support it, a range of a file goes directly from the page
//     cache to the socket. The server never sends more bytes than it announced. If a file is
//     shorter than expected, it closes the connection.
//   - The memory of a connection is limited, regardless of its peer. Its window and its collected
//     responses come from pools and are returned when they are empty. If a peer doesn't read its
//     responses, the server stops reading its requests. If it neither sends nor receives anything
//     for IdleTime, the connection is closed.
//
// There is one goroutine per listener (accept.go) and one per connection (conn.go). Only the
// connection's goroutine reads, calls handlers and writes. Completing a Pending wakes it, even
// while it waits for data. A single timing wheel handles all deadlines (wheel.go). A budget that
// has lately been short has a goroutine (stalls.go). Server.Stop waits for all goroutines.
//
// Start with conn.go: serve covers the entire lifetime of a connection.
package server
