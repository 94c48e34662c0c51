// Package record parses, validates, builds and modifies record batches. No other package deals with
// their binary format. This package doesn't access files or sockets, start goroutines or read the
// clock.
//
// A Batch contains the raw bytes of one batch of magic 2, or of one message or compressed wrapper
// of magic 0 or 1, which is read-only. The methods of Batch access these bytes directly, so there
// is no parsed form that could diverge from them. Next splits a buffer into batches. PeekSize does
// the same for a caller that reads only HeaderSize bytes at a time from a file, and all accessors
// work on a Batch containing only the header. Reader iterates over the records of any codec and
// magic without allocating. Builder builds batches, including those with gaps or without records
// that the cleaner needs.
//
// No batch can exhaust the memory by what it expands to. There is no Reader without a limit: it
// either fails at a record above MaxHeld, or skips its content. Validate and Filter work on records
// of any size piece by piece.
//
// The produce path has two stages. Validate runs outside any lock. It splits the records into
// batches, checks CRCs and limits, checks each record, and returns a pooled Validated with the
// facts of each batch. Assign runs under the partition's lock. It writes offsets, leader epoch and
// LogAppendTime into the header in place, in constant time. The bytes are neither copied nor parsed
// a second time, and there are no allocations per record. The records are rewritten only if the
// topic's compression.type or an old magic requires it. Otherwise only header fields change, for
// example for LogAppendTime or a wrong maxTimestamp.
//
// Errors for clients are kerr values. For some malformed batches Kafka returns UNKNOWN_SERVER_ERROR
// because its code throws an unexpected exception. Here such a batch results in CORRUPT_MESSAGE if
// it can't be split off or checked, or INVALID_RECORD if its content is invalid.
//
// Start reading at batch.go, then validate.go.
package record
