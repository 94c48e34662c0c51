package disk

// A disk serves its queue in order. So a write, a sync or a probe waits for all reads that are in
// flight. Too few reads, however, leave a volume with a long latency idle. Depth looks for the
// number between the two. It judges the reads in rounds, by their mean latency:
//
//  1. The base is the latency without our own queue: that of the last round with one read at a
//     time, or any lower one since. A disk that is slow for other reasons thus still gets reads.
//     A round far below the base proves it outdated, and it is measured again.
//  2. If a round exceeds the base by more than maxQueueDelay, the limit falls to half of what would
//     just be allowed. A base that is a little too high then shows.
//  3. Otherwise it grows, if it has held a read back. It doubles while the reads are quick.
//  4. Lookups say nothing about bandwidth. They alone raise the limit slowly, and not far.
//  5. If a full disk needs more than maxPieceTime for each piece, the pieces are halved. They are
//     doubled again when they take less than half of that.

import (
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

const (
	// PieceBytes is the most that one turn loads. Cloud volumes count it as one operation.
	PieceBytes    = 256 << 10
	minPieceBytes = 64 << 10
	// maxQueueDelay is how long reads may delay another call to the disk. The value is a guess.
	maxQueueDelay = 25 * time.Millisecond
	// maxPieceTime is more than twice the seek of a hard disk, which needs large pieces.
	maxPieceTime = 28 * time.Millisecond
	// maxLookupDepth is the default of Kafka's num.io.threads.
	maxLookupDepth = 8
	firstDepth     = 2
	minRound       = 4 // reads
)

// Depth decides how many reads a disk gets at a time.
type Depth struct {
	limit, most int
	base        time.Duration
	piece       int64
	// earlier counts the reads in flight that began under another limit. They aren't judged.
	earlier int
	round   depthRound
}

type depthRound struct {
	reads           int
	took            time.Duration
	bytes           int64
	heldBack, large bool
}

// NewDepth returns the Depth for a disk of which nothing is known. Its limit never exceeds most.
func NewDepth(most int) Depth {
	return Depth{piece: PieceBytes, limit: firstDepth, most: max(most, firstDepth), base: maxQueueDelay}
}

// Limit returns the number of reads at a time.
func (d *Depth) Limit() int { return d.limit }

// Piece returns the bytes that one turn should load.
func (d *Depth) Piece() int64 { return d.piece }

// Observe takes a finished read. heldBack says whether the limit has kept another from starting.
func (d *Depth) Observe(bytes int64, took time.Duration, heldBack bool) {
	if d.earlier > 0 {
		d.earlier--
		return
	}
	r := &d.round
	r.reads++
	r.bytes += bytes
	r.took += took
	r.heldBack = r.heldBack || heldBack
	r.large = r.large || bytes >= d.piece/2
	if r.reads >= max(d.limit, minRound) {
		d.judge(*r)
		*r = depthRound{}
	}
}

func (d *Depth) judge(r depthRound) {
	mean := r.took / time.Duration(r.reads)
	outdated := d.limit > 1 && mean < d.base-maxQueueDelay
	if d.limit == 1 || mean < d.base {
		d.base = mean
	}
	delay := mean - d.base
	perPiece := r.took / time.Duration(d.limit) * time.Duration(d.piece) / time.Duration(max(r.bytes, 1))
	streaming := r.large && r.heldBack // otherwise perPiece says nothing about the disk
	switch {
	case outdated:
		d.setLimit(1)
	case streaming && delay > maxQueueDelay && perPiece > maxPieceTime && d.piece > minPieceBytes:
		d.piece /= 2
		d.setLimit(1)
	case streaming && perPiece < maxPieceTime/2 && d.piece < PieceBytes:
		d.piece *= 2
		d.setLimit(1)
	case delay > maxQueueDelay:
		d.setLimit(int(time.Duration(d.limit)*(d.base+maxQueueDelay)/mean) / 2)
	case !r.heldBack:
	case r.large && mean < maxQueueDelay/2:
		d.setLimit(2 * d.limit)
	case r.large || d.limit < maxLookupDepth:
		d.setLimit(d.limit + 1)
	}
}

func (d *Depth) setLimit(limit int) { d.earlier, d.limit = d.limit-1, min(max(limit, 1), d.most) }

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
