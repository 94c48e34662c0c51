package repair

import (
	"bytes"
	"errors"
	"hash/fnv"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
)

// gathered describes the batches that any replicas have of a range.
type gathered struct {
	fill          Fill
	size          int64
	digest        uint64
	transactional bool
	err           error // why the search didn't reach the end of the range
	search
}

// search is what one pass through a range has found, apart from the batches.
type search struct {
	from []kafka.BrokerID
	// compacted is set if nobody has an offset's record, and a replica's cleaner may be the reason.
	compacted bool
	lost      []Span
	why       error // the answers for the last of lost
}

// complete reports whether there is a record for every offset that wasn't given up.
func (g *gathered) complete() bool { return g.err == nil && g.lost == nil && !g.compacted }

func (g *gathered) patch() Plan {
	return Plan{Verdict: Patch, Holders: g.from, Fill: g.fill, Size: g.size}
}

func (q *inquiry) gatherAll() (g gathered) {
	own := q.Border
	if q.d.Kind == Replaced { // it may have records that were given up
		own.GivenUp = nil
	}
	g.fill, g.err = twice(func(add func(Batch) error) error {
		g.search = search{}
		return q.gather(q.d.Span, own, &g.search, add)
	}, func(b Batch) {
		g.size += int64(len(b.Bytes))
		g.digest += b.Digest
		g.transactional = g.transactional || b.Transactional
	})
	return g
}

// gather passes the batches of s to add, from any replicas. It leaves out the offsets that own has
// as given up.
func (r *Replicas) gather(s Span, own border.Border, found *search, add func(Batch) error) (err error) {
	floor := s.First // the first batch may begin below the log start
	for next := max(s.First, r.Start); next < s.End && err == nil; floor = next {
		end := s.End
		if givenUp, ok := own.NextGivenUp(next); givenUp.Contains(next) {
			next = givenUp.End
			continue
		} else if ok {
			end = min(end, givenUp.First)
		}
		next, err = r.gatherNext(floor, Span{First: next, End: end}, found, add)
	}
	return err
}

// gatherNext takes the first offsets of s, and returns the next one. It prefers a replica that has
// their records to one that has compacted them. If there is neither, they are lost.
func (r *Replicas) gatherNext(floor kafka.Offset, s Span, found *search, add func(Batch) error) (kafka.Offset, error) {
	var answers []error
	cleaner, lostUntil := kafka.NoBroker, s.End
	for _, id := range r.Others {
		batches, err := r.read(id, s.First)
		if whole := wholeBatches(batches, floor, s); len(whole) > 0 {
			return whole[len(whole)-1].Last + 1, found.take(id, whole, add)
		}
		if len(batches) == 0 {
			answers = append(answers, err)
			continue
		}
		theirs, _, err := r.BorderOf(id) // after the batch, because it may rise at any time
		if err != nil {
			answers = append(answers, &failedFetch{id, err})
			continue
		}
		answers = append(answers, lacks(id, "has no record at offset %d", s.First))
		if hasCompacted(theirs, batches[0], s.First) && cleaner == kafka.NoBroker {
			cleaner = id
		}
		if gap, _ := theirs.NextGivenUp(s.First); gap.Contains(s.First) && theirs.MayBeCompacted(gap.End) {
			lostUntil = min(lostUntil, gap.End)
		}
	}
	found.compacted = found.compacted || cleaner != kafka.NoBroker
	if !allFinal(answers) {
		return s.First, joined(answers)
	}
	if cleaner != kafka.NoBroker {
		c := Cursor{From: cleaner, Next: s.First, floor: floor}
		err := c.readTo(r, s.End, func(b Batch) error { return found.take(cleaner, []Batch{b}, add) })
		if IsFinal(err) && c.Next > s.First { // another replica may have the rest
			err = nil
		}
		return c.Next, err
	}
	end, err := r.resumption(s.First, lostUntil)
	found.lost, found.why = append(found.lost, Span{First: s.First, End: end}), joined(answers)
	return end, err
}

