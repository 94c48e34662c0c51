package standbyagent

// This file keeps track of the time up to which each copy is complete, by the source's clocks, and
// holds back the deletions that a cut at that time couldn't undo.

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby"
)

// clockInterval is how often the clocks of all the source's brokers are read.
const clockInterval = 5 * time.Second

// ReadClocks reads the source's clocks, if that is due.
func (a *Agent) ReadClocks() {
	k := a.snapshot()
	if !standby.MayCopyFrom(k.peer, k.state) || (k.clocks != nil && a.o.Now().Sub(a.clocksRead) < clockInterval) {
		return
	}
	a.clocksRead = a.o.Now()
	brokers := k.peer.Brokers
	markerTimes := make([]pair.MarkerTime, len(brokers))
	a.o.Network.Each(len(brokers), func(i int) {
		sent := a.o.Now().UnixMilli()
		var shown int64
		shown, markerTimes[i] = a.readClock(&k, brokers[i].Address)
		lead := standby.SkewOf(shown, sent, a.o.Now().UnixMilli())
		if shown > 0 {
			a.learn(k.state.PairID, func(k *known) { k.clocks = k.clocks.With(brokers[i].ID, lead) })
		}
	})
	a.learn(k.state.PairID, func(k *known) {
		current := standby.Clocks{}
		maps.Copy(current, k.clocks)
		maps.DeleteFunc(current, func(id kafka.BrokerID, _ standby.ClockSkew) bool {
			return !slices.ContainsFunc(brokers, func(b describe.Broker) bool { return b.ID == id })
		})
		k.clocks, k.markerTimes = current, k.markerTimes.After(brokers, markerTimes)
	})
}

// readClock returns 0 if the source doesn't show its time. Kafka shows that of its active
// controller. Only Highwater stamps its markers.
func (a *Agent) readClock(k *known, address string) (int64, pair.MarkerTime) {
	if k.state.PeerIsKafka {
		return a.readKafkasClock(address), pair.MarkerTimeOfAppend
	}
	peer, _ := a.askPeer(k, address, standby.AskState)
	if peer == nil {
		return 0, pair.MarkerTimeUnknown
	}
	return peer.Now, pair.MarkerTimeOfDecision
}

func (a *Agent) readKafkasClock(address string) int64 {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	for _, t := range describe.Call[*kmsg.DescribeQuorumResponse](a.reader(address, quick), req).Topics {
		for _, p := range t.Partitions {
			for _, voter := range p.CurrentVoters {
				if voter.ReplicaID == p.LeaderID {
					return voter.LastCaughtUpTimestamp
				}
			}
		}
	}
	return 0
}

// listing says how recent the last catalog is, by this broker's clock in milliseconds.
type listing struct {
	asked int64
	// current is a time at which it named the true leaders. The broker that sent it has had newer
	// metadata since, so it wasn't cut off then.
	current int64
	offset  kafka.Offset
}

func (l listing) next(asked time.Time, offset kafka.Offset) listing {
	if offset > l.offset {
		l.current = l.asked
	}
	l.asked, l.offset = asked.UnixMilli(), offset
	return l
}

// listed returns a time at which the source had no partition that this cluster lacks, or 0.
func (k *known) listed() int64 {
	if k.last == nil || k.clocks == nil || !standby.HasAllPartitions(k.image, k.last) {
		return 0
	}
	return k.listing.asked + k.clocks.Range().Min
}

// point is an offset of a log at a time of the source.
type point struct {
	time   int64
	offset kafka.Offset
}

// claim is what a leader remembers for a standby.Claim.
type claim struct {
	copied point // the log's end when it was last complete
	sure   int64
	source describe.Leader // that has said so
	// committed is an earlier value of copied that the high watermark has reached, and awaited the
	// next.
	committed, awaited point
	thinned            int64
	// start is the log start that the copy may follow. held has later ones of the source, and is
	// immutable.
	start kafka.Offset
	held  []pair.Deletion
}

