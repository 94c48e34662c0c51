// Package producer has the state of a log's idempotent and transactional producers. It decides
// whether a batch is new, a duplicate or out of order, and which transactions are open.
//
// The state follows from the batches alone, so all replicas arrive at the same one. The package
// reads no file and has no lock. The log guards the state, and writes its snapshots.
//
// Start reading at state.go. verify.go checks the first batch of a transaction, rewind.go undoes
// batches after a truncation, and outcomes.go serves a clean.
package producer
