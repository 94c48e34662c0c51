package capture

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/record"
)

// Fetches have no session. Instead, a partition is asked less often for as long as it is idle.
// The values are guesses.
const (
	responseBytes      = 8 << 20
	fetchesAtOnce      = 4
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
	// halvings shrinks its fetches. Kafka drops a read from remote storage that takes too long.
	halvings int
	// nextsTurn alternates, because a request can name a partition only once.
	nextsTurn bool
}

// round is one Fetch to each leader.
type round struct {
	*runner
	attempt *attempt // nil between the points
	sent    time.Time
	asked   map[*partition]*logCopy

	bytes      int64
	throttle   time.Duration
	outOfRange []*partition
}

// fetch runs a round for those of some partitions that are due.
func (r *runner) fetch(some []*partition, a *attempt) error {
	r.rounds++
	d := &round{runner: r, attempt: a, sent: r.rt.Now(), asked: map[*partition]*logCopy{}}
	q := backup.NewQueue(r.rt, fetchesAtOnce)
	for i, led := range r.byLeader(d.choose(some)) {
		if led == nil {
			continue
		}
		led = led[:min(len(led), partitionsPerFetch)]
		req, address := d.request(led), r.brokers[i].Address
		var resp *kmsg.FetchResponse
		var err error
		q.Add(func() { resp, err = request[*kmsg.FetchResponse](&r.source, address, req, requestTimeout) }, func() error {
			d.takeResponse(led, resp, err)
			return r.writer.Err()
		})
	}
	if err := q.Wait(); err != nil {
		return err
	}
	d.findStarts()
	if r.o.Copied != nil && len(d.asked) > 0 {
		r.o.Copied(d.bytes, r.offsetsBehind())
	}
	r.rt.Sleep(d.pauseAfter())
	return r.ctx.Err()
}

// choose returns the partitions that are due, with those first that have waited longest.
func (d *round) choose(some []*partition) (due []*partition) {
	for _, p := range some {
		renews := p.next != nil && d.attempt == nil
		switch stopped := p.current.Stopped != ""; {
		case d.sent.Before(p.due), stopped && !renews:
			continue
		case renews && (stopped || p.nextsTurn):
			d.asked[p] = p.next
		default:
			d.asked[p] = p.current
		}
		due = append(due, p)
	}
	slices.SortStableFunc(due, func(a, b *partition) int { return cmp.Compare(a.served, b.served) })
	return due
}

func (d *round) request(led []*partition) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.MinBytes, req.MaxBytes = -1, -1, 1, responseBytes
	if limit := d.o.BytesPerSecond; limit > 0 {
		req.MaxBytes = int32(min(responseBytes, limit/int64(len(d.brokers))+1))
	}
	// A pack with several partitions can be restored with several requests at a time.
	share := int32(responseBytes / min(len(led), 8))
	for _, p := range led {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != p.id.TopicID {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.topic, TopicID: p.id.TopicID})
		}
		c, t, q := d.asked[p], &req.Topics[len(req.Topics)-1], kmsg.NewFetchRequestTopicPartition()
		q.Partition, q.CurrentLeaderEpoch, q.PartitionMaxBytes = p.id.Partition, int32(p.leader.Epoch), min(share, responseBytes>>p.halvings)
		q.FetchOffset, q.LastFetchedEpoch = c.end, int32(c.lastEpoch)
		t.Partitions = append(t.Partitions, q)
		if c.end < p.sourceEnd { // the records may have to come from a disk, or from remote storage
			req.MaxWaitMillis = int32(fetchWait.Milliseconds())
		}
	}
	return req
}

func (d *round) takeResponse(led []*partition, resp *kmsg.FetchResponse, failure error) {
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
	for i, p := range led {
		c, err := d.asked[p], cmp.Or(failure, errNotAnswered)
		end := c.end
		if q := answers[p.id]; q != nil {
			err = d.take(p, c, q, now)
		}
		unserved := err == nil && c.end == end && end < p.sourceEnd && answers[p.id].ErrorCode == 0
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
	p.served, p.nextsTurn = round, !p.nextsTurn
	if inVain {
		p.halvings = min(p.halvings+1, mostHalvings)
	}
}

func (p *partition) reschedule(now time.Time, grown bool) {
	p.pause = min(max(2*p.pause, shortestPause), longestPause)
	if grown {
		p.pause = shortestPause
	}
	p.problem, p.due = "", now.Add(p.pause)
	if p.next != nil || p.current.end < p.sourceEnd {
		p.due = now
	} else {
		p.halvings = 0
	}
}

// take applies the response for one partition.
func (d *round) take(p *partition, c *logCopy, q *kmsg.FetchResponseTopicPartition, now time.Time) error {
	switch {
	case q.ErrorCode == kerr.OffsetOutOfRange.Code:
		d.outOfRange = append(d.outOfRange, p)
		return nil
	case q.ErrorCode != 0:
		return kerr.ForCode(q.ErrorCode)
	case q.DivergingEpoch.EndOffset >= 0:
		c.Stopped = stoppedByFork
		return nil
	}
	c.matched, c.Began, p.sourceEnd = p.leader.Epoch, cmp.Or(c.Began, now.UnixMilli()), q.HighWatermark
	if err := d.takeBatches(p, c, q.RecordBatches, now); err != nil {
		return err
	}
	if c.end >= q.HighWatermark && !c.whole {
		c.whole, c.FirstBytes = true, cmp.Or(c.FirstBytes, c.Bytes, 1)
	}
	return nil
}

func (d *round) takeBatches(p *partition, c *logCopy, batches []byte, now time.Time) error {
	begins, lane := c.empty() && len(batches) > 0, p.lane()
	if begins {
		c.whole, c.pass = false, &pass{leader: p.leader.Epoch, began: d.sent, retention: p.policy.DeleteRetentionMs, digest: uint64(p.leader.Epoch)}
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
		d.writer.Append(c.chain, lane, c.end, b)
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
		case start.offset <= d.asked[p].end:
			d.asked[p].Stopped = stoppedByFork
		case d.attempt != nil:
			d.attempt.abandon(p, "the source has deleted records while the point was being completed")
		default:
			p.followStart(d.asked[p], start.offset)
			p.due = d.sent
		}
	}
}

func (d *round) pauseAfter() time.Duration {
	pause := d.throttle
	if limit := d.o.BytesPerSecond; limit > 0 {
		pause = max(pause, time.Duration(float64(d.bytes)/float64(limit)*float64(time.Second))-d.rt.Now().Sub(d.sent))
	}
	if d.bytes == 0 {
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
