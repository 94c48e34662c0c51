package coordloop

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// Options configures a coordinator.
type Options[S coordinator.Shard] struct {
	// New returns an empty shard. epoch is the leader epoch in which this broker became the
	// partition's leader.
	New func(partition int32, epoch kafka.LeaderEpoch) S
	// Topic is the internal topic. Records defines its record types.
	Topic   string
	Records schema.Log
	// Codec is the compression codec for batches.
	Codec codec.Type
	// BaseSequence is the base sequence of batches outside of transactions. Kafka's group
	// coordinator writes 0, and its transaction coordinator kafka.NoSequence.
	BaseSequence int32
	// BelowMinISR applies while fewer than min.insync.replicas replicas are in sync.
	BelowMinISR BelowMinISR
	// WriteTimeout limits how long a response waits for its records to be committed.
	WriteTimeout time.Duration
	// LoadBytes is the read size used for loading the log.
	LoadBytes int
	// AfterTurn, if set, is called after each turn of a shard, once its responses have been sent.
	// It may collect the shard's requests to other nodes.
	AfterTurn func(partition int32, shard S)
	Logger    *slog.Logger
}

// BelowMinISR is what a coordinator does while too few replicas are in sync. The high watermark
// stands still then.
type BelowMinISR int8

const (
	// Wait lets requests wait until WriteTimeout.
	Wait BelowMinISR = iota
	// FailFast fails waiting requests at once. It is for coordinators that serve other brokers:
	// these send the requests for all partitions over one connection.
	FailFast
	// RefuseWrites is like FailFast, but appends fail too. Each operation is therefore appended
	// separately, before the shard applies it.
	RefuseWrites
)

// Done receives the response to a request, or an error for the whole request.
type Done = func(kmsg.Response, error)

// Operation is a request to a shard. The shard responds to call immediately or later.
type Operation[S coordinator.Shard] = func(shard S, now time.Time, call coordinator.Call) coordinator.Result

// ErrReload indicates that the shard's state may differ from its log. Call End, Reset and Load to
// recover.
var ErrReload = errors.New("the coordinator's state may differ from its log")

// ErrEnded indicates that the Runner can't be used anymore, because the broker no longer leads the
// partition or its disk has failed. Call End.
var ErrEnded = errors.New("the broker no longer leads the coordinator's partition")

// Runner runs the shard of one partition during one leadership of this broker. It isn't safe for
// concurrent use.
type Runner[S coordinator.Shard] struct {
	opts  *Options[S]
	log   *slog.Logger
	at    *replica.Replica
	since kafka.LeaderEpoch
	shard S

	// next is the offset of the next record. It accounts for the records in batch.
	next kafka.Offset
	// batch collects the records of multiple operations. The shard has already applied them.
	batch   record.Builder
	scratch []byte // buffer for encoding the batch
	encoded struct {
		buf  []byte
		ends [][2]int // end offsets in buf of each record's key and value; -1 for no value
	}

	lastCall coordinator.Call
	calls    map[coordinator.Call]Done
	running  coordinator.Call // whose operation Do is running, if any
	loader   loader
	// ready contains the replies that don't wait for the high watermark.
	ready []coordinator.Reply
	// nextTurn is when the next Turn is due if the last one has left work undone, and otherwise
	// zero.
	nextTurn time.Time
	// held contains results waiting for the high watermark, in ascending order of end.
	held []held
	// quietUntil says, for each error code, when a refused write may be logged again.
	quietUntil map[int16]time.Time
}

// held contains the effects of an operation that must wait until the high watermark reaches end.
type held struct {
	end     kafka.Offset
	expires time.Time // when the calls time out
	replies []coordinator.Reply
	then    func(now time.Time) coordinator.Result
}

// NewRunner returns a Runner for a partition that this broker has led since the given epoch. Call
// Load until it is done and then Start.
func NewRunner[S coordinator.Shard](o *Options[S], at *replica.Replica, since kafka.LeaderEpoch) *Runner[S] {
	r := &Runner[S]{opts: o, at: at, since: since, calls: map[coordinator.Call]Done{}, quietUntil: map[int16]time.Time{}}
	r.log = o.Logger.With("partition", at.Partition().String())
	r.Reset()
	return r
}

