package capture

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// Fetches have no session. Instead, a partition is asked less often for as long as it is idle.
// The values are guesses.
const (
	responseBytes      = 8 << 20
	partitionsPerFetch = 1000
	fetchWait          = 500 * time.Millisecond
	shortestPause      = 100 * time.Millisecond
	longestPause       = 5 * time.Second
	retryAfter         = 250 * time.Millisecond
)

// schedule says when a partition is fetched.
type schedule struct {
	due    time.Time
	pause  time.Duration
	served int64 // the last round in which it had its turn
	moved  int64 // and in which it got records
	turns  int   // since an awaited partition last got records
	// halvings shrinks its fetches. Kafka drops a read from remote storage that takes too long.
	halvings int
	// nextsTurn alternates, because a request can name a partition only once.
	nextsTurn bool
}

// round sends the fetches that are due, and takes the responses that have come.
type round struct {
	*runner
	attempt *attempt // nil between the points
	began   time.Time

	bytes      int64 // that were copied
	received   int64 // also counts the proofs
	throttle   time.Duration
	outOfRange []*partition
	refused    map[*partition]question // of those
}

// fetch runs a round for those of some partitions that are due.
func (r *runner) fetch(some []*partition, a *attempt) error {
	r.rounds++
	d := &round{runner: r, attempt: a, began: r.rt.Now(), refused: map[*partition]question{}}
	d.launch(d.choose(some))
	landed := r.takeLanded()
	for _, f := range landed {
		d.takeResponse(f)
		if f.buffer != nil {
			r.buffers = append(r.buffers, f.buffer)
		}
	}
	if err := r.writer.Err(); err != nil {
		return err
	}
	d.findStarts()
	if r.o.Copied != nil && landed != nil {
		r.o.Copied(d.bytes, r.offsetsBehind())
	}
	r.rt.Sleep(d.pauseAfter())
	return r.ctx.Err()
}

// choose returns the partitions that are due, with those first that have waited longest.
func (d *round) choose(some []*partition) (due []*partition) {
	for _, p := range some {
		if !d.began.Before(p.due) && d.copyToFetch(p) != nil {
			due = append(due, p)
		}
	}
	slices.SortStableFunc(due, func(a, b *partition) int { return cmp.Compare(a.served, b.served) })
	return due
}

// copyToFetch returns nil if no copy of a partition can go on.
func (d *round) copyToFetch(p *partition) *logCopy {
	renews := p.next != nil && d.attempt == nil
	switch stopped := p.current.Stopped != ""; {
	case renews && (stopped || p.nextsTurn):
		return p.next
	case stopped:
		return nil
	}
	return p.current
}

func (d *round) request(f *flight) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.MinBytes, req.MaxBytes = -1, -1, 1, responseBytes
	if limit := d.o.BytesPerSecond; limit > 0 {
		req.MaxBytes = int32(min(responseBytes, limit/int64(len(d.brokers))+1))
	}
	// A pack with several partitions can be restored with several requests at a time.
	share := int32(responseBytes / min(len(f.led), 8))
	for _, p := range f.led {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != p.id.TopicID {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic, TopicID: p.id.TopicID})
		}
		c, t, q := f.asked[p].copy, &req.Topics[len(req.Topics)-1], kmsg.NewFetchRequestTopicPartition()
		q.Partition, q.CurrentLeaderEpoch, q.PartitionMaxBytes = p.id.Partition, int32(p.leader.Epoch), min(share, responseBytes>>p.halvings)
		q.FetchOffset, q.LastFetchedEpoch = f.asked[p].from, int32(c.lastEpoch)
		t.Partitions = append(t.Partitions, q)
		if c.end < p.sourceEnd { // the records may have to come from a disk, or from remote storage
			req.MaxWaitMillis = int32(fetchWait.Milliseconds())
		}
	}
	return req
}

func (d *round) takeResponse(f *flight) {
	d.noteConnections(f.broker.ID, f.broker.Address)
	resp, failure := f.resp, f.err
	answers := map[kafka.TopicIDPartition]*kmsg.FetchResponseTopicPartition{}
	if failure == nil {
		failure = kerr.ForCode(resp.ErrorCode)
		d.throttle = max(d.throttle, time.Duration(resp.ThrottleMillis)*time.Millisecond)
		if resp.ThrottleMillis > 0 && len(resp.Topics) == 0 {
			return
		}
		for _, t := range resp.Topics {
			for i, q := range t.Partitions {
				answers[kafka.TopicIDPartition{TopicID: t.TopicID, Partition: q.Partition}] = &t.Partitions[i]
			}
		}
	}
	now := d.rt.Now()
	for i, p := range f.led {
		if d.isStale(f, p) {
			continue
		}
		c, end, err := f.asked[p].copy, f.asked[p].end, cmp.Or(failure, errNotAnswered)
		if q := answers[p.id]; q != nil {
			err = d.take(f, p, q, now)
		}
		if err == nil || c.end > end {
			p.noteAnswer(c, end)
		}
		needsMore := end < p.sourceEnd || !p.hasProved(c)
		unserved := err == nil && needsMore && p.moved != d.rounds && answers[p.id].ErrorCode == 0
		if crowdedOut := unserved && i > 0; !crowdedOut {
			p.noteTurn(d.rounds, unserved)
		}
		if err != nil {
			p.fail(now, err)
		} else {
			p.reschedule(now, c.end > end)
		}
	}
}

