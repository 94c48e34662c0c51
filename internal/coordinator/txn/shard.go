package txn

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// ErrNeedProducerID indicates that an operation requires a new producer id but didn't get one. The
// operation had no effect, so the caller should repeat it with a new id.
var ErrNeedProducerID = errors.New("the operation needs a new producer id")

// Options contains a Shard's dependencies.
type Options struct {
	// Config returns the broker's current configuration, which may change while the shard is
	// running.
	Config func() *config.Broker
	// Epoch is the leader epoch in which this broker became the partition's leader. It is the
	// coordinator epoch in markers, which fences older coordinators.
	Epoch kafka.LeaderEpoch
	// Note logs an event that operators should know about. The arguments are key-value pairs, as in
	// log/slog. It may be nil.
	Note func(msg string, args ...any)
}

// Shard coordinates the transactional ids of one partition.
type Shard struct {
	opts   Options
	image  *metadata.Image // nil until the log is loaded
	timers coordinator.Timers[timerKey]
	byID   map[string]*transaction
	// uncommitted contains the last committed record of each id that has a newer one. It is nil for
	// a new id.
	uncommitted   coordinator.Uncommitted[string, *schema.TransactionLogValue]
	highWatermark kafka.Offset
	// unlogged contains state that the current operation's record doesn't include. Replay consumes
	// it.
	unlogged struct {
		previous  kafka.ProducerID
		lastEpoch kafka.ProducerEpoch
		// now has the monotonic reading that the record's timestamps lack.
		now time.Time
	}
	// markers contains the markers to send.
	markers []Markers
	// loaded is the time at which the shard was loaded. The intervals for checking timeouts start
	// then.
	loaded time.Time
	// epochExhausted contains the transactions that can't be aborted without a new producer id.
	epochExhausted []string
	// promoted is the first producer id after the last promotion of a standby, or 0.
	promoted kafka.ProducerID
}

// timerKey identifies a timer. A transactional id has at most one of each kind.
type timerKey struct {
	kind timerKind
	id   string
}

type timerKind int8

const (
	abortTimer  timerKind = iota // the transaction has timed out
	resendTimer                  // some markers must be resent
	finishTimer                  // all markers are written, but the Complete… record may not be
	sweepTimer                   // check for expired transactional ids; has no id
)

// New returns an empty Shard. Its state must then be loaded with Replay.
func New(o Options) *Shard { return &Shard{opts: o, byID: map[string]*transaction{}} }

// Replay applies a record; see coordinator.Shard. It retains the record's value.
func (s *Shard) Replay(r *coordinator.Record, from coordinator.Position) {
	key, ok := r.Key.(*schema.TransactionLogKey)
	if !ok {
		s.note("ignored unknown record in transaction log", "type", fmt.Sprintf("%T", r.Key))
		return
	}
	id := key.TransactionalID
	if r.Value == nil {
		s.stopTimers(id)
		delete(s.byID, id)
		return
	}
	v, ok := r.Value.(*schema.TransactionLogValue)
	if !ok || v.TransactionStatus < 0 || State(v.TransactionStatus) > CompleteAbort {
		s.note("unknown state in transaction log", "transactionalId", id)
		return
	}
	t := s.byID[id]
	if t == nil {
		t = &transaction{id: id}
		s.byID[id] = t
	}
	sortPartitions(v.TransactionPartitions)
	old := t.value
	t.value, t.previous, t.lastEpoch = v, v.PreviousProducerID, kafka.NoProducerEpoch
	t.unmarked, t.failed, t.epochExhausted = nil, nil, false
	t.remember(old)
	if t.state().preparing() {
		t.decided = v.TransactionLastUpdateTimestampMs
	}
	if s.image == nil {
		t.loadedEnd = from.Offset + 1
		return
	}
	s.uncommitted.Replace(id, old)
	t.previous, t.lastEpoch = s.unlogged.previous, s.unlogged.lastEpoch
	// A transaction that goes on keeps its timer, which no step of the wall clock affects.
	if t.state() != Ongoing || !s.timers.Has(timerKey{abortTimer, id}) {
		s.stopTimers(id)
		s.startTimer(s.unlogged.now, t)
	}
}

// Appended implements coordinator.Shard.
func (s *Shard) Appended(end kafka.Offset) { s.uncommitted.Appended(end) }

