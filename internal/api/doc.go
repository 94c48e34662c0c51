// Package api handles requests. Each API key has its own file (00_produce.go is API 0). The tables
// in handlers.go and controller.go list the APIs that broker and controller listeners serve.
//
// An API without a file here is handled by the controller or the quorum. Look for a method of
// controller.Controller with the API's name, as listed in controller/handle.go, or in
// raft/request.go.
//
// A handler decodes Body, which belongs to the connection and is only valid until the handler
// returns. The handler either appends the response to Response.Buf immediately or returns an
// rpc.Pending. As in Kafka, a request that cannot be decoded closes the connection (Response.Fail).
//
// Produce and Fetch use the codecs in package wire, which do not allocate and never copy records.
// All other APIs use kmsg, guarded by the checks in package schema.
//
// The package starts no goroutines and reads no clock: it uses Request.Received, or times passed by
// callers. Start reading at table.go.
package api
