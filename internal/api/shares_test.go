package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// crew is a bank with the share group g, which reads partition 0 of topic a from the beginning.
type crew struct {
	*bank
	shares *Shares
	states *alone[*share.Shard]
	epochs map[string]int32
	timers []func()
	// letters are the records written to the dead letter queue.
	letters []string
}

var crewKey = share.Key{Group: "g", Topic: topicID(1)}

// crewPartitions is how many partitions its sessions may have together.
const crewPartitions = 12_000

func newCrew(b *bank) *crew {
	c := &crew{bank: b, epochs: map[string]int32{}}
	b.apply(&schema.FeatureLevelRecord{Name: "share.version", FeatureLevel: 2})
	c.states = &alone[*share.Shard]{Runner: coordinatortest.New(b.t, schema.LogShare, b.set.Image(), func() *share.Shard {
		return share.New(share.Options{UpdatesPerSnapshot: 2, PruneInterval: time.Hour, ColdInterval: time.Hour})
	})}
	c.shares = &Shares{Broker: b.world.Broker, Shards: c.states, Set: sharing.NewSet(sharing.Options{
		Image: b.set.Image, Config: b.world.Config, Replica: b.set.LookupID, Now: func() time.Time { return b.now }, MaxSessions: 2,
		SessionBytes: crewPartitions * sharing.PerEntry,
		Coordinator:  func(kind kmsg.Key, it share.Item, done func(share.Item)) { done(c.state(kind, it)) },
		DeadLetters:  c.deadLetters,
		Warn:         func(string, ...any) {},
		After: func(d time.Duration, f func()) func() bool {
			if d == 0 {
				f()
			} else {
				c.timers = append(c.timers, f)
			}
			return func() bool { return false }
		},
	})}
	c.reset(1, 0)
	return c
}

func (c *crew) state(kind kmsg.Key, it share.Item) share.Item {
	req := share.Request(kind, []share.Item{it})
	req.SetVersion(req.MaxVersion())
	return share.ResponseItems(it.Group, call(c.world, c.shares.State, req, kind.Response()))[0]
}

func (c *crew) reset(epoch int32, offset kafka.Offset) {
	c.state(kmsg.InitializeShareGroupState, share.Item{Key: crewKey, State: share.State{StateEpoch: epoch, StartOffset: offset}})
}

func (c *crew) deadLetters(name string, from *replica.Replica, letters []delivery.DeadLetter, done func()) {
	for len(letters) > 0 {
		batch, rest, err := sharing.DeadLetterBatch(c.now, name, from, letters, true, 600)
		if err != nil || len(batch) > 600 {
			c.t.Fatalf("%d bytes: %v", len(batch), err)
		}
		r := record.NewReader(batch)
		for r.Next() {
			c.letters = append(c.letters, string(r.Record().Value))
		}
		r.Close()
		letters = rest
	}
	done()
}

func (c *crew) configure(key, value string) {
	c.apply(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceGroup), ResourceName: "g", Name: key, Value: &value})
}

func (c *crew) write(values ...string) {
	c.produced(produceOf(9, 1, to{1, "a", 0, batchOf(c.t, values...)}), nil)
}

func (c *crew) fetchOf(member string, maxRecords int32) *kmsg.ShareFetchRequest {
	c.epochs[member]++
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &crewKey.Group, MemberID: &member, ShareSessionEpoch: c.epochs[member] - 1,
		MaxWaitMillis: 500, MaxBytes: 1 << 20, MaxRecords: maxRecords, BatchSize: maxRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: crewKey.Topic, Partitions: make([]kmsg.ShareFetchRequestTopicPartition, 1)}},
	}
}

