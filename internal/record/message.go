package record

// Message returns the bytes of the message that Next read last, in magic 0 and 1. That is either
// the batch itself or one message of the compressed set. Unlike a Record it has its own checksum.
// In magic 2, and for a Skipped record, Message returns nil. The result is valid for as long as
// that of Record.
func (r *Reader) Message() Batch { return r.message }