func (c *claim) commit(highWatermark kafka.Offset) {
	if highWatermark >= c.awaited.offset {
		c.committed, c.awaited = c.awaited, c.copied
	}
	if highWatermark >= c.copied.offset {
		c.committed, c.awaited = c.copied, c.copied
	}
}

// report returns the claim for a log. source is the last known state of its topic, or nil.
func (c claim) report(log *storage.Log, source *describe.Topic) standby.Claim {
	if log.EndOffset() < c.copied.offset { // it was truncated since
		return standby.Claim{}
	}
	c.commit(log.HighWatermark())
	out := standby.Claim{CompleteUntil: c.copied.time, CertainUntil: c.sure, CommittedUntil: c.committed.time, RecordsRemovedAt: c.thinned}
	if n := int(log.Partition().Partition); source != nil && n < len(source.Leaders) {
		// The former leader may have answered while its successor took writes.
		if leader := source.Leaders[n].ID; leader != kafka.NoBroker && leader != c.source.ID {
			out.CompleteUntil, out.CommittedUntil = c.sure, min(out.CommittedUntil, c.sure)
		}
	}
	return out
}

// noteClaim follows Copier.advance.
func (c *Copier) noteClaim(k *known, p *part) {
	if k.clocks == nil || p.established.epoch != p.sourceEpoch || p.established.at == 0 {
		return
	}
	c.a.track(idOf(p.Replica), func(x *progress) {
		if x.complete < p.established.at {
			return
		}
		x.claim.copied = point{x.complete + c.skew.Min, p.Log().EndOffset()}
		x.claim.sure = min(x.complete, k.listing.current) + c.skew.Min
		x.claim.source = describe.Leader{ID: c.source, Epoch: p.sourceEpoch}
		x.claim.commit(p.Log().HighWatermark())
	})
}

// noteThinned records that the source has removed records which the copy never had.
func (c *Copier) noteThinned(p *part) {
	now := c.a.o.Now().UnixMilli() + c.skew.Max
	c.a.track(idOf(p.Replica), func(x *progress) { x.claim.thinned = now })
}

// established says since when the source's leader of an epoch has a true high watermark.
type established struct {
	epoch kafka.LeaderEpoch
	at    int64 // by this broker's clock
}

// askNewLeaders finds the leaders whose high watermarks prove something. That of a new one may be
// below records that its predecessor has acknowledged. It then refuses ListOffsets (KIP-207).
func (c *Copier) askNewLeaders(address string) {
	if c.a.o.Now().Before(c.askAt) {
		return
	}
	req, asked := &kmsg.ListOffsetsRequest{ReplicaID: -1}, map[kafka.TopicPartition]*part{}
	for _, p := range c.parts {
		known := p.established.epoch == p.sourceEpoch && p.established.at != 0
		if known || !p.inSession {
			continue
		}
		tp := p.Partition()
		describe.AskOffset(req, tp, p.sourceEpoch, describe.Latest)
		asked[tp] = p
	}
	if len(asked) == 0 {
		return
	}
	resp := describe.Call[*kmsg.ListOffsetsResponse](c.a.reader(address, quick), req)
	now := c.a.o.Now()
	for tp, q := range describe.ListedOffsets(resp) {
		if p := asked[tp]; p != nil && q.ErrorCode == 0 {
			p.established = established{p.sourceEpoch, now.UnixMilli()}
			delete(asked, tp)
		}
	}
	if len(asked) > 0 {
		c.askAt = now.Add(retryAfter / 2)
	}
}