// gets checks a response: its errors, its ranges as first-last*count, and the number of records.
func (c *crew) gets(r *rpc.Request, p *rpc.Pending, want string) {
	c.t.Helper()
	finish(r, p)
	resp, got := answer(c.t, r, kmsg.NewPtrShareFetchResponse()), ""
	if resp.ErrorCode != 0 {
		got = fmt.Sprint("error ", resp.ErrorCode)
	}
	for _, t := range resp.Topics {
		q := t.Partitions[0]
		for _, a := range q.AcquiredRecords {
			got += fmt.Sprintf("%d-%d*%d ", a.FirstOffset, a.LastOffset, a.DeliveryCount)
		}
		if q.ErrorCode != 0 {
			got += fmt.Sprintf("error %d, leader %d of %d", q.ErrorCode, q.CurrentLeader.LeaderID, len(resp.NodeEndpoints))
		} else if len(q.Records) > 0 {
			got += fmt.Sprint("in ", len(valuesOf(c.t, q.Records)))
		}
	}
	if got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

func (c *crew) takes(member string, maxRecords int32, want string) {
	c.t.Helper()
	r, p := c.begin(c.shares.ShareFetch, c.fetchOf(member, maxRecords))
	c.gets(r, p, want)
}

// waits starts a fetch, and checks that event ends its wait.
func (c *crew) waits(member string, event func(), want string) {
	c.t.Helper()
	r, p := c.begin(c.shares.ShareFetch, c.fetchOf(member, 100))
	before, _ := p.Done()
	event()
	if after, _ := p.Done(); before || !after {
		c.t.Fatalf("done before the event: %v; after it: %v", before, after)
	}
	c.gets(r, p, want)
}

func (c *crew) acks(member string, first, last int64, kind int8, want *kerr.Error) {
	c.t.Helper()
	p := kmsg.ShareAcknowledgeRequestTopicPartition{AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
		{FirstOffset: first, LastOffset: last, AcknowledgeTypes: []int8{kind}},
	}}
	resp := call(c.world, c.shares.ShareAcknowledge, &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &crewKey.Group, MemberID: &member, ShareSessionEpoch: c.epochs[member],
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: crewKey.Topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}},
	}, kmsg.NewPtrShareAcknowledgeResponse())
	c.epochs[member]++
	if resp.ErrorCode != 0 || resp.Topics[0].Partitions[0].ErrorCode != code(want) {
		c.t.Fatalf("got %+v, want %v", resp, want)
	}
}

func TestShareFetchWaits(t *testing.T) {
	c := newCrew(newBank(t))
	c.waits("a", func() { c.write("0", "1", "2") }, "0-2*1 in 3")
	first := c.conn
	c.conn = &rpc.Conn{ID: "second", Listener: first.Listener}
	c.waits("b", func() { c.acks("a", 1, 1, delivery.Release, nil) }, "1-1*2 in 3")
	c.waits("b", first.OnClose, "0-0*2 2-2*2 in 3")
	c.waits("b", func() { c.now = c.now.Add(30 * time.Second); c.timers[0]() }, "0-2*3 in 3")
	c.waits("b", func() { c.lead(1, 0, 2) }, "error 6, leader 2 of 1")
	c.acks("b", 0, 2, delivery.Accept, kerr.NotLeaderOrFollower)
}

func TestStalledDirectoryRefusesShareFetch(t *testing.T) {
	c := newCrew(newBank(t))
	c.write("0")
	waits := c.set.Dirs()[0].Waits()
	waits.SetStalled(true, false)
	r, p := c.begin(c.shares.ShareFetch, c.fetchOf("a", 100))
	if p == nil {
		t.Error("the fetch doesn't wait, so its consumer would spin")
	}
	c.gets(r, p, "error 56, leader 0 of 0")
	waits.SetStalled(false, false)
	c.takes("a", 100, "0-0*1 in 1")
}

func TestShareSessions(t *testing.T) {
	c := newCrew(newBank(t))
	c.write("0", "1")
	c.write("2")
	c.takes("a", 1, "0-1*1 in 2")
	c.takes("b", 1, "2-2*1 in 1")
	c.takes("c", 1, "error 133")
	c.takes("c", 1, "error 122")
	c.epochs["a"] = 7
	c.takes("a", 1, "error 123")
	c.epochs["a"], c.epochs["b"] = sharing.CloseEpoch, sharing.CloseEpoch
	c.acks("a", 0, 0, delivery.Accept, nil)
	c.takes("b", 1, "")
	c.takes("a", 9, "1-2*2 in 3")
	c.conn.OnClose()
	c.reset(2, 0)
	c.takes("b", 9, "0-2*1 in 3")
	c.apply(&schema.FeatureLevelRecord{Name: "share.version"})
	c.takes("b", 9, "error 35")
}

