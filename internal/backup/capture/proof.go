package capture

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// A source whose disks were put back to an earlier state repeats its offsets and its leader epochs,
// with other records. So a copy takes no batch, and goes into no point as complete, before a proof:
//
//  1. A proof is needed at the start, and after a new leader, a failure or a new connection.
//  2. The copy's last batch is fetched again, and must be the same.
//  3. The source's log must not start before the copy.
//
// Any other result stops the copy, and a new one replaces it.

// question is what a Fetch asks about one partition.
type question struct {
	copy   *logCopy
	end    kafka.Offset // the copy's
	from   kafka.Offset
	epoch  kafka.LeaderEpoch // the leader's
	proves bool
}

func (p *partition) ask(c *logCopy) question {
	q := question{copy: c, end: c.end, from: c.end, epoch: p.leader.Epoch, proves: !p.hasProved(c)}
	if q.proves && !c.empty() && !c.atEnd {
		q.from--
	}
	return q
}

func (p *partition) hasProved(c *logCopy) bool {
	return c.matched != kafka.NoLeaderEpoch && c.matched == p.leader.Epoch
}

func (p *partition) forgetProofs() {
	for _, c := range p.copies() {
		c.matched = kafka.NoLeaderEpoch
	}
}

// prove judges the answer to a question that asks for a proof. It returns the batches after the
// copy's end. Without a proof it stops the copy, or leaves the next question to try again.
func (q question) prove(answer *kmsg.FetchResponseTopicPartition) (rest []byte, proved bool) {
	c := q.copy
	startsEarlier := c.Began != 0 && answer.LogStartOffset >= 0 && answer.LogStartOffset < c.start
	b, rest, _ := record.Next(answer.RecordBatches)
	switch {
	case c.empty():
		rest = answer.RecordBatches
	case q.from == c.end:
		c.atEnd = false
		return nil, false
	case b == nil: // the source may lack exactly the last record, which only a fetch at the end shows
		c.atEnd = answer.HighWatermark < c.end
		return nil, false
	case c.LastBatch == 0:
		c.Stopped = stoppedByLoss
	case archive.Fingerprint(b) == c.LastBatch:
	case c.mayBeCleaned(b):
		c.Stopped = stoppedByGap
	default:
		c.Stopped = stoppedByFork
	}
	if c.Stopped == "" && startsEarlier {
		c.Stopped = stoppedByStart
	}
	return rest, c.Stopped == ""
}

// mayBeCleaned reports whether compaction explains why a batch stands in place of the copy's last.
func (c *logCopy) mayBeCleaned(b record.Batch) bool {
	if b.BaseOffset() >= c.end || b.Magic() < 2 {
		return true
	}
	thinned := b.NextOffset()-b.BaseOffset() > int64(b.Count())
	return b.NextOffset() == c.end && (thinned || b.HasDeleteHorizon())
}

// noteConnections forgets the proofs of a broker that has got a new connection.
func (r *runner) noteConnections(id kafka.BrokerID, address string) {
	if r.o.Connections == nil {
		return
	}
	n := r.o.Connections(address)
	if n == r.connections[address] {
		return
	}
	r.connections[address] = n
	for _, p := range r.partitions {
		if p.leader.ID == id {
			p.forgetProofs()
		}
	}
}