// Reset discards the shard's state so that it can be loaded again.
func (r *Runner[S]) Reset() {
	r.shard = r.opts.New(r.at.Partition().Partition, r.since)
	r.next = r.at.Log().LogStartOffset()
}

// Start enables the loaded shard to process operations.
func (r *Runner[S]) Start(now time.Time, image *metadata.Image) error {
	r.emptyBatch()
	return r.carryOut(now, r.shard.Loaded(now, image))
}

// Do runs an operation. done is called exactly once, when the shard's response is committed or the
// Runner ends.
func (r *Runner[S]) Do(now time.Time, op Operation[S], done Done) error {
	r.lastCall++
	r.calls[r.lastCall], r.running = done, r.lastCall
	err := r.carryOut(now, op(r.shard, now, r.lastCall))
	r.running = coordinator.NoCall
	return err
}

// MetadataChanged passes a new image to the shard.
func (r *Runner[S]) MetadataChanged(now time.Time, image *metadata.Image, changes *metadata.Changes) error {
	return r.carryOut(now, r.shard.MetadataChanged(now, image, changes))
}

// A turn runs at most turnSteps timers and continuations. The next turn follows after turnPause, or
// with the next request. So a timer that is always due can't keep the shard from serving requests,
// or from seeing the time advance. The values are guesses.
const (
	turnSteps = 1000
	turnPause = time.Millisecond
)

// Turn performs the due work: timers, appends, and responses whose records are committed. Call it
// after one or more operations, when the high watermark has advanced, and at Deadline.
func (r *Runner[S]) Turn(now time.Time) error {
	steps := 0
	for more := true; more && steps < turnSteps; steps++ {
		due := r.shard.Deadline()
		for ; !due.IsZero() && !due.After(now) && steps < turnSteps; steps++ {
			if err := r.carryOut(now, r.shard.Tick(now)); err != nil {
				return err
			}
			due = r.shard.Deadline()
		}
		if err := r.flush(now); err != nil {
			return err
		}
		var err error
		if more, err = r.release(now); err != nil {
			return err
		}
	}
	r.nextTurn = (time.Time{})
	if steps >= turnSteps {
		r.nextTurn = now.Add(turnPause)
	}
	r.expire(now)
	if r.opts.AfterTurn != nil {
		r.opts.AfterTurn(r.at.Partition().Partition, r.shard)
	}
	return nil
}

// Deadline returns the time at which Turn must be called if nothing else happens. The zero value
// means never.
func (r *Runner[S]) Deadline() time.Time {
	if !r.nextTurn.IsZero() {
		return r.nextTurn
	}
	due := r.shard.Deadline()
	for i := range r.held {
		if len(r.held[i].replies) > 0 {
			if at := r.held[i].expires; due.IsZero() || at.Before(due) {
				due = at
			}
			break
		}
	}
	return due
}

// End responds to all pending requests with err. The Runner must not be used afterwards.
func (r *Runner[S]) End(err error) {
	calls := r.calls
	r.calls, r.held, r.ready = map[coordinator.Call]Done{}, nil, nil
	for _, call := range slices.Sorted(maps.Keys(calls)) { // in a fixed order so that simulator runs are reproducible
		calls[call](nil, err)
	}
}

// carryOut appends an operation's records and holds back its replies until they are committed.
func (r *Runner[S]) carryOut(now time.Time, res coordinator.Result) error {
	err := r.write(now, res.Write, res.Records)
	r.shard.Appended(r.next)
	if err == nil {
		if res.AtOnce {
			r.ready, res.Replies = append(r.ready, res.Replies...), nil
		}
		r.hold(now, res.Replies, res.Then)
		return nil
	}
	if errors.Is(err, ErrEnded) || errors.Is(err, ErrReload) {
		return err
	}
	r.logRefusal(now, res.Records, err)
	next, reload := res.Reject(now, clientError(err), r.reply)
	if reload {
		return ErrReload
	}
	return r.carryOut(now, next)
}

// hold delays replies until everything that the shard has written so far is committed.
func (r *Runner[S]) hold(now time.Time, replies []coordinator.Reply, then func(time.Time) coordinator.Result) {
	if len(replies) > 0 || then != nil {
		r.held = append(r.held, held{end: r.next, expires: now.Add(r.opts.WriteTimeout), replies: replies, then: then})
	}
}