func TestShareSessionsStayWithinTheirMemory(t *testing.T) {
	c := newCrew(newBank(t))
	wide := func(member string, partitions int) *kmsg.ShareFetchRequest {
		q := c.fetchOf(member, 0)
		q.Topics[0].Partitions = make([]kmsg.ShareFetchRequestTopicPartition, partitions)
		for i := range partitions {
			q.Topics[0].Partitions[i].Partition = int32(i)
		}
		return q
	}
	f := func(member string, opens bool, partitions int, want int16) {
		t.Helper()
		if opens {
			c.epochs[member] = sharing.OpenEpoch
		}
		r, p := c.begin(c.shares.ShareFetch, wide(member, partitions))
		finish(r, p)
		if got := answer(t, r, kmsg.NewPtrShareFetchResponse()).ErrorCode; got != want {
			t.Errorf("%d partitions for %s: error %d, want %d", partitions, member, got, want)
		}
	}
	const half = crewPartitions / 2
	full := kerr.ShareSessionLimitReached.Code
	f("a", true, half, 0)
	f("b", true, half+1, full)
	f("b", true, half, 0)
	f("b", false, half+1, full)
	f("b", true, half, 0) // it replaces its session
	if got := c.memoryOf(c.shares.ShareFetch, wide("b", 1)); got != "decoded" {
		t.Errorf("a small request in a large session reserves %s", got)
	}
	c.shares.Set.Close(sharing.Member{Group: crewKey.Group, ID: "a"})
	f("b", false, half+1, 0)
}

func TestShareStateFailures(t *testing.T) {
	c := newCrew(newBank(t))
	c.write("0", "1")
	c.states.failure = kerr.NotCoordinator
	c.takes("a", 9, "error 15, leader 0 of 0")
	c.states.failure = nil
	c.takes("a", 9, "0-1*1 in 2")
	c.states.failure = kerr.NotCoordinator
	c.acks("a", 0, 0, delivery.Accept, kerr.CoordinatorNotAvailable)
	c.states.failure = nil
	c.acks("a", 0, 0, delivery.Accept, nil)
	c.reset(2, 0)
	c.acks("a", 1, 1, delivery.Accept, kerr.NotLeaderOrFollower)
	c.takes("a", 9, "0-1*1 in 2")
}

// TestShareStart tests that a group keeps its first position even if it has acknowledged nothing.
func TestShareStart(t *testing.T) {
	f := func(strategy, first, second string) {
		t.Helper()
		c := newCrew(newBank(t))
		c.reset(1, kafka.NoOffset)
		c.configure("share.auto.offset.reset", strategy)
		c.write("0")
		c.now = c.now.Add(time.Hour)
		c.takes("a", 9, first)
		c.conn.OnClose()
		c.write("1")
		c.takes("b", 9, second)
	}
	f("latest", "", "1-1*1 in 1")
	f("by_duration:PT59M", "", "1-1*1 in 1")
	f("by_duration:PT61M", "0-0*1 in 1", "0-0*2 1-1*1 in 2")
	f("earliest", "0-0*1 in 1", "0-0*2 1-1*1 in 2")
}

func TestShareReadCommitted(t *testing.T) {
	c := newCrew(newBank(t))
	c.configure("share.isolation.level", "read_committed")
	id := c.init("x").ProducerID
	c.produced(c.produceIn("x", id, 0, 0, 12), nil)
	c.write("1")
	c.takes("a", 1, "")
	call(c.world, c.EndTxn, &kmsg.EndTxnRequest{Version: 5, TransactionalID: "x", ProducerID: id}, kmsg.NewPtrEndTxnResponse())
	c.mark()
	c.produced(c.produceIn("x", id, 1, 0, 12), nil)
	c.end("x", id, 1)
	c.mark()
	c.takes("a", 3, "1-3*1 in 3")
}

func TestShareFetchBytes(t *testing.T) {
	c := newCrew(newBank(t))
	c.limit(1000, "consumer_byte_rate")
	c.write("0")
	req := c.fetchOf("a", 9)
	req.MinBytes = 1000
	r, p := c.begin(c.shares.ShareFetch, req)
	c.write(strings.Repeat("x", 6000))
	c.write(strings.Repeat("x", 6000))
	c.gets(r, p, "0-1*1 in 2")
	r, p = c.begin(c.shares.ShareFetch, c.fetchOf("a", 9))
	c.gets(r, p, "2-2*1 in 1")
	if r.Response.Throttle < 2*time.Second {
		t.Errorf("muted for %v", r.Response.Throttle)
	}
}

