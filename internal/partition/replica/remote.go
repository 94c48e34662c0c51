package replica

// This file joins a replica with its records in remote storage. Package remote fetches them.

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Remote answers questions about remote records. It never blocks: until it has an answer, the
// error is a *Wait. Every error has an error code for clients.
type Remote interface {
	// Read is like storage.Log.Read.
	Read(log *storage.Log, q ReadRequest, committed bool, end kafka.Offset) (storage.Slice, error)
	// Offset implements ListOffsets for the records below the local start, and for the uploads. For
	// MaxTimestamp it may ignore timestamps below floor.
	Offset(log *storage.Log, timestamp, floor int64) (t segment.Timestamped, found bool, err error)
	// Prefix returns what a replica needs in order to skip the records in remote storage. It
	// returns nil if the replica should copy them from the leader.
	Prefix(q PrefixQuery) (*storage.Prefix, error)
	// Findings returns what is known to be wrong with a replica's remote records.
	Findings(r *Replica) tieredmsg.Findings
	// SkipLost looks for lost remote records, or gives them up.
	SkipLost(r *Replica, q tieredmsg.Skip) tieredmsg.Loss
	// Wake must be called when the settings for tiered storage of a log have changed.
	Wake()
}

// NoDownload in ReadRequest.Download says that the response has enough remote records.
const NoDownload = -1

// PrefixQuery describes a leader's log to Remote.Prefix.
type PrefixQuery struct {
	Partition kafka.TopicPartition
	TopicID   kafka.TopicID
	At        Position     // of the replica that asks
	Has       kafka.Offset // its first local offset
	Start     kafka.Offset // the leader's log start offset
	// Gone is the last record that the leader can't send, and Uploaded the last one that it has
	// uploaded. An offset below At.Offset means none.
	Gone, Uploaded kafka.OffsetAndEpoch
}

// Wait is the error for a question that must be asked again when remote storage has answered. For
// a caller that can't wait, it is REPLICA_NOT_AVAILABLE.
type Wait struct {
	mu      sync.Mutex
	over    bool
	waiters []func()
}

func (w *Wait) Error() string { return "waiting for remote storage" }

func (w *Wait) Unwrap() error { return kerr.ReplicaNotAvailable }

// Then calls f when the wait is over, which may be at once. f must not block.
func (w *Wait) Then(f func()) {
	w.mu.Lock()
	over := w.over
	if !over {
		w.waiters = append(w.waiters, f)
	}
	w.mu.Unlock()
	if over {
		f()
	}
}

// End ends the wait.
func (w *Wait) End() {
	w.mu.Lock()
	waiters := w.waiters
	w.over, w.waiters = true, nil
	w.mu.Unlock()
	for _, f := range waiters {
		f()
	}
}

// noRemote is the Remote of a broker without tiered storage.
type noRemote struct{}

var errNoRemote = kerr.ReplicaNotAvailable.With("The records are in remote storage, but this broker lacks remote.log.storage.system.enable=true.")

func (noRemote) Read(*storage.Log, ReadRequest, bool, kafka.Offset) (storage.Slice, error) {
	return storage.Slice{}, errNoRemote
}

func (noRemote) Offset(log *storage.Log, _, _ int64) (t segment.Timestamped, _ bool, err error) {
	if log.Tier().HasRemoteOnly() {
		err = errNoRemote
	}
	return t, false, err
}

func (noRemote) Prefix(q PrefixQuery) (_ *storage.Prefix, err error) {
	if q.Gone.Offset >= q.At.Offset {
		err = errNoRemote
	}
	return nil, err
}

func (noRemote) Findings(*Replica) tieredmsg.Findings { return tieredmsg.Findings{} }

func (noRemote) Wake() {}

func (noRemote) SkipLost(*Replica, tieredmsg.Skip) tieredmsg.Loss {
	return tieredmsg.Loss{Error: "it lacks remote.log.storage.system.enable=true"}
}

