//go:build system

package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/history"
)

// job describes the work of a client process. The test passes it in the environment variable
// jobVariable.
type job struct {
	// Role is write, transact, copy, read or follow.
	Role string
	// Name remains the same across restarts of a client. It is also the transactional ID.
	Name     string
	Client   int
	Addrs    []string
	From, To string
	Group    string
	// Protocol is consumer, classic (cooperative) or eager (also classic).
	Protocol string
	Static   bool
	// Java selects the Java client. It can only copy, and supports the protocols consumer and
	// classic.
	Java bool
	// Patient keeps franz-go's default timeouts and backoffs.
	Patient bool
	Seed    uint64
}

const jobVariable = "CHAOS_JOB"

// now reads a monotonic clock that all processes share.
func now() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return ts.Nano()
}

// recorder is a client that prints each operation when it starts and when it has finished.
type recorder struct {
	job
	rng     *rand.Rand
	stopped chan struct{}
	txn     int

	mu   sync.Mutex // guards the output and the field below
	next int
}

func (r *recorder) print(op history.Op) {
	line, err := json.Marshal(op)
	if err != nil {
		panic(err)
	}
	_, _ = os.Stdout.Write(append(line, '\n')) // only fails if the test has ended
}

func (r *recorder) begin(op history.Op) history.Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next++
	op.Client, op.ID, op.Begin = r.Client, r.next, now()
	r.print(op)
	return op
}

func (r *recorder) end(op history.Op, result history.Result) {
	op.Result, op.End = result, now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.print(op)
}

// did records an operation that has already finished.
func (r *recorder) did(op history.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next++
	op.Client, op.ID, op.Result, op.End = r.Client, r.next, history.OK, now()
	if op.Begin == 0 {
		op.Begin = op.End
	}
	r.print(op)
}

// complain prints an error for the test's log.
func (r *recorder) complain(what string, err error) {
	fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
}

func (r *recorder) stopping() bool {
	select {
	case <-r.stopped:
		return true
	default:
		return false
	}
}

// TestHistoryClient is the client process of the tests that record histories. In other runs it does
// nothing.
func TestHistoryClient(t *testing.T) {
	text := os.Getenv(jobVariable)
	if text == "" {
		return
	}
	r := &recorder{stopped: make(chan struct{})}
	if err := json.Unmarshal([]byte(text), &r.job); err != nil {
		t.Fatal(err)
	}
	r.rng = rand.New(rand.NewPCG(r.Seed, uint64(r.Client)))
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(r.stopped)
	}()
	work := map[string]func() error{"write": r.write, "transact": r.transact, "copy": r.copy, "read": r.read, "follow": r.follow}[r.Role]
	// A client that can't continue restarts, like a service would.
	for !r.stopping() {
		if err := work(); err != nil {
			r.complain("starts again", err)
		}
	}
}

func (r *recorder) options(more ...kgo.Opt) []kgo.Opt {
	timing := impatient()
	if r.Patient {
		timing = []kgo.Opt{kgo.AlwaysRetryEOF(), franzVersion()}
	}
	return append(append(timing, kgo.SeedBrokers(r.Addrs...), kgo.ClientID(r.Name), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond), kgo.TransactionTimeout(10*time.Second)), more...)
}

// send sends a record with a unique value and one of a few keys shared by all producers. A copy has
// its source as the key, so that compaction may remove only aborted copies.
func (r *recorder) send(cl *kgo.Client, topic string, source int64, failed *atomic.Bool) {
	r.mu.Lock()
	value := int64(r.Client)<<32 + int64(r.next) + 1
	r.mu.Unlock()
	op := r.begin(history.Op{Kind: history.Send, Txn: r.txn, Records: []history.Record{{Partition: history.Partition{Topic: topic}, Offset: -1, Value: value, Source: source}}})
	record := &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, "key-%d", r.rng.IntN(30)), Value: fmt.Appendf(nil, "%d %d", value, source)}
	if source != 0 {
		record.Key = strconv.AppendInt(nil, source, 10)
	}
	cl.Produce(context.Background(), record, func(sent *kgo.Record, err error) {
		if err != nil {
			failed.Store(true)
			if !errors.Is(err, kgo.ErrAborting) {
				r.complain("send", err)
			}
			return
		}
		// The caller of begin may still be using the operation, so allocate new records for it.
		op.Records = []history.Record{{Partition: history.Partition{Topic: topic, Partition: sent.Partition}, Offset: sent.Offset, Value: value, Source: source}}
		r.end(op, history.OK)
	})
}