// A response holds the files of its records. When none are left, it takes no further partition.
func TestShareFetchWithoutFiles(t *testing.T) {
	b := newBank(t)
	b.topic(9, "two", 2, 1)
	c := newCrew(b)
	req := c.fetchOf("a", 9)
	req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: topicID(9), Partitions: []kmsg.ShareFetchRequestTopicPartition{{}, {Partition: 1}}}}
	for p := range int32(2) {
		c.state(kmsg.InitializeShareGroupState, share.Item{Key: share.Key{Group: "g", Topic: topicID(9), Partition: p}})
		c.produced(produceOf(9, 1, to{9, "two", p, batchOf(t, "x")}), nil)
	}
	c.world.OutOfFiles = func() bool { return true }
	r, p := c.begin(c.shares.ShareFetch, req)
	finish(r, p)
	n := 0
	for _, p := range answer(t, r, kmsg.NewPtrShareFetchResponse()).Topics[0].Partitions {
		n += len(p.AcquiredRecords)
	}
	if n != 1 {
		t.Errorf("records of %d partitions", n)
	}
}

// TestShareFetchAboveQuota tests that members can't add up their bursts, and that a new connection
// doesn't help.
func TestShareFetchAboveQuota(t *testing.T) {
	c := newCrew(newBank(t))
	c.limit(1000, "consumer_byte_rate")
	for range 3 {
		c.write(strings.Repeat("x", 6000))
	}
	c.takes("a", 9, "0-0*1 in 1")
	c.takes("a", 9, "1-1*1 in 1")
	c.conn = &rpc.Conn{ID: "second", Listener: c.conn.Listener}
	r, p := c.begin(c.shares.ShareFetch, c.fetchOf("b", 9))
	c.gets(r, p, "")
	if r.Response.Throttle < 2*time.Second || r.Response.Throttle > 3*time.Second {
		t.Errorf("muted for %v", r.Response.Throttle)
	}
	c.now = c.now.Add(12 * time.Second)
	c.takes("b", 9, "2-2*1 in 1")
}

// TestShareFetchLosesPermission revokes READ on the topic while a fetch is waiting.
func TestShareFetchLosesPermission(t *testing.T) {
	c, reads := newCrew(newBank(t)), true
	c.world.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
		return reads || a.Operation != kmsg.ACLOperationRead || a.Type != kmsg.ACLResourceTypeTopic
	}
	c.waits("a", func() { reads = false; c.write("private") }, "error 29, leader 0 of 0")
	reads = true
	c.takes("a", 9, "0-0*1 in 1")
}

func TestShareDeadLetters(t *testing.T) {
	c := newCrew(newBank(t))
	c.configure("errors.deadletterqueue.topic.name", "dlq.a")
	c.write("0", "1", "2")
	c.write(strings.Repeat("x", 600), "4")
	c.takes("a", 9, "0-4*1 in 5")
	c.acks("a", 1, 4, delivery.Reject, nil)
	stored := c.state(kmsg.ReadShareGroupStateSummary, share.Item{Key: crewKey})
	if !slices.Equal(c.letters, []string{"1", "2", "", "4"}) || stored.Finished != 4 {
		t.Errorf("letters %q, state %+v", c.letters, stored)
	}
}

func TestShareRequestCountsOncePerTopic(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	w.topic(2, "b", 2, 1)
	c := &shareCall{Shares: &Shares{Broker: w.Broker}}
	for _, topic := range []int{1, 2} {
		for partition := range int32(2) {
			p := &sharePart{from: new(sharing.Partition), acks: make([]delivery.Ack, 1)}
			p.TopicID, p.Partition = topicID(topic), partition
			if topic == 2 {
				p.fetchErr.code, p.ackErr.code = -1, -1
			}
			c.parts = append(c.parts, p)
		}
	}
	c.count(&rpc.Request{Meter: new(meter.API)})
	want := replica.Counts{
		replica.ShareFetches: 2, replica.FailedShareFetches: 1,
		replica.ShareAcknowledgements: 2, replica.FailedShareAcknowledgements: 1,
	}
	if got := w.set.Stats().Total; got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A record that doesn't fit into memory gets a letter without its content, and hides no other.
func TestShareDeadLetterOfHugeRecord(t *testing.T) {
	recordtest.SmallMemory(t)
	c := newCrew(newBank(t))
	c.produced(produceOf(9, 1, to{1, "a", 0, recordtest.Packing{Magic: 2, Codec: codec.Zstd}.Bomb(t, c.now.UnixMilli())}), nil)
	recordtest.Bounded(t, "the letters", func() {
		from, _ := c.set.Lookup("a", 0)
		c.deadLetters("g", from, []delivery.DeadLetter{{Batch: share.Batch{First: 0, Last: 2}}}, func() {})
	})
	if !slices.Equal(c.letters, []string{"1", "", "3"}) {
		t.Errorf("letters %q", c.letters)
	}
}
