package sim

import (
	"cmp"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// TestPromotedCoordinators promotes shards whose clients are ahead of them. They need no cluster.
func TestPromotedCoordinators(t *testing.T) { sweep(t, 20, promotedShards(t)) }

type promotion struct {
	director
	t *testing.T
}

func promotedShards(t *testing.T) simulation {
	return func(w *World) (*RaftCluster, error) {
		p := promotion{director{w, w.Rand("promotion")}, t}
		return new(RaftCluster), p.play(func() {
			before, after := p.promoted()
			p.checkGroups(before, after)
			p.checkShares(before, after)
			p.checkPatterns(before)
			for range 10 {
				p.checkTransactions(before, after)
			}
		})
	}
}

const (
	promotedProducer = 1 << 48
	forkEnd          = 50
)

// promoted returns the metadata before and after a promotion, in which topic 1 has forked at
// forkEnd, and the coordinators' topics after their first record.
func (w promotion) promoted() (before, after *metadata.Image) {
	d := metadatatest.NewDelta(w.t)
	metadatatest.Replay(w.t, d, &schema.FeatureLevelRecord{Name: metadata.TransactionVersionFeature, FeatureLevel: 2})
	var forks []pair.Fork
	for i, name := range []string{stream, kafka.ConsumerOffsetsTopic, kafka.ShareGroupStateTopic} {
		metadatatest.Replay(w.t, d, metadatatest.Topic(i+1, name), metadatatest.Partition(i+1, 0, 1))
		forks = append(forks, pair.Fork{TopicIDPartition: kafka.TopicIDPartition{TopicID: metadatatest.TopicID(i + 1)}, EndOffset: 1})
	}
	forks[0].EndOffset = forkEnd
	before, _ = d.Apply()
	d = metadata.NewDelta(before)
	s := pair.State{Role: pair.Primary, Promotion: pair.Promotion{FirstLeaderEpoch: 100, FirstProducerID: promotedProducer}}
	for _, r := range s.Write(before, map[pair.List][]pair.Fork{pair.Receipt: forks}) {
		metadatatest.Replay(w.t, d, r)
	}
	after, _ = d.Apply()
	return before, after
}

func reload[S coordinator.Shard](r *coordinatortest.Runner[S], image *metadata.Image) {
	r.SetImage(image, new(metadata.Changes))
	r.Restart()
}

func (w promotion) checkGroups(before, after *metadata.Image) {
	r := coordinatortest.New(w.t, schema.LogGroup, before, func() *group.Shard {
		return group.New(group.Options{Config: properties})
	})
	offset := w.rand.Int64N(2 * forkEnd)
	for _, want := range []int64{min(offset, forkEnd), offset} {
		must(r.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetCommit(now, call, &kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: -1, RetentionTimeMillis: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: stream, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}})
		}).Err)
		reload(r, after)
		got := r.Do(func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1}, true)
		}).Response.(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions[0].Offset
		require(got == want, "the group's offset is %d, not %d", got, want)
	}
	for _, name := range []string{"g", "lost"} {
		err := r.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, group.Client{}, nil, &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: name, MemberID: "m", MemberEpoch: 3, RebalanceTimeoutMillis: -1})
		}).Err
		require(errors.Is(err, kerr.UnknownMemberID), "a member of a lost group gets %v", err)
	}
}

// checkPatterns moves a pattern subscription to a cluster with a shorter metadata log.
func (w promotion) checkPatterns(short *metadata.Image) {
	with := func(records ...schema.Record) *metadata.Image {
		d := metadata.NewDelta(short)
		metadatatest.Replay(w.t, d, records...)
		image, _ := d.Apply()
		return image
	}
	long := with(slices.Repeat([]schema.Record{&schema.NoOpRecord{}}, 100)...)
	patient := propertiesWith(map[string]string{"group.consumer.session.timeout.ms": "45000"})
	r := coordinatortest.New(w.t, schema.LogGroup, long, func() *group.Shard {
		return group.New(group.Options{Config: func() *config.Broker { return patient }})
	})
	var matched string
	join := func() {
		mayDescribe := func(topic string) bool { matched = topic; return true }
		must(r.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, group.Client{}, mayDescribe, &kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: "g", MemberID: "m", SubscribedTopicRegex: new("new.*"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			})
		}).Err)
		r.Wait(11 * time.Second)
	}
	join()
	reload(r, with(metadatatest.Topic(9, "newer"), metadatatest.Partition(9, 0, 1)))
	join()
	require(matched == "newer", "the pattern misses a new topic")
}

