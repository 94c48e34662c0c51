package coordloop

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// A panic should fail the request that caused it. The shard then has the state of its log again.
func TestPanic(t *testing.T) {
	f := func(name, fails string, op Operation[*notes]) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				l := New(w.opts, 1, 2)
				defer l.Stop()
				w.updated = l.Update
				at := w.create()
				l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
				do := func(op Operation[*notes]) *reply {
					a := new(reply)
					synctest.Wait()
					l.Do(0, op, a.done)
					synctest.Wait()
					w.replicate(at)
					synctest.Wait()
					return a
				}
				want(t, "before", do(set(note("a", 1))), "0")
				want(t, "the request", do(func(n *notes, now time.Time, call coordinator.Call) coordinator.Result {
					n.values["a"] = 2
					return op(n, now, call)
				}), fails)
				time.Sleep(reloadBackoff.First)
				want(t, "afterwards", do(get("a")), "1")
			})
		})
	}
	f("operation", "UNKNOWN_SERVER_ERROR", func(*notes, time.Time, coordinator.Call) coordinator.Result { panic("bug") })
	f("replay", "UNKNOWN_SERVER_ERROR", set(note("a", 3), coordinator.Record{Key: schema.NewGroupMetadataKey()}))
	f("continuation", "NOT_COORDINATOR", func(*notes, time.Time, coordinator.Call) coordinator.Result {
		return coordinator.Result{Then: func(time.Time) coordinator.Result { panic("bug") }}
	})
}

// restless is a shard with a timer that is always due.
type restless struct{ *notes }

func (r restless) Tick(now time.Time) coordinator.Result {
	r.ticks++
	if r.ticks > 100*turnSteps {
		panic("the turn doesn't end")
	}
	r.due = now
	return coordinator.Result{}
}

func TestTimerCannotStarveRequests(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	_, since := at.LeadsSince()
	r := NewRunner(&Options[restless]{
		New:    func(int32, kafka.LeaderEpoch) restless { return restless{&notes{due: t0}} },
		Logger: w.opts.Logger, WriteTimeout: time.Second,
	}, at, since)
	a := new(reply)
	err := r.Do(t0, func(_ restless, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Answer(call, kmsg.NewPtrOffsetCommitResponse())
	}, a.done)
	if err != nil || r.Turn(t0) != nil {
		t.Fatal(err)
	}
	want(t, "the request", a, "0")
	if due := r.Deadline(); !due.After(t0) || due.After(t0.Add(turnPause)) {
		t.Errorf("the next turn is due after %v", due.Sub(t0))
	}
}

// While the high watermark stands still, nothing that shares a connection with the requests of
// other partitions may wait for it.
func TestTooFewReplicas(t *testing.T) {
	w := newWorld(t)
	w.opts.BelowMinISR, w.config.MinISR = FailFast, 2
	at := w.create()
	r := w.runner(at)
	write := ask(t, r, set(note("a", 1)))
	read := ask(t, r, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.AnswerAtOnce(call, kmsg.NewPtrOffsetCommitResponse())
	})
	turn(t, r, t0)
	want(t, "a read of committed state", read, "0")
	want(t, "a write", write, "waits")

	alone := schema.NewPartitionChangeRecord()
	alone.TopicID, alone.PartitionID, alone.ISR = metadatatest.TopicID(1), 0, []int32{self}
	w.apply(alone)
	turn(t, r, t0)
	want(t, "the write after the follower has left", write, "COORDINATOR_NOT_AVAILABLE")

	w.opts.BelowMinISR = Wait
	marker := ask(t, r, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Result{Write: coordinator.Marker{Producer: 7}, Replies: []coordinator.Reply{{To: call}}}
	})
	want(t, "a marker", marker, "COORDINATOR_NOT_AVAILABLE")
}

// Partitions that another controller adds to the topic should not move any name.
func TestMorePartitions(t *testing.T) {
	delta := metadatatest.NewDelta(t)
	topic := func(records ...schema.Record) *metadata.Topic {
		metadatatest.Replay(t, delta, records...)
		image, _ := delta.Apply()
		return image.Topic(kafka.ConsumerOffsetsTopic)
	}
	l := New(newWorld(t).opts, 50, 1)
	const name = "a" // in partition 1 of 2
	l.PartitionIn(topic(metadatatest.Topic(1, kafka.ConsumerOffsetsTopic), metadatatest.Partition(1, 0, self)), name)
	if got := l.PartitionIn(topic(metadatatest.Partition(1, 1, self)), name); got != 0 || l.Partition(name) != 0 {
		t.Errorf("the name has moved to partition %d and %d", got, l.Partition(name))
	}
	again := topic(&schema.RemoveTopicRecord{TopicID: metadatatest.TopicID(1)},
		metadatatest.Topic(2, kafka.ConsumerOffsetsTopic), metadatatest.Partition(2, 0, self), metadatatest.Partition(2, 1, self))
	if got := l.PartitionIn(again, name); got != 1 {
		t.Errorf("in a new topic with two partitions, the name is in partition %d", got)
	}
}

// As in Kafka, only the transaction coordinator skips a value that a later version has written.
func TestUnknownValueVersion(t *testing.T) {
	f := func(log schema.Log, key schema.Record, loads bool) {
		t.Helper()
		w := newWorld(t)
		w.opts.Records = log
		k, err := schema.AppendKey(nil, key)
		if err != nil {
			t.Fatal(err)
		}
		b := record.NewBuilder(record.DefaultBatchOptions(0))
		b.Append(0, k, []byte{0, 99, 1, 2, 3})
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		if err := NewRunner(&w.opts, w.create(), 0).replay(batch); (err == nil) != loads {
			t.Errorf("%T: %v", key, err)
		}
	}
	f(schema.LogTransaction, schema.NewTransactionLogKey(), true)
	f(schema.LogGroup, schema.NewOffsetCommitKey(), false)
}

// A request of a few megabytes can name a partition of a group with a long name a million times.
func TestHugeOperation(t *testing.T) {
	w := newWorld(t)
	r := w.runner(w.create())
	records := slices.Repeat([]coordinator.Record{note(strings.Repeat("x", 30_000), 1)}, 5000)
	want(t, "the write", ask(t, r, set(records...)), "UNKNOWN_SERVER_ERROR")
	if n := cap(r.encoded.buf); n > maxEncoded {
		t.Errorf("%d MiB were encoded", n>>20)
	}
}

func TestRefusedWriteLeavesItsCause(t *testing.T) {
	w := newWorld(t)
	w.config.Log.MaxMessageBytes = 1000
	r := w.runner(w.create())
	var out strings.Builder
	r.log = slog.New(slog.NewTextHandler(&out, nil))
	for _, after := range []time.Duration{0, time.Second, refusalPause} {
		if err := r.Do(t0.Add(after), set(note("billing"+strings.Repeat("x", 2000), 1)), new(reply).done); err != nil {
			t.Fatal(err)
		}
	}
	for _, fact := range []string{"billing", "value of 1000", "max.message.bytes"} {
		if strings.Count(out.String(), fact) != 2 {
			t.Errorf("want %s twice in:\n%s", fact, &out)
		}
	}
}