// Remote returns the way to remote storage. It is never nil.
func (s *Set) Remote() Remote {
	if s.opts.Remote == nil {
		return noRemote{}
	}
	return s.opts.Remote
}

// readRemote follows a local read that has failed with err. Remote storage also stands in for
// damaged records.
func (r *Replica) readRemote(log *storage.Log, reader Reader, q ReadRequest, end kafka.Offset, err error) (storage.Slice, error) {
	gone := errors.Is(err, storage.ErrRemote)
	_, damaged := errors.AsType[*logfile.CorruptError](err)
	switch {
	case reader.Follower >= 0 && gone:
		return storage.Slice{}, kerr.OffsetMovedToTieredStorage
	case reader.Follower < 0 && (gone || (damaged && log.Tier().MayBeUploaded(q.Offset))):
		q.Repairing = reader.Repairing
		return r.set.Remote().Read(log, q, reader.Committed, end)
	}
	return storage.Slice{}, err
}

// findOffset searches both tiers. The local one comes first, because records move out of it.
func (r *Replica) findOffset(log *storage.Log, timestamp int64, end kafka.Offset) (t segment.Timestamped, found bool, err error) {
	remote := false
	switch timestamp {
	case MaxTimestamp:
		t, found, err = log.OffsetOfMaxTimestamp()
	case LatestTieredTimestamp, EarliestPendingUpload:
		remote = log.Tier().On()
	default:
		t, found, err = log.OffsetForTimestamp(timestamp, end)
	}
	if err != nil || (!remote && !log.Tier().HasRemoteOnly()) {
		return t, found, err
	}
	older, ok, err := r.set.Remote().Offset(log, timestamp, t.Timestamp)
	if err != nil || (ok && (timestamp != MaxTimestamp || older.Timestamp >= t.Timestamp)) {
		return older, ok, err
	}
	return t, found, nil
}

// AdvanceStart moves the log start offset for retention, if this broker still leads in an epoch.
func (r *Replica) AdvanceStart(epoch kafka.LeaderEpoch, to kafka.Offset) error {
	return r.step(func(a *after) (err error) {
		if _, err = r.serving(epoch, true); err == nil {
			a.followers, err = r.Log().AdvanceStartOffset(to)
		}
		return err
	})
}

// LeaderEndsTieringAtOnce reports whether the leader deletes the remote records as soon as tiering
// is off, as Kafka does.
func (r *Replica) LeaderEndsTieringAtOnce() bool {
	b := r.set.Image().Broker(r.role.Load().leader)
	return b == nil || safeguard.EndingLevelOf(b) == safeguard.EndsAtOnce
}

// RepairRemoteOnly is for a log whose tiering is off, and that can't get its remote records from
// the store. A repair then takes them from the other replicas.
func (s *Set) RepairRemoteOnly(now time.Time, log *storage.Log) error {
	first, last := log.LogStartOffset(), log.LocalStartOffset()-1
	err := log.Tier().DeclareMissing(now)
	if err == nil {
		s.opts.Note("tiering is off, and this replica can't get its oldest records from remote storage", log.Partition(),
			fmt.Errorf("it copies the offsets %d to %d from the other replicas, as far as they have them", first, last))
	}
	return err
}

// FindPrefix completes a query with what this replica knows, and passes it to Remote.Prefix.
func (r *Replica) FindPrefix(q PrefixQuery) (*storage.Prefix, error) {
	q.Partition, q.TopicID, q.Has = r.partition, r.topicID, r.Log().LocalStartOffset()
	return r.set.Remote().Prefix(q)
}

// StartAfter lets a follower at p continue after records that are in remote storage.
func (r *Replica) StartAfter(now time.Time, p Position, prefix *storage.Prefix) error {
	return r.changeLog(p.LeaderEpoch, func(log *storage.Log) error {
		if !r.isAt(p) {
			return ErrSuperseded
		}
		return log.Tier().StartAfter(prefix, now)
	})
}
