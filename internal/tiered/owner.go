package tiered

// A cluster that starts from snapshots has the catalogue of its original, so it would delete the
// original's objects. Nothing on its disks shows that it is a copy. Only the bucket can, because
// the original has gone on after the snapshots:
//
//  1. Each broker keeps a Heartbeat in the bucket: which of its processes was registered at which
//     offset of the metadata log, and that record's timestamp. It renews that now and again.
//  2. A restart, a new disk and a failover only extend the metadata log, so every heartbeat stays
//     true. A broker deletes nothing until it has compared the heartbeats with its metadata.
//  3. A heartbeat that is false comes from another history. The broker then records in the
//     catalogue that the cluster is a copy. That lasts when the copy's log outgrows the original's.
//  4. The finder may be the original, if its copy has started first. So it leaves a Contest in the
//     bucket, which makes the other history count as a copy too.
//  5. highwater tiered take-over begins a new term, in which earlier heartbeats and contests don't
//     count. If the other cluster still runs, it finds that term, and is the copy from then on.
//
// A bucket without heartbeats belongs to the first cluster that writes one, as after an upgrade.

import (
	"encoding/binary"

	"github.com/highwater/highwater/internal/kafka"
)

// Ownership says whether a cluster may delete in its bucket. The zero value allows it.
type Ownership struct {
	Term int64 // each takeover raises it
	Copy bool
}

// TakenOver returns the Ownership after a takeover.
func (o Ownership) TakenOver() Ownership { return Ownership{Term: o.Term + 1} }

// OwnerID is the id in a record with an Ownership. Like SweepID, Kafka ignores it.
var OwnerID = kafka.UUID([]byte("highwater: owner"))

// OwnerPartition decides which partition of the catalogue has those records. No topic has its id.
var OwnerPartition = Partition{Topic: kafka.RemoteLogMetadata, TopicID: OwnerID}

// OwnerRecord returns the record for an Ownership. Its custom metadata is in big-endian order.
func OwnerRecord(o Ownership) Segment {
	note, _ := binary.Append(nil, binary.BigEndian, o) // all fields have fixed sizes
	return Segment{Partition: OwnerPartition, ID: OwnerID, State: DeleteStarted, Custom: note}
}

// Ownership returns what the records of OwnerPartition have left.
func (c *Catalog) Ownership() Ownership { return c.ownership }

// applyOwnership ignores late records. Only a later term ends Copy.
func (c *Catalog) applyOwnership(r *Record) {
	var o Ownership
	if _, err := binary.Decode(r.Custom, binary.BigEndian, &o); err != nil {
		return
	}
	if o.Term > c.ownership.Term || (o.Term == c.ownership.Term && o.Copy) {
		c.ownership = o
	}
}

// Heartbeat is a fact about a broker's registration. It is stored as JSON.
type Heartbeat struct {
	Term        int64        `json:"term"`
	Incarnation string       `json:"incarnation"`
	Registered  kafka.Offset `json:"registered"` // the broker epoch, which is an offset of the metadata log
	Seen        kafka.Offset `json:"seen"`       // the registration was in force at this offset
	Appended    int64        `json:"appended"`   // the timestamp of the batch at Seen, or 0
}

// Contest stands for a broker's id in the Heartbeat that records a contest. Only its Term counts.
const Contest = kafka.NoBroker

// Contests reports whether a verdict calls for a Contest. A history that has found a later term has
// lost the bucket to a takeover, and one that was a copy before has had its turn.
func (o Ownership) Contests(verdict Ownership) bool {
	return !o.Copy && verdict.Copy && verdict.Term == o.Term
}

// Contradicts reports whether a stored heartbeat comes from another history. own describes the same
// broker, by metadata and a catalogue that are newer than h. renews is set if this process has
// written that broker's heartbeat before. appended is the timestamp at h.Seen in this node's
// metadata log, or 0 if it lacks that offset.
func (h Heartbeat) Contradicts(own Heartbeat, renews bool, appended int64) bool {
	if h.Term != own.Term {
		return h.Term > own.Term
	}
	// A copy that started from very recent snapshots may have found nothing false. It must yield to
	// the process that was running before it.
	if renews && h.Registered > own.Registered {
		return false
	}
	fromTheFuture := h.Seen > own.Seen
	otherProcess := h.Incarnation != own.Incarnation && own.Registered <= h.Seen
	// A copy's log may have passed h before its brokers register, because its start changes every
	// partition. It may even have the same leader epoch there.
	otherRecord := h.Appended != 0 && appended != 0 && h.Appended != appended
	return fromTheFuture || otherProcess || otherRecord
}
