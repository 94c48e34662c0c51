package sharing

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/share/delivery"
)

var (
	alice, bob = Member{"g", "alice"}, Member{"g", "bob"}
	orders     = kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1)}
)

// broker leads a partition with the offsets 0 to 2. alice and bob have sessions. The test answers
// the requests to the share coordinator.
type broker struct {
	*Set
	t       *testing.T
	now     time.Time
	apply   func(...schema.Record)
	timer   func()
	asked   share.State
	pending func(share.Item)
	log     strings.Builder
}

func newBroker(t *testing.T) *broker {
	b, delta, replicas := &broker{t: t, now: time.Unix(1e9, 0)}, metadatatest.NewDelta(t), replica.NewSet(replicatest.Options(t, 1))
	b.apply = func(records ...schema.Record) {
		metadatatest.Replay(t, delta, records...)
		image, changes := delta.Apply()
		replicas.Apply(b.now, image, changes)
	}
	b.apply(metadatatest.Topic(1, "orders"), metadatatest.Partition(1, 0, 1))
	r, err := replicas.Lookup("orders", 0)
	b.is(err, nil)
	batch := recordtest.Batch(t, recordtest.Plain(), b.now.UnixMilli(), "a", "b", "c")
	_, err = r.Append(b.now, recordtest.Validate(t, batch, r.Log().Config().Validation(r.Partition(), record.Client, b.now)), replica.AppendOptions{Acks: 1}, nil)
	b.is(err, nil)
	c, err := config.NewBroker(config.NewProperties(map[string]string{"process.roles": "broker", "node.id": "1",
		"controller.quorum.voters": "2@127.0.0.1:9093", "controller.listener.names": "CONTROLLER"}))
	b.is(err, nil)
	b.Set = NewSet(Options{
		Image: replicas.Image, Config: func() *config.Broker { return c }, Replica: replicas.LookupID, MaxSessions: 2,
		Warn:        slog.New(slog.NewTextHandler(&b.log, nil)).Warn,
		Now:         func() time.Time { return b.now },
		Coordinator: func(_ kmsg.Key, it share.Item, done func(share.Item)) { b.asked, b.pending = it.State, done },
		After: func(_ time.Duration, f func()) func() bool {
			b.timer = f
			return func() bool { return true }
		},
	})
	b.is(errors.Join(b.Open(alice, "a"), b.Open(bob, "b")), nil)
	return b
}

func (b *broker) is(got, want error) {
	b.t.Helper()
	if !errors.Is(got, want) {
		b.t.Fatalf("got %v, want %v", got, want)
	}
}

func (b *broker) load(start kafka.Offset) *Partition {
	p, err := b.Load("g", orders)
	b.is(err, nil)
	b.pending(share.Item{State: share.State{StartOffset: start}})
	return p
}

// acquires checks the ranges that a member gets, as first-last*count, or the error.
func (b *broker) acquires(p *Partition, m Member, want string) {
	b.t.Helper()
	batches, records, err := p.Acquire(&Fetch{Settings: b.Settings("g"), Demand: delivery.Demand{Member: m.ID, MaxRecords: 10, BatchSize: 10}, MaxBytes: 1 << 20})
	records.Release()
	got := ""
	for _, x := range batches {
		got += fmt.Sprintf("%d-%d*%d", x.First, x.Last, x.Count)
	}
	if err != nil {
		got, _, _ = strings.Cut(err.Error(), ":")
	}
	if got != want {
		b.t.Errorf("%s acquires %q, want %q", m.ID, got, want)
	}
}