// Committed implements coordinator.Shard.
func (s *Shard) Committed(highWatermark kafka.Offset) {
	s.highWatermark = highWatermark
	s.uncommitted.Committed(highWatermark)
}

// committed returns the last committed record of a transactional id, or nil. A record from the
// loaded log counts as committed, because the previous coordinator may have acknowledged it.
func (s *Shard) committed(id string) *schema.TransactionLogValue {
	if v, changed := s.uncommitted.Get(id); changed {
		return v
	}
	if t := s.byID[id]; t != nil {
		return t.value
	}
	return nil
}

// waitOnlyFor frees the result of a request about one transactional id from waiting for the records
// of other ids. CONCURRENT_TRANSACTIONS never waits, because it only makes the client try again.
func (s *Shard) waitOnlyFor(id string, r coordinator.Result) coordinator.Result {
	_, changed := s.uncommitted.Get(id)
	t := s.byID[id]
	settled := !changed && (t == nil || t.loadedEnd <= s.highWatermark)
	r.AtOnce = len(r.Records) == 0 && (settled || errors.Is(r.Replies[0].Err, kerr.ConcurrentTransactions))
	return r
}

// EndTransaction does nothing, because transactions never write to __transaction_state.
func (s *Shard) EndTransaction(kafka.ProducerID, kafka.ProducerEpoch, bool) {}

// Loaded starts serving the transactional ids loaded from the log. It resumes transactions with a
// decided outcome.
func (s *Shard) Loaded(now time.Time, image *metadata.Image) coordinator.Result {
	s.image, s.loaded = image, now
	s.promoted = pair.Of(image).Promotion.FirstProducerID
	var prepared []string
	for _, id := range s.ids() {
		t := s.byID[id]
		s.startTimer(now, t)
		if t.preparing() {
			prepared = append(prepared, id)
		}
	}
	s.sweepLater(now)
	// The last records may not be committed yet. If a marker were sent for a decision that is later
	// lost, the next coordinator could decide differently for the rest of the transaction.
	return coordinator.Result{Then: func(now time.Time) coordinator.Result {
		for _, id := range prepared {
			// Use a timer so that each transaction gets its own Result.
			s.timers.Set(timerKey{resendTimer, id}, now, func(now time.Time) coordinator.Result { return s.decided(now, id) })
		}
		return coordinator.Result{}
	}}
}

// MetadataChanged updates the shard's metadata.
func (s *Shard) MetadataChanged(_ time.Time, image *metadata.Image, _ *metadata.Changes) coordinator.Result {
	s.image = image
	return coordinator.Result{}
}

// Tick runs the next due timer.
func (s *Shard) Tick(now time.Time) coordinator.Result { return s.timers.Tick(now) }

// Deadline returns the time at which the next timer is due.
func (s *Shard) Deadline() time.Time { return s.timers.Deadline() }

// version returns the cluster's transaction.version.
func (s *Shard) version() int16 { return s.image.FeatureLevel(metadata.TransactionVersionFeature) }

func (s *Shard) note(msg string, args ...any) {
	if s.opts.Note != nil {
		s.opts.Note(msg, args...)
	}
}

// write returns the Result that appends the next record of a transactional id. lastEpoch is the new
// value of transaction.lastEpoch.
func (s *Shard) write(now time.Time, t *transaction, v *schema.TransactionLogValue, lastEpoch kafka.ProducerEpoch) coordinator.Result {
	u := &s.unlogged
	u.now, u.previous, u.lastEpoch = now, t.value.ProducerID, lastEpoch
	v.PreviousProducerID, v.NextProducerEpoch, v.UnknownTags = t.value.ProducerID, kafka.NoProducerEpoch, nil
	format := int16(1)
	if s.version() < 1 {
		format, v.PreviousProducerID, v.NextProducerID, v.ClientTransactionVersion = 0, kafka.NoProducerID, kafka.NoProducerID, 0
	}
	return coordinator.Result{Records: []coordinator.Record{{Key: &schema.TransactionLogKey{TransactionalID: t.id}, Value: v, Version: format}}}
}

func (s *Shard) stopTimers(id string) {
	for k := abortTimer; k <= finishTimer; k++ {
		s.timers.Cancel(timerKey{k, id})
	}
}

var _ coordinator.Shard = (*Shard)(nil)
