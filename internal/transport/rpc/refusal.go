package rpc

// Refusals logs refused records and changes, at a limited rate.
type Refusals interface {
	Log(r *Request, refusal Refusal)
}

// Refusal is the part of a request that was refused for one topic, partition or transactional id.
type Refusal struct {
	Topic     string
	Partition int32 // -1 for the whole topic
	Cause     error
	Detail    string // may be empty
	Acks      int16  // of a Produce

	TransactionalID string // instead of a topic
}