// write sends records without transactions.
func (r *recorder) write() error {
	cl, err := kgo.NewClient(r.options(kgo.MaxBufferedRecords(100))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var failed atomic.Bool
	for !r.stopping() && !failed.Load() {
		for range 1 + r.rng.IntN(20) {
			r.send(cl, r.To, 0, &failed)
		}
		pause(time.Duration(r.rng.IntN(200)) * time.Millisecond)
	}
	return cl.Flush(context.Background())
}

// transact sends records in transactions, and aborts some of them.
func (r *recorder) transact() error {
	cl, err := kgo.NewClient(r.options(kgo.TransactionalID(r.Name))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	for !r.stopping() {
		r.txn++
		if err := cl.BeginTransaction(); err != nil {
			return fmt.Errorf("begin: %w", err)
		}
		var failed atomic.Bool
		for range 1 + r.rng.IntN(20) {
			r.send(cl, r.To, 0, &failed)
		}
		abort := r.rng.IntN(5) == 0
		if !abort || r.rng.IntN(10) > 0 { // otherwise records may be in flight during the abort
			if err := cl.Flush(context.Background()); err != nil {
				return err
			}
		}
		if abort || failed.Load() {
			if err := cl.AbortBufferedRecords(context.Background()); err != nil {
				return err
			}
			if err := cl.EndTransaction(context.Background(), kgo.TryAbort); err != nil {
				return fmt.Errorf("abort: %w", err)
			}
			continue
		}
		op := r.begin(history.Op{Kind: history.Commit, Txn: r.txn})
		if err := cl.EndTransaction(context.Background(), kgo.TryCommit); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		r.end(op, history.OK)
		pause(time.Duration(r.rng.IntN(200)) * time.Millisecond)
	}
	return nil
}

// member returns the options for a group member.
func (r *recorder) member() []kgo.Opt {
	o := r.options(kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.From), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond), kgo.RebalanceTimeout(10*time.Second), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(_ context.Context, cl *kgo.Client, added map[string][]int32) {
			id, epoch := cl.GroupMetadata()
			if r.Static {
				id = r.Name
			}
			op := history.Op{Kind: history.Assign, Group: r.Group, Member: id, Epoch: epoch}
			for t, ps := range added {
				for _, p := range ps {
					op.Records = append(op.Records, history.Record{Partition: history.Partition{Topic: t, Partition: p}, Offset: -1})
				}
			}
			if len(op.Records) > 0 {
				r.did(op)
			}
		}))
	if r.Static {
		o = append(o, kgo.InstanceID(r.Name))
	}
	switch r.Protocol {
	case "consumer":
		o = append(o, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	case "classic":
		o = append(o, kgo.Balancers(kgo.CooperativeStickyBalancer()))
	case "eager":
		o = append(o, kgo.Balancers(kgo.RangeBalancer()))
	}
	return o
}

// polled records the result of a poll and returns its records.
func (r *recorder) polled(begin int64, fs kgo.Fetches) []history.Record {
	fs.EachError(func(topic string, p int32, err error) {
		// A killed static member can't return before its session expires.
		if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, kerr.UnreleasedInstanceID) {
			r.complain("poll", err)
		}
	})
	op := history.Op{Kind: history.Poll, Txn: r.txn, Begin: begin}
	fs.EachRecord(func(rec *kgo.Record) { op.Records = append(op.Records, recorded(rec)) })
	if len(op.Records) > 0 {
		r.did(op)
	}
	return op.Records
}