// startToFollow returns how far the copy may follow its source's log start. An application may
// delete its input as soon as it has committed, as Kafka Streams does. If the cut aborts that
// commit, the input is needed again.
func (c *Copier) startToFollow(k *known, p *part, source kafka.Offset) (start kafka.Offset) {
	switches := k.state.SwitchAttempt != 0 && k.state.Progress.EqualEndsAttempt == k.state.SwitchAttempt
	if source <= p.Log().LogStartOffset() || switches {
		return source
	}
	if p.Log().Dir().Space().Full() {
		c.noteThinned(p)
		return source
	}
	now := c.a.o.Now().UnixMilli() + c.skew.Max
	c.a.track(idOf(p.Replica), func(x *progress) {
		x.claim.hear(p.Log(), source, now)
		for _, d := range x.claim.held {
			if d.ObservedAt <= k.state.Progress.EarliestCut {
				x.claim.start = replica.DeletedBelow(p.Log(), d)
			}
		}
		start = min(x.claim.start, source)
	})
	return start
}

// hear notes a log start of the source that is above the copy's.
func (c *claim) hear(log *storage.Log, source kafka.Offset, now int64) {
	if n := len(c.held); n > 0 && replica.DeletedBelow(log, c.held[n-1]) == source {
		return
	}
	epoch, _ := log.EpochAt(source - 1)
	c.held = standby.MergeDeletions(stillHeld(log, c.held, log.LogStartOffset(), source), []pair.Deletion{{LogStartOffset: source, LastEpoch: epoch, ObservedAt: max(now, 1)}})
}

// stillHeld returns the deletions that apply to a log above an offset. The source may have lost
// some, and then its start is lower.
func stillHeld(log *storage.Log, all []pair.Deletion, above, source kafka.Offset) (held []pair.Deletion) {
	for _, d := range all {
		d.LogStartOffset = min(replica.DeletedBelow(log, d), source)
		if d.LogStartOffset > above {
			held = append(held, d)
		}
	}
	return held
}

// deletionsOf returns standby.Report.Deletions. Coordinators delete their own records again.
func (a *Agent) deletionsOf(r *replica.Replica, stored []pair.Deletion) []pair.Deletion {
	if kafka.IsInternalTopic(r.Partition().Topic) {
		return nil
	}
	p, source := a.progressOf(idOf(r)), kafka.Offset(pair.UnknownEnd)
	if p.heard {
		source = p.sourceStart
	}
	// A deletion stays in the report until no crash can undo it.
	done, err := r.LowWatermark()
	if err != nil {
		done = r.StoredStart()
	}
	done = max(done, 0)
	return standby.MergeDeletions(stillHeld(r.Log(), stored, done, source), stillHeld(r.Log(), p.claim.held, done, source))
}

// stableOffsets has the last stable offsets of the compacted logs at a time of the source.
type stableOffsets struct {
	time int64
	of   map[*storage.Log]kafka.Offset
}

// releaseCleaners lets the cleaner have the records that no cut will take back. Others would
// displace older values of their keys.
func (a *Agent) releaseCleaners(k *known) {
	if k.state.Role != pair.Standby {
		a.stable = stableOffsets{}
		return
	}
	now := a.o.Now().UnixMilli() + k.clocks.Range().Max
	a.stable.time = min(a.stable.time, now) // a clock may have been set back
	if k.clocks == nil || k.state.Progress.EarliestCut < a.stable.time {
		return
	}
	next := stableOffsets{now, map[*storage.Log]kafka.Offset{}}
	for _, r := range a.o.Replicas().All() {
		if log := r.Log(); log.Config().Compact {
			log.AllowCleaningBelow(a.stable.of[log])
			next.of[log] = log.LastStableOffset(log.HighWatermark())
		}
	}
	a.stable = next
}

// StoreClaims stores what the leaders of a standby know, before this broker stops.
func (a *Agent) StoreClaims() {
	k := a.snapshot()
	v := a.view(&k)
	a.addReports(&k, v, 0, false)
	if c := standby.StoreProgress(v); c != nil {
		_, _ = a.command(c) // otherwise a cut may be a second earlier
		v.State.Progress = c.State.Progress
	}
	if c := standby.StoreDeletions(v); c != nil {
		_, _ = a.command(c) // otherwise the next leader hears of them again, unless the source is lost
	}
}
