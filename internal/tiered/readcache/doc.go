// Package readcache holds remote records on their way from the store to a client, in bounded
// memory.
//
// A read first gets its bytes from Chunks, which downloads each chunk once and reads ahead. It
// copies them into a Payload of Responses, which stays until the client has taken it. No client
// holds a chunk, and a payload moves to a disk when its memory is needed. So no read waits for a
// client.
//
// A read may wait for a payload while it holds chunks, but never for chunks while it holds a
// payload.
//
// The package starts functions through ChunkOptions.Go and ResponseOptions.Go, and blocks only in
// an Await, the store or a Save, without a lock. So the simulator can run it.
//
// Start reading at chunks.go, then shelf.go, ahead.go and responses.go.
package readcache
