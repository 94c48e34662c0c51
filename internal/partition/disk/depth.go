package disk

// A disk serves its queue in order. So a write, a sync or a probe waits for all reads that are in
// flight. Too few reads, however, leave a volume with a long latency idle. Depth looks for the
// number between the two. It judges the reads in rounds, by their mean latency:
//
//  1. The base is the latency without our own queue: that of the last round with one read at a
//     time, or any lower one since. A disk that is slow for other reasons thus still gets reads.
//  2. If a round exceeds the base by more than maxQueueDelay, the limit falls in proportion.
//  3. Otherwise it grows, if it has held a read back. It doubles while hardly any queue shows.
//  4. Lookups say nothing about bandwidth. They alone raise the limit slowly, and not far.

import (
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

const (
	// PieceBytes is the most that one turn reads ahead. Cloud volumes count it as one operation.
	PieceBytes = 256 << 10
	// maxQueueDelay is how long reads may delay another call to the disk. The value is a guess.
	maxQueueDelay = 25 * time.Millisecond
	// maxLookupDepth is the default of Kafka's num.io.threads.
	maxLookupDepth = 8
	firstDepth     = 2
	minRound       = 4 // reads
)

// Depth decides how many reads a disk gets at a time.
type Depth struct {
	limit, most int
	base        time.Duration
	// earlier counts the reads in flight that began under a higher limit. They aren't judged.
	earlier int
	round   depthRound
}

type depthRound struct {
	reads           int
	took            time.Duration
	heldBack, large bool
}

// NewDepth returns the Depth for a disk of which nothing is known. Its limit never exceeds most.
func NewDepth(most int) Depth {
	return Depth{limit: firstDepth, most: max(most, firstDepth), base: maxQueueDelay}
}

// Limit returns the number of reads at a time.
func (d *Depth) Limit() int { return d.limit }

// Observe takes a finished read. heldBack says whether the limit has kept another from starting.
func (d *Depth) Observe(bytes int64, took time.Duration, heldBack bool) {
	if d.earlier > 0 {
		d.earlier--
		return
	}
	r := &d.round
	r.reads++
	r.took += took
	r.heldBack = r.heldBack || heldBack
	r.large = r.large || bytes >= PieceBytes/2
	if r.reads >= max(d.limit, minRound) {
		d.judge(*r)
		*r = depthRound{}
	}
}

func (d *Depth) judge(r depthRound) {
	mean := r.took / time.Duration(r.reads)
	if d.limit == 1 || mean < d.base {
		d.base = mean
	}
	switch delay := mean - d.base; {
	case delay > maxQueueDelay:
		d.earlier = d.limit - 1
		d.limit = max(int(time.Duration(d.limit)*(d.base+maxQueueDelay)/mean), 1)
	case !r.heldBack:
	case r.large && delay < maxQueueDelay/4:
		d.limit = min(2*d.limit, d.most)
	case r.large || d.limit < maxLookupDepth:
		d.limit = min(d.limit+1, d.most)
	}
}

// crowd is the number of waiting reads from which Upkeep goes ahead of consumers. It is a guess.
const crowd = 4

// Class returns the class in which a reader waits for the disk, if so many reads wait already.
//
// In one line with hundreds of consumers, a replica would get too little to ever catch up, and the
// cleaner too little to free space. So Upkeep moves up by one class in a crowd.
func (r Reader) Class(waiting int) admission.Class {
	switch {
	case r == Urgent:
		return admission.Replication
	case r == Upkeep && waiting >= crowd:
		return admission.Client
	}
	return admission.Background
}
