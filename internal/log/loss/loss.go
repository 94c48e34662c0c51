package loss

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Loss is a range of offsets in which a replica has given records up.
type Loss struct {
	Topic     string        `json:"topic"`
	TopicID   kafka.TopicID `json:"topicId"`
	Partition int32         `json:"partition"`
	First     kafka.Offset  `json:"first"`
	Last      kafka.Offset  `json:"last"`
	Cause     Cause         `json:"cause"`
	UnixMilli int64         `json:"time"` // when the last of them were given up
	// Files are the first few paths of the files that may still have some of the records.
	Files []string `json:"files,omitempty"`
}

// Cause says how records were lost. The values are stored.
type Cause string

// The causes.
const (
	Missing   Cause = "missing"
	Torn      Cause = "torn"
	Differs   Cause = "differs"
	SyncedEnd Cause = "synced-end"
	Unsynced  Cause = "unsynced-end"
	Truncated Cause = "truncated"
	AcksOne   Cause = "acks-1"
	NotCopied Cause = "not-copied"
	// TornMetadata is about the metadata log. Its last offset is only the last that is known.
	TornMetadata Cause = "torn-metadata"
	// Unlisted stands for all losses that a ledger can't name. It has no partition.
	Unlisted Cause = "unlisted"
)

// Text explains the cause to an operator.
func (c Cause) Text() string {
	switch c {
	case Missing:
		return "a segment file was missing or cut short, and no replica had these records"
	case Torn:
		return "a power failure destroyed these records, and no replica had them"
	case Differs:
		return "a segment no longer had the batches that were written to it, and no replica had a better copy"
	case SyncedEnd:
		return "a log lost its synced end or its whole directory, and the partition went on without these records"
	case Unsynced:
		return "a log lost an end that was not safely on its disk, and the partition went on without these records"
	case Truncated:
		return "a follower truncated these records, because its new leader lacked them"
	case AcksOne:
		return "the partition got another leader before that had these records, and some may have been acknowledged with acks=1"
	case NotCopied:
		return "a repair copied the log from a replica that lacks some of these records, and compaction doesn't explain that"
	case TornMetadata:
		return "a power failure may have destroyed the newest changes of the metadata, from these offsets on, and the only controller went on without them"
	case Unlisted:
		return "the list of losses was full or damaged, so only the server log names them"
	}
	return string(c) // from a later release
}

// TopicPartition returns the partition, which is zero for Unlisted.
func (l Loss) TopicPartition() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: l.Topic, Partition: l.Partition}
}

// Offsets returns the range as in "100-119".
func (l Loss) Offsets() string { return fmt.Sprintf("%d-%d", l.First, l.Last) }

// Time returns when the records were given up.
func (l Loss) Time() time.Time { return time.UnixMilli(l.UnixMilli).UTC() }

// Same reports whether two entries are the same. A later loss of the same offsets is another.
func (l Loss) Same(o Loss) bool {
	return l.SameKind(o) && l.First == o.First && l.Last == o.Last && l.UnixMilli == o.UnixMilli
}

// SameKind reports whether two losses have the same partition and cause.
func (l Loss) SameKind(o Loss) bool {
	return l.TopicID == o.TopicID && l.Partition == o.Partition && l.Cause == o.Cause
}

// Touches reports whether two losses can be one entry without naming further offsets.
func (l Loss) Touches(o Loss) bool {
	return l.SameKind(o) && l.First <= o.Last+1 && o.First <= l.Last+1
}

// ExpiredAt reports whether retention would have deleted the records of a log with this start
// offset. A log that gives its first records up starts right after them, so that isn't enough.
func (l Loss) ExpiredAt(start kafka.Offset) bool { return start > l.Last+1 }

// Acknowledgement is the request of highwater acknowledge-loss, and its response.
type Acknowledgement struct {
	// Losses are entries as the broker has reported them, without Files. The response has those
	// that it has removed.
	Losses []Loss `json:"losses"`
	Error  string `json:"error,omitempty"`
}

// MaxEntries is the number of named losses in a ledger. One Unlisted entry stands for any further
// ones.
const MaxEntries = 1000

// MaxAcknowledgementBytes limits a request. MaxEntries losses fit, even with the longest names.
const MaxAcknowledgementBytes = 500 * (MaxEntries + 1)