func (w promotion) checkShares(before, after *metadata.Image) {
	r := coordinatortest.New(w.t, schema.LogShare, before, func() *share.Shard {
		return share.New(share.Options{UpdatesPerSnapshot: 10, PruneInterval: time.Hour, ColdInterval: time.Hour})
	})
	name, groupEpoch := "g", int32(7)
	ask := func(kind kmsg.Key, start kafka.Offset) kafka.Offset {
		it := &share.Item{Key: share.Key{Group: name, Topic: metadatatest.TopicID(1)}, State: share.State{StartOffset: start, StateEpoch: groupEpoch}}
		r.Do(func(s *share.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.Handle(now, call, kind, it)
		})
		must(it.Err)
		return it.StartOffset
	}
	start := w.rand.Int64N(2 * forkEnd)
	ask(kmsg.InitializeShareGroupState, start)
	for _, want := range []int64{min(start, forkEnd), 3 * forkEnd} {
		reload(r, after)
		got := ask(kmsg.ReadShareGroupState, 0)
		require(got == want, "the share partition starts at %d, not %d", got, want)
		ask(kmsg.WriteShareGroupState, 3*forkEnd)
	}
	groupEpoch = 1 // the group's log has lost more than this one
	ask(kmsg.InitializeShareGroupState, start)

	name = "lost"
	require(ask(kmsg.ReadShareGroupState, 0) == kafka.NoOffset, "a lost state has a start offset")
	ask(kmsg.WriteShareGroupState, forkEnd)
}

// transactor is a transactional producer. version is that of its EndTxn requests.
type transactor struct {
	*coordinatortest.Runner[*txn.Shard]
	txn.Producer
	version int16
	fresh   kafka.ProducerID
}

func (p *transactor) add() error {
	return p.Do(func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.Add(now, call, p.Producer, nil, p.version/5*2)
	}).Err
}

func (p *transactor) end(commit bool) error {
	c := p.Do(func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.End(now, call, &kmsg.EndTxnRequest{Version: p.version, TransactionalID: "t", ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit}, p.fresh)
	})
	if r, ok := c.Response.(*kmsg.EndTxnResponse); ok && p.version == 5 {
		p.ID, p.Epoch = r.ProducerID, r.ProducerEpoch
	}
	return c.Err
}

func (p *transactor) init() error {
	req := new(schema.InitProducerIDRequest)
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = new("t"), 1000, p.ID, p.Epoch
	c := p.Do(func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.InitProducerID(now, call, req, p.fresh)
	})
	if r, ok := c.Response.(*schema.InitProducerIDResponse); ok {
		p.ID, p.Epoch = r.ProducerID, r.ProducerEpoch
	} else if errors.Is(c.Err, kerr.ConcurrentTransactions) {
		return p.init()
	}
	return c.Err
}

// recover does what clients do after an error that aborts the transaction.
func (p *transactor) recover() error {
	if err := p.end(false); err != nil || p.version == 5 {
		return err
	}
	return p.init()
}

func (w promotion) checkTransactions(before, after *metadata.Image) {
	r := coordinatortest.New(w.t, schema.LogTransaction, before, func() *txn.Shard {
		return txn.New(txn.Options{Config: properties})
	})
	p := transactor{r, txn.Producer{TransactionalID: "t", ID: -1, Epoch: -1}, int16(4 + w.rand.IntN(2)), 7}
	successor, committer := p, p
	copied := w.rand.IntN(4)
	for _, step := range []func() error{p.init, p.add, func() error { committer = p; return p.end(true) }}[:copied] {
		must(step())
	}
	reload(r, after)
	if copied == 3 && p.version == 5 {
		must(committer.end(true))
	}
	p.ID, p.Epoch, p.fresh, successor.fresh = 7, max(p.Epoch, 0)+int16(w.rand.IntN(3)), promotedProducer, promotedProducer+1
	for _, err := range []error{p.add(), p.end(true)} {
		require(errors.Is(err, map[int16]error{4: kerr.InvalidProducerIDMapping, 5: kerr.TransactionAbortable}[p.version]), "an inherited producer gets %v", err)
	}
	if w.oneIn(3) {
		must(successor.init())
		require(p.recover() != nil && p.init() != nil, "a fenced producer has recovered")
		return
	}
	again := p // its response was lost
	must(p.recover())
	if p.version == 5 {
		must(again.end(false))
	} else if copied > 0 {
		must(again.init())
	} else {
		again = p
	}
	require(p.ID == promotedProducer && again.Producer == p.Producer, "the producer recovers as %v, and then as %v", p.Producer, again.Producer)
	must(cmp.Or(p.add(), p.end(true)))
}
