package tieredmsg

import "github.com/highwater/highwater/internal/kafka"

// Skip asks a broker which remote records of a range are lost, and may order the leader to give
// them up. Its JSON form is part of the protocol.
type Skip struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	First     kafka.Offset `json:"first"`
	Last      kafka.Offset `json:"last"`
	// Drop makes the leader give up the range, if exactly that is lost.
	Drop bool `json:"drop,omitempty"`
	// Doubted is from the leader's Loss. Other brokers may never have read those offsets.
	Doubted []kafka.Offset `json:"doubted,omitempty"`
}

// Loss answers a Skip. While it is Pending, the request must be repeated.
type Loss struct {
	Pending bool   `json:"pending,omitempty"`
	Error   string `json:"error,omitempty"`
	// Lost has the offsets that this broker finds in neither tier, as far as they touch the range.
	// Unlisted is the part of them without an entry in the catalogue.
	Lost     []Range `json:"lost,omitempty"`
	Unlisted []Range `json:"unlisted,omitempty"`
	// Readable has the offsets in the range that it has on its disk, or finds in its store.
	Readable []Range `json:"readable,omitempty"`
	// Guessed has the transactions that count as committed, although the range may have had their
	// abort marker. Only the leader reports them.
	Guessed []Transaction `json:"guessed,omitempty"`
	// Remains is the part of Lost whose objects are only damaged or incomplete, so that consumers
	// may get some of its records. Doubted has the offsets of that damage. Only the leader reports
	// both.
	Remains []Range        `json:"remains,omitempty"`
	Doubted []kafka.Offset `json:"doubted,omitempty"`
}

// Transaction names a transaction in a partition.
type Transaction struct {
	Producer kafka.ProducerID `json:"producer"`
	First    kafka.Offset     `json:"first"`
}

// Overlaps reports whether two ranges share an offset.
func (r Range) Overlaps(o Range) bool { return r.First <= o.Last && o.First <= r.Last }