// release sends the replies for committed records and reports whether this triggered further
// operations of the shard.
func (r *Runner[S]) release(now time.Time) (more bool, err error) {
	committed := r.at.HighWatermark()
	// Once this broker is a follower, its high watermark may include offsets at which the new
	// leader has different records. Therefore, check the leadership after reading the high
	// watermark.
	if leads, since := r.at.LeadsSince(); !leads || since != r.since {
		return false, ErrEnded
	}
	r.shard.Committed(committed)
	for i := 0; i < len(r.ready); i++ { // in the simulator, a reply can cause the next request
		r.reply(r.ready[i])
	}
	clear(r.ready)
	r.ready = r.ready[:0]
	n := 0
	for n < len(r.held) && r.held[n].end <= committed {
		n++
	}
	if n == 0 {
		return false, nil
	}
	due := r.held[:n:n]
	r.held = r.held[n:]
	for i := range due {
		for _, reply := range due[i].replies {
			r.reply(reply)
		}
		if due[i].then != nil {
			more = true
			if err := r.carryOut(now, due[i].then(now)); err != nil {
				return true, err
			}
		}
	}
	return more, nil
}

// expire responds to requests if their records weren't committed in time. The records may still be
// committed later, so keep the actions that are to follow the commit.
func (r *Runner[S]) expire(now time.Time) {
	stuck := false
	if r.opts.BelowMinISR != Wait && len(r.held) > 0 {
		r.at.InspectLeader(func(l *replication.Leader) { stuck = l.UnderMinISR() })
	}
	n := 0
	for ; n < len(r.held) && (stuck || !r.held[n].expires.After(now)); n++ {
		for _, reply := range r.held[n].replies {
			r.reply(coordinator.Reply{To: reply.To, Err: kerr.CoordinatorNotAvailable})
		}
		r.held[n].replies = nil
	}
	first := n
	for i := n - 1; i >= 0; i-- {
		if r.held[i].then != nil {
			first--
			r.held[first] = r.held[i]
		}
	}
	clear(r.held[:first])
	r.held = r.held[first:]
}

func (r *Runner[S]) reply(reply coordinator.Reply) {
	done := r.calls[reply.To]
	if done == nil {
		return // the call has already timed out
	}
	delete(r.calls, reply.To)
	done(reply.Response, reply.Err)
}

// refusalPause limits the log of a partition whose clients keep retrying. The value is a guess.
const refusalPause = time.Minute

// logRefusal logs why a write failed, unless the client's error says so.
func (r *Runner[S]) logRefusal(now time.Time, records []coordinator.Record, err error) {
	code := kerr.Code(err)
	clientKnows := code == kerr.Code(clientError(err)) && code != kerr.UnknownServerError.Code
	if clientKnows || now.Before(r.quietUntil[code]) {
		return
	}
	r.quietUntil[code] = now.Add(refusalPause)
	attrs := []any{"error", err}
	if len(records) > 0 { // the key names the group or the transaction
		key := strings.Trim(fmt.Sprintf("%+v", records[0].Key), "&{}")
		attrs = append(attrs, "key", fmt.Sprintf("%.300s", key))
	}
	if code == kerr.MessageTooLarge.Code || code == kerr.RecordListTooLarge.Code {
		attrs = append(attrs, "fix", "raise max.message.bytes of the topic "+r.opts.Topic+", and keep its segment.bytes above that")
	}
	r.log.Warn("could not write coordinator records", attrs...)
}

// clientError converts an append error to the one that a coordinator's clients expect.
func clientError(err error) error {
	switch kerr.Code(err) {
	case kerr.UnknownTopicOrPartition.Code, kerr.NotEnoughReplicas.Code, kerr.NotEnoughReplicasAfterAppend.Code, kerr.RequestTimedOut.Code:
		return kerr.CoordinatorNotAvailable
	case kerr.NotLeaderOrFollower.Code, kerr.KafkaStorageError.Code:
		return kerr.NotCoordinator
	case kerr.RecordListTooLarge.Code, kerr.MessageTooLarge.Code, kerr.InvalidFetchSize.Code:
		return kerr.UnknownServerError
	}
	return err
}