func (p *partition) noteTurn(round int64, inVain bool) {
	const mostHalvings = 4
	p.served, p.turns, p.nextsTurn = round, p.turns+1, !p.nextsTurn
	if inVain {
		p.halvings = min(p.halvings+1, mostHalvings)
	}
}

func (p *partition) reschedule(now time.Time, grown bool) {
	p.pause = backoff.Backoff{First: shortestPause, Max: longestPause}.Next(p.pause)
	if grown {
		p.pause = shortestPause
	}
	p.problem, p.due = "", now.Add(p.pause)
	if p.next != nil || p.current.end < p.sourceEnd || !p.hasProved(p.current) {
		p.due = now
	} else {
		p.halvings = 0
	}
}

// take applies the response for one partition.
func (d *round) take(f *flight, p *partition, q *kmsg.FetchResponseTopicPartition, now time.Time) error {
	asked := f.asked[p]
	c, batches := asked.copy, q.RecordBatches
	// A promoted standby may serve a fetch without an epoch from its log's start; see cut.Repeat.
	movedUp := q.ErrorCode == 0 && c.lastEpoch < 0 && q.LogStartOffset > asked.from
	switch {
	case q.ErrorCode == kerr.OffsetOutOfRange.Code, movedUp:
		d.outOfRange, d.refused[p] = append(d.outOfRange, p), asked
		return nil
	case q.ErrorCode != 0:
		return kerr.ForCode(q.ErrorCode)
	case q.DivergingEpoch.EndOffset >= 0:
		c.Stopped, c.forkedAt = stoppedByFork, q.DivergingEpoch.EndOffset
		return nil
	}
	d.received += int64(len(batches))
	if asked.proves {
		var proved bool
		if batches, proved = asked.prove(q); !proved {
			return nil
		}
		if asked.from < asked.end {
			p.moved = d.rounds
		}
	}
	c.matched, c.Began, p.sourceEnd = p.leader.Epoch, cmp.Or(c.Began, now.UnixMilli()), q.HighWatermark
	if err := d.takeBatches(p, c, batches, f.sent, now); err != nil {
		return err
	}
	if c.end >= q.HighWatermark && !c.whole {
		c.whole, c.FirstBytes = true, cmp.Or(c.FirstBytes, c.Bytes, 1)
	}
	return nil
}

func (d *round) takeBatches(p *partition, c *logCopy, batches []byte, sent, now time.Time) error {
	begins, lane := c.empty() && len(batches) > 0, p.lane()
	if begins {
		c.whole, c.pass = false, &pass{leader: p.leader.Epoch, began: sent, retention: p.policy.DeleteRetentionMs, digest: uint64(p.leader.Epoch)}
	}
	for d.attempt == nil || c.end < d.attempt.endOf(p).offset {
		b, rest, err := record.Next(batches)
		if b != nil {
			err = b.Check()
		}
		if err != nil {
			return fmt.Errorf("the source has sent a corrupt batch: %w", err)
		}
		batches = rest
		if b == nil {
			break
		}
		c.Stopped = p.whyRefuse(c, b)
		if c.Stopped != "" {
			break
		}
		gap := c.followsGap(b, p.policy.Compacts)
		if d.attempt != nil && !d.attempt.admit(p, b, gap) {
			break
		}
		d.writer.Append(c.chain, p.id, lane, c.end, b)
		d.highestProducer, d.transactional = max(d.highestProducer, c.add(b)), d.transactional || b.Transactional()
		d.bytes, p.moved = d.bytes+int64(len(b)), d.rounds
		if gap && !begins {
			c.pass.hasGap, c.pass.gapAfter, c.pass.gapDigest = true, now.Sub(c.pass.began).Milliseconds(), c.pass.digest
		}
	}
	return nil
}

// whyRefuse returns "" if a batch continues a copy.
func (p *partition) whyRefuse(c *logCopy, b record.Batch) string {
	overlaps := b.BaseOffset() < c.end && !c.empty()
	switch {
	case overlaps, b.NextOffset() <= c.end:
		return stoppedByFork
	case c.followsGap(b, p.policy.Compacts) && !c.takesGaps(p.leader.Epoch):
		return stoppedByGap
	}
	return ""
}

// findStarts handles OFFSET_OUT_OF_RANGE, which doesn't say on which side the offset lies.
func (d *round) findStarts() {
	starts := d.listOffsets(d.outOfRange, describe.Earliest)
	for _, p := range d.outOfRange {
		switch start, found := starts[p]; {
		case !found:
		case start.offset <= d.refused[p].from:
			d.refused[p].copy.Stopped = stoppedByFork
		case d.attempt != nil:
			d.attempt.abandon(p, "the source has deleted records while the point was being completed")
		default:
			p.restart(d.refused[p].copy, start.offset)
			p.due = d.began
		}
	}
}

func (d *round) pauseAfter() time.Duration {
	pause := d.throttle
	if limit := d.o.BytesPerSecond; limit > 0 {
		pause = max(pause, time.Duration(float64(d.received)/float64(limit)*float64(time.Second))-d.rt.Now().Sub(d.began))
	}
	if d.received == 0 && len(d.flights) == 0 {
		pause = max(pause, shortestPause/2)
	}
	return pause
}

func (r *runner) offsetsBehind() (n int64) {
	for _, p := range r.partitions {
		n += max(p.sourceEnd-p.current.end, 0)
	}
	return n
}