// recorded returns a polled record in the form stored in a history.
func recorded(rec *kgo.Record) history.Record {
	out := history.Record{Partition: history.Partition{Topic: rec.Topic, Partition: rec.Partition}, Offset: rec.Offset}
	value, source, _ := strings.Cut(string(rec.Value), " ")
	out.Value, _ = strconv.ParseInt(value, 10, 64) // no client sends the value 0
	out.Source, _ = strconv.ParseInt(source, 10, 64)
	return out
}

// uncommitted returns the offsets that the group's next commit will contain.
func uncommitted(cl *kgo.Client) (out []history.Record) {
	for t, ps := range cl.UncommittedOffsets() {
		for p, o := range ps {
			out = append(out, history.Record{Partition: history.Partition{Topic: t, Partition: p}, Offset: o.Offset})
		}
	}
	return out
}

// copy copies records from one topic to another. Each transaction also commits the group's offsets.
func (r *recorder) copy() error {
	s, err := kgo.NewGroupTransactSession(append(r.member(), kgo.TransactionalID(r.Name))...)
	if err != nil {
		return err
	}
	defer s.CloseAllowingRebalance()
	r.did(history.Op{Kind: history.Assign})
	for !r.stopping() {
		r.txn++
		begun := false
		var failed atomic.Bool
		for range 1 + r.rng.IntN(3) {
			ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
			begin := now()
			records := r.polled(begin, s.PollRecords(ctx, 1+r.rng.IntN(200)))
			cancel()
			s.AllowRebalance()
			if len(records) == 0 {
				break
			}
			if !begun {
				if err := s.Begin(); err != nil {
					return fmt.Errorf("begin: %w", err)
				}
				begun = true
			}
			for _, rec := range records {
				r.send(s.Client(), r.To, rec.Value, &failed)
			}
		}
		if !begun {
			continue
		}
		// The session would commit the offsets even if sending a record failed.
		if err := s.Client().Flush(context.Background()); err != nil {
			return err
		}
		op := r.begin(history.Op{Kind: history.Commit, Txn: r.txn, Group: r.Group, Records: uncommitted(s.Client())})
		committed, err := s.End(context.Background(), kgo.TransactionEndTry(!failed.Load() && r.rng.IntN(10) > 0))
		switch {
		case err != nil:
			return fmt.Errorf("end: %w", err)
		case committed:
			r.end(op, history.OK)
		default: // the session returns to the committed offsets
			r.end(op, history.Failed)
			r.did(history.Op{Kind: history.Assign})
		}
	}
	return nil
}

// follow polls as a group member and commits its offsets after each poll.
func (r *recorder) follow() error {
	cl, err := kgo.NewClient(append(r.member(), kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	r.did(history.Op{Kind: history.Assign})
	for !r.stopping() {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		records := r.polled(now(), cl.PollRecords(ctx, 1+r.rng.IntN(100)))
		cancel()
		if len(records) > 0 {
			op := r.begin(history.Op{Kind: history.Commit, Group: r.Group, Records: uncommitted(cl)})
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			if err := cl.CommitUncommittedOffsets(ctx); err == nil {
				r.end(op, history.OK)
			} else {
				r.complain("commit offsets", err)
			}
			cancel()
		}
		cl.AllowRebalance()
	}
	return nil
}

// read reads topics from the beginning.
func (r *recorder) read() error {
	from, op := map[string]map[int32]kgo.Offset{}, history.Op{Kind: history.Assign}
	for topic := range strings.SplitSeq(r.From, ",") {
		from[topic] = map[int32]kgo.Offset{}
		for p := range int32(partitions) {
			from[topic][p] = kgo.NewOffset().At(0)
			op.Records = append(op.Records, history.Record{Partition: history.Partition{Topic: topic, Partition: p}})
		}
	}
	cl, err := kgo.NewClient(r.options(kgo.ConsumePartitions(from))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	r.did(op)
	for !r.stopping() {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		r.polled(now(), cl.PollFetches(ctx))
		cancel()
	}
	return nil
}