func (s *search) take(id kafka.BrokerID, batches []Batch, add func(Batch) error) error {
	if !slices.Contains(s.from, id) {
		s.from = append(s.from, id)
	}
	for _, b := range batches {
		if err := add(b); err != nil {
			return err
		}
	}
	return nil
}

// wholeBatches returns the first batches, as far as they have a record for every offset from the
// start of s on. They lie in [floor, s.End).
func wholeBatches(batches []Batch, floor kafka.Offset, s Span) []Batch {
	next := s.First
	for i, b := range batches {
		if !b.Full || b.First > next || b.First < floor || b.Last >= s.End {
			return batches[:i]
		}
		next = b.Last + 1
	}
	return batches
}

// hasCompacted reports whether a cleaner may be the reason why a replica's first batch from an
// offset on is not whole.
func hasCompacted(theirs border.Border, first Batch, offset kafka.Offset) bool {
	isThinned := first.First <= offset && !first.Full
	hasGap := first.First > offset
	return (isThinned && !theirs.IsGivenUp(offset)) || (hasGap && theirs.MayBeCompacted(offset))
}

// holding has the answers to the question who has a whole range, with or without gaps.
type holding struct {
	holders  []kafka.BrokerID
	same     Fill    // the batches that the range had, if a holder has those
	refusals []error // of the others
	unknown  error   // nil if all refusals are final

	contradicting *otherEpoch      // one of the refusals from the ISR, or nil
	misfits       []kafka.BrokerID // those with a batch across an end of the range
}

func (q *inquiry) askHolders() (h holding) {
	for _, id := range q.Others {
		same := sameAs{Range: q.d}
		fill, err := twice(func(add func(Batch) error) error { return q.copyFrom(id, q.d.Span, add) }, same.add)
		switch {
		case err == nil && same.holds():
			return holding{holders: []kafka.BrokerID{id}, same: fill}
		case err == nil:
			h.holders = append(h.holders, id)
			continue
		case errors.Is(err, errMisfit):
			h.misfits = append(h.misfits, id)
		}
		h.refusals = append(h.refusals, err)
		if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < q.d.End && slices.Contains(q.ISR, id) {
			h.contradicting = e
		}
	}
	if !allFinal(h.refusals) {
		h.unknown = joined(h.refusals)
	}
	return h
}

// sameAs finds out whether batches are the ones that a range had. They must have its digest. Or
// each must be at the same position there, with its checksum or with all that the checksum covers.
type sameAs struct {
	Range
	at      int64
	differs bool
	digest  uint64
}

func (s *sameAs) add(b Batch) {
	s.differs = s.differs || !s.matches(b)
	s.at, s.digest = s.at+int64(len(b.Bytes)), s.digest+b.Digest
}

func (s *sameAs) matches(b Batch) bool {
	if s.at+int64(len(b.Bytes)) > s.Size {
		return false
	}
	own := s.Bytes(s.at, len(b.Bytes))
	if own == nil {
		return false
	}
	sameChecksum := bytes.Equal(own[b.Body-4:b.Body], b.Bytes[b.Body-4:b.Body])
	return sameChecksum || bytes.Equal(own[b.Body:], b.Bytes[b.Body:])
}

func (s *sameAs) holds() bool {
	sameDigest := s.Digest != 0 && s.digest == s.Digest
	sameBytes := !s.differs && !s.Kind.readable() // its checksums are right, so they prove nothing
	return s.Kind != Overlapping && s.at > 0 && s.at == s.Size && (sameBytes || sameDigest)
}

// twice calls read now, and returns a Fill that calls it again and compares the results.
func twice(read func(add func(Batch) error) error, see func(Batch)) (Fill, error) {
	digest := func(add func(Batch) error) (uint64, error) {
		h := fnv.New64a()
		err := read(func(b Batch) error {
			h.Write(b.Bytes[:b.Body]) // offset, length, epoch and checksum
			return add(b)
		})
		return h.Sum64(), err
	}
	first, err := digest(func(b Batch) error { see(b); return nil })
	return func(add func([]byte) error) error {
		second, err := digest(func(b Batch) error { return add(b.Bytes) })
		if err == nil && second != first {
			return ErrDiffers
		}
		return err
	}, err
}

func nothing(func([]byte) error) error { return nil }
