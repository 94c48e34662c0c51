package coordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// Shard is the state machine of one partition. All calls are made from a single goroutine.
type Shard interface {
	// Replay applies one record, either while the log is being loaded or immediately after an
	// operation returned the record. It must not depend on the time. It may retain the record's
	// value, but neither its key nor r. An OffsetCommitValue must not be retained either, because a
	// log can contain millions.
	Replay(r *Record, from Position)
	// EndTransaction applies a transaction marker in the partition's log. It commits or discards
	// the records of the producer's open transaction.
	EndTransaction(producer kafka.ProducerID, epoch kafka.ProducerEpoch, committed bool)
	// Appended is called after each operation. All records so far lie below end.
	Appended(end kafka.Offset)
	// Committed is called with the high watermark, before the replies that waited for it are sent.
	Committed(highWatermark kafka.Offset)
	// Loaded is called once, after the whole log has been replayed. Operations are only called
	// after that.
	Loaded(now time.Time, image *metadata.Image) Result
	// MetadataChanged is called for each new image after Loaded.
	MetadataChanged(now time.Time, image *metadata.Image, changes *metadata.Changes) Result
	// Tick performs the next due action. It is called repeatedly while Deadline has passed.
	Tick(now time.Time) Result
	// Deadline returns the time at which Tick must be called. The zero value means never.
	Deadline() time.Time
}

// Record is one record of a coordinator's log.
type Record struct {
	Key     schema.Record
	Value   schema.Record // nil for a tombstone
	Version int16         // of Value
}

// Position is the position of a replayed record in the log.
type Position struct {
	Offset kafka.Offset
	// Producer and Epoch identify the transaction that wrote the record. Producer is
	// kafka.NoProducerID outside of transactions. Transactional records don't take effect until
	// EndTransaction commits the transaction.
	Producer kafka.ProducerID
	Epoch    kafka.ProducerEpoch
}

// Call identifies a request waiting for its response. A shard may store it and reply in a later
// operation or in Tick. No request has the value NoCall.
type Call uint64

// NoCall is the zero Call.
const NoCall Call = 0

// Reply is the response to a request, or an error for the whole request.
type Reply struct {
	To       Call
	Response kmsg.Response
	Err      error
}

// Result contains the effects that a shard operation requests.
type Result struct {
	// Records are appended in one batch, unless Split is set. Replay is called for each of them
	// before the next operation.
	Records []Record
	// Split allows Records to be split into multiple batches. It is meant for clean-ups that may be
	// too large for one batch and need not be atomic.
	Split bool
	// Applied indicates that the shard has already applied Records to its state, so Replay must not
	// be called.
	Applied bool
	// Transaction makes Records part of a producer's open transaction.
	Transaction *Transaction
	// Marker, if set, ends a producer's transaction in this partition. EndTransaction is called
	// after the append. Records must be empty in this case.
	Marker *Marker

	// Replies are sent once Records, and everything that this shard wrote before, are committed. If
	// the append fails, the calls receive an error instead.
	Replies []Reply
	// AtOnce sends Replies without that wait. It is for operations that write nothing, and whose
	// replies don't depend on uncommitted records; see Uncommitted.
	AtOnce bool
	// Refused is called if the log rejects Records, for example because they are too large. err is
	// the error that clients should receive. In this case, Replies are not sent. Without Refused,
	// they are replaced by errors, and if Applied is set, the shard is reloaded.
	Refused func(now time.Time, err error) Result
	// Then is called when the replies are sent, unless the shard is unloaded first. It may return
	// further effects.
	Then func(now time.Time) Result
}

// Transaction identifies the producer to whose transaction a write belongs.
type Transaction struct {
	Producer kafka.ProducerID
	Epoch    kafka.ProducerEpoch
}

// Marker is a transaction marker to append to a coordinator's own partition.
type Marker struct {
	Producer         kafka.ProducerID
	Epoch            kafka.ProducerEpoch
	Committed        bool
	CoordinatorEpoch int32
	Version          int16 // transaction.version
}

// Answer returns a Result that only sends a response.
func Answer(to Call, response kmsg.Response) Result {
	return Result{Replies: []Reply{{To: to, Response: response}}}
}

// AnswerAtOnce is like Answer, but doesn't wait for the records of other operations.
func AnswerAtOnce(to Call, response kmsg.Response) Result {
	return Result{Replies: []Reply{{To: to, Response: response}}, AtOnce: true}
}

// RefuseAtOnce is like Refuse, but doesn't wait for the records of other operations.
func RefuseAtOnce(to Call, err error) Result {
	return Result{Replies: []Reply{{To: to, Err: err}}, AtOnce: true}
}

// Refuse returns a Result that only sends an error for the whole request.
func Refuse(to Call, err error) Result {
	return Result{Replies: []Reply{{To: to, Err: err}}}
}
