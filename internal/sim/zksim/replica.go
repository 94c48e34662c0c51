package zksim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// maxLag is replica.lag.time.max.ms. It is below sessionTimeout so that leaders shrink ISRs too.
const maxLag = 1500 * time.Millisecond

type partitionID struct {
	topic kafka.TopicID
	n     int32
}

type record struct{ leaderEpoch, value int32 }

// replica is a replicated log. A producer writes with acks=all to every replica that believes it
// leads, and min.insync.replicas is 1.
type replica struct {
	b *broker
	state
	log           []record
	highWatermark int

	applied    int32 // the last partition epoch from the metadata log
	fetching   bool
	epochStart int
	followers  map[int32]progress
	pending    *state    // the ISR that it has asked for
	checked    int       // records that were compared with the acknowledged ones
	served     time.Time // when it last acknowledged a record
}

type progress struct {
	end     int
	fetched time.Time
}

type isrAnswer struct {
	code int16
	state
}

// forget leaves only what is on the disk.
func (r *replica) forget() {
	r.state = state{TopicPartition: r.TopicPartition, id: r.id, leader: -1, leaderEpoch: -1, partitionEpoch: -1}
	r.applied, r.fetching, r.pending = -1, false, nil
}

func (r *replica) leads() bool { return r.leader == r.b.id }

// become is Kafka's makeLeader and makeFollower.
func (r *replica) become(s state) {
	if s.partitionEpoch < r.partitionEpoch {
		return
	}
	b := r.b
	if s.leaderEpoch > r.leaderEpoch || s.leader != r.leader {
		r.epochStart, r.checked, r.followers = len(r.log), 0, map[int32]progress{}
		r.fetching = s.leader != b.id && s.leader != -1
		for _, id := range s.isr {
			r.followers[id] = progress{fetched: b.c.w.Now}
		}
	}
	r.state, r.pending = s, nil
	if b.c.w.Trace != nil {
		b.c.w.Log("broker %d: %s", b.id, s.describe())
	}
}

func (r *replica) tick() {
	c := r.b.c
	if r.fetching {
		r.fetch()
	}
	if !r.leads() {
		return
	}
	if c.chance(0.6) {
		r.log = append(r.log, record{r.leaderEpoch, c.rand.Int32()})
		r.advance()
	}
	lagging := func(id int32) bool { return id != r.b.id && c.w.Now.Sub(r.followers[id].fetched) > maxLag }
	if r.pending == nil && slices.ContainsFunc(r.isr, lagging) {
		r.propose(without(r.isr, lagging))
	}
}

// endOf returns the last epoch in a log that is at most epoch, and where it ends.
func endOf(log []record, epoch int32) (found int32, end int) {
	for end = len(log); end > 0; end-- {
		if e := log[end-1].leaderEpoch; e <= epoch {
			return e, end
		}
	}
	return -1, 0
}

func (r *replica) fetch() {
	from := r.b.c.broker(r.leader)
	l := from.replica(r.TopicPartition)
	if r.b.cut || !from.reachable() || l == nil || l.id != r.id || !l.leads() || l.leaderEpoch != r.leaderEpoch || !slices.Contains(l.replicas, r.b.id) {
		return
	}
	if n := len(r.log); n > 0 && (n > len(l.log) || l.log[n-1].leaderEpoch != r.log[n-1].leaderEpoch) {
		epoch, theirs := endOf(l.log, r.log[n-1].leaderEpoch)
		_, ours := endOf(r.log, epoch)
		r.log = r.log[:min(ours, theirs)]
		r.highWatermark = min(r.highWatermark, len(r.log))
		return
	}
	l.fetched(r.b.id, len(r.log))
	r.log, r.highWatermark = append(r.log, l.log[len(r.log):]...), l.highWatermark
	if r.b.c.chance(0.7) { // the next fetch comes before the next record
		l.fetched(r.b.id, len(r.log))
	}
}

func (r *replica) fetched(by int32, end int) {
	r.followers[by] = progress{end, r.b.c.w.Now}
	r.advance()
	if r.pending == nil && !slices.Contains(r.isr, by) && end >= max(r.highWatermark, r.epochStart) && slices.Contains(r.b.live, by) {
		r.propose(append(slices.Clone(r.isr), by))
	}
}

func (r *replica) advance() {
	end := len(r.log)
	for _, id := range r.replicas {
		if id != r.b.id && (slices.Contains(r.isr, id) || (r.pending != nil && slices.Contains(r.pending.isr, id))) {
			end = min(end, r.followers[id].end)
		}
	}
	if end > r.highWatermark {
		r.highWatermark = end
		if end > r.epochStart {
			r.served = r.b.c.w.Now
			r.b.c.check.acknowledged(r)
		}
	}
}

func (r *replica) propose(isr []int32) {
	want := r.state
	want.isr = isr
	r.pending = &want
	r.alterISR(&want)
}

// alterISR sends AlterPartition to the controller that the broker has last heard from.
func (r *replica) alterISR(want *state) {
	b := r.b
	if r.pending != want {
		return
	}
	done := func(a isrAnswer, ok bool) {
		switch {
		case r.pending != want:
		case !ok || a.code == kerr.NotController.Code || a.code == kerr.StaleBrokerEpoch.Code:
			b.after(200*time.Millisecond, func() { r.alterISR(want) })
		case a.code == kerr.IneligibleReplica.Code:
			r.pending = nil
		case a.code == 0 && a.leaderEpoch == r.leaderEpoch && a.partitionEpoch >= r.partitionEpoch:
			r.isr, r.partitionEpoch, r.pending = a.isr, a.partitionEpoch, nil
		} // in all other cases, it waits for a new state from the controller
	}
	if !b.followsKRaft {
		epoch := b.zkEpoch
		askZkController(b, func(k *zkController, answer func(isrAnswer)) { k.alterISR(epoch, *want, answer) }, done)
		return
	}
	b.c.ask(b.process, &kmsg.AlterPartitionRequest{Version: 2, BrokerID: b.id, BrokerEpoch: b.kraftEpoch, Topics: []kmsg.AlterPartitionRequestTopic{{
		TopicID: want.id, Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
			Partition: want.Partition, LeaderEpoch: want.leaderEpoch, PartitionEpoch: want.partitionEpoch, NewISR: want.isr}},
	}}}, func(resp kmsg.Response) {
		if resp, ok := resp.(*kmsg.AlterPartitionResponse); ok && resp.ErrorCode == 0 {
			p := resp.Topics[0].Partitions[0]
			done(isrAnswer{p.ErrorCode, state{isr: p.ISR, leaderEpoch: p.LeaderEpoch, partitionEpoch: p.PartitionEpoch}}, true)
		} else {
			done(isrAnswer{}, false)
		}
	})
}