func TestSessions(t *testing.T) {
	b := newBroker(t)
	b.is(b.Open(Member{"h", "carol"}, "c"), kerr.ShareSessionLimitReached)
	b.is(b.Open(alice, "a2"), nil)
	b.Disconnected("a") // her old connection
	other := kafka.TopicIDPartition{TopicID: metadatatest.TopicID(2)}
	_, err := b.Continue(alice, OpenEpoch, []kafka.TopicIDPartition{orders, other, orders}, nil)
	b.is(err, nil)
	b.is(b.Advance(alice, 2), kerr.InvalidShareSessionEpoch)
	got, err := b.Continue(alice, 1, nil, nil)
	if want := []Entry{{TopicIDPartition: other}, {TopicIDPartition: orders, Seen: true}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	b.Disconnected("a2")
	b.is(b.Advance(alice, 2), kerr.ShareSessionNotFound)
	b.is(b.Open(Member{"h", "carol"}, "c"), nil)
}

func TestRecordsGoToAnotherMember(t *testing.T) {
	f := func(release func(*broker)) {
		t.Helper()
		b := newBroker(t)
		p := b.load(0)
		b.acquires(p, alice, "0-2*1")
		b.acquires(p, bob, "")
		release(b)
		b.pending(share.Item{})
		b.acquires(p, bob, "0-2*2")
	}
	f(func(b *broker) { b.Disconnected("a") })
	f(func(b *broker) { b.now = b.now.Add(time.Minute); b.timer() })
}

func TestAcknowledgementWaitsForTheCoordinator(t *testing.T) {
	f := func(answer, want error, next string) {
		t.Helper()
		b := newBroker(t)
		p := b.load(0)
		b.acquires(p, alice, "0-2*1")
		waiting := errors.New("waiting")
		got := waiting
		b.Acknowledge(alice, orders, b.Settings("g").Rules, []delivery.Ack{{Last: 2, Types: []int8{delivery.Accept}}}, func(err error) { got = err })
		b.is(got, waiting)
		b.pending(share.Item{Err: answer})
		b.is(got, want)
		b.acquires(p, bob, next)
	}
	f(nil, nil, "")
	f(kerr.FencedStateEpoch, kerr.NotLeaderOrFollower, "NOT_LEADER_OR_FOLLOWER")
}

// Otherwise a new leader would choose "latest" again, and skip the records in between.
func TestStartOffsetIsStoredAtOnce(t *testing.T) {
	b := newBroker(t)
	b.load(-1)
	b.timer()
	if b.asked.StartOffset != 3 {
		t.Errorf("stored the start offset %d, want 3", b.asked.StartOffset)
	}
}

func TestPartitionEndsWithItsTopic(t *testing.T) {
	b := newBroker(t)
	p := b.load(0)
	b.apply(&schema.RemoveTopicRecord{TopicID: orders.TopicID})
	b.acquires(p, alice, "NOT_LEADER_OR_FOLLOWER")
	b.Close(alice)
	b.Close(bob)
	if len(b.groups) > 0 {
		t.Error("the group is still in memory")
	}
}

// logs checks the new lines of the log, from their messages on.
func (b *broker) logs(want ...string) {
	b.t.Helper()
	var got []string
	for line := range strings.Lines(b.log.String()) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), "level=WARN msg=")
		got = append(got, rest)
	}
	b.log.Reset()
	if !slices.Equal(got, want) {
		b.t.Errorf("logged %q, want %q", got, want)
	}
}

const dropMessage = `"share group dropped records at the delivery limit" `

func TestDroppedRecordsAreLogged(t *testing.T) {
	f := func(deliveries int16, end func(*broker), want ...string) {
		t.Helper()
		b := newBroker(t)
		p, err := b.Load("g", orders)
		b.is(err, nil)
		b.pending(share.Item{State: share.State{Batches: []share.Batch{{Count: deliveries}}}})
		b.acquires(p, alice, fmt.Sprint("0-0*", deliveries+1))
		end(b)
		b.logs(want...)
	}
	ack := func(kind int8) func(*broker) {
		return func(b *broker) {
			b.Acknowledge(alice, orders, b.Settings("g").Rules, []delivery.Ack{{Types: []int8{kind}}}, func(error) {})
		}
	}
	const line = dropMessage + "group=g partition=orders-0 records=1 offsets=0"
	f(4, ack(delivery.Release), line)
	f(4, func(b *broker) { b.Close(alice) }, line)
	f(4, func(b *broker) { b.Disconnected("a") }, line)
	f(4, func(b *broker) { b.now = b.now.Add(time.Minute); b.timer() }, line)
	f(7, ack(delivery.Release), line) // the limit has been lowered
	f(3, ack(delivery.Release))
	f(4, ack(delivery.Accept))
	f(4, ack(delivery.Reject))
}
