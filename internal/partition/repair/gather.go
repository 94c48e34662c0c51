package repair

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// gathered describes all complete batches that any replicas have of a range.
type gathered struct {
	fill          Fill
	from          []kafka.BrokerID
	size          int64
	digest        uint64
	transactional bool
	lost          []Span
	why           error // the answers for the last of lost
	err           error // why the search didn't reach the end of the range
}

func (g *gathered) complete() bool { return g.err == nil && g.lost == nil }

func (g *gathered) patch() Plan {
	return Plan{Verdict: Patch, Holders: g.from, Fill: g.fill, Size: g.size}
}

func (r *Replicas) gatherAll(d Range) (g gathered) {
	g.fill, g.err = twice(func(add func(Batch) error) (err error) {
		g.from, g.lost, g.why, err = r.gather(d.Span, add)
		return err
	}, func(b Batch) {
		g.size += int64(len(b.Bytes))
		g.digest += b.Digest
		g.transactional = g.transactional || b.Transactional
	})
	return g
}

// gather passes batches with a record for every offset of s to add, from any replicas. It leaves
// out the lost offsets, which all replicas lack for the reason why.
func (r *Replicas) gather(s Span, add func(Batch) error) (holders []kafka.BrokerID, lost []Span, why, err error) {
	floor := s.First // the first batch may begin below the log start
	for next := max(s.First, r.Start); next < s.End; floor = next {
		batches, id, err := r.complete(floor, next, s.End)
		if batches == nil {
			if !IsFinal(err) || r.Compacted {
				return nil, nil, nil, err
			}
			end, rerr := r.resumption(next, s.End)
			if rerr != nil {
				return nil, nil, nil, rerr
			}
			lost, why, next = append(lost, Span{next, end}), err, end
			continue
		}
		if !slices.Contains(holders, id) {
			holders = append(holders, id)
		}
		for _, b := range batches {
			if err := add(b); err != nil {
				return nil, nil, nil, err
			}
			next = b.Last + 1
		}
	}
	return holders, lost, why, nil
}

// errPartial says that the best copy of a batch lacks records. The others aren't lost. But a
// cleaner was at work, so only a replica with the whole range can repair it.
var errPartial = errors.New("a compacted copy must have all of these offsets")

// complete returns batches without gaps, from the first replica that has one with offset. They lie
// in [floor, end).
func (r *Replicas) complete(floor, offset, end kafka.Offset) ([]Batch, kafka.BrokerID, error) {
	var answers []error
	var partial error
	for _, id := range r.Others {
		batches, err := r.read(id, offset)
		n := 0
		for next := offset; n < len(batches); n++ {
			b := batches[n]
			if b.First > next || b.First < floor || b.Last >= end {
				break
			}
			if !b.Full {
				partial = fmt.Errorf("%s has compacted the batch at offset %d, and %w", Name(id), b.First, errPartial)
				break
			}
			next = b.Last + 1
		}
		if n > 0 {
			return batches[:n], id, nil
		}
		if len(batches) > 0 {
			err = lacks(id, "has no record at offset %d", offset)
		}
		answers = append(answers, err)
	}
	if !allFinal(answers) {
		return nil, kafka.NoBroker, joined(answers)
	}
	if partial != nil {
		return nil, kafka.NoBroker, partial
	}
	return nil, kafka.NoBroker, final{joined(answers)}
}

// holding has the answers to the question who has a whole range, with or without gaps.
type holding struct {
	holders  []kafka.BrokerID         // those with batches in the range come first
	sizes    map[kafka.BrokerID]int64 // of their batches there
	same     Fill                     // the batches that the range had, if a holder has those
	refusals []error                  // of the others
	unknown  error                    // nil if all refusals are final

	contradicting *otherEpoch // one of the refusals, or nil
	// misfit is set if each holder has a batch across an end of the range. Only a copy can take it.
	misfit error
	// furthest is the replica that was read the furthest before it refused, up to reached.
	furthest kafka.BrokerID
	reached  kafka.Offset
}

func (r *Replicas) askHolders(d Range) holding {
	h := holding{sizes: map[kafka.BrokerID]int64{}}
	var without, misfits []kafka.BrokerID
	for _, id := range r.Others {
		same := sameAs{Range: d}
		fill, err := twice(func(add func(Batch) error) error { return r.copyFrom(id, d.Span, add) }, same.add)
		switch {
		case err != nil:
			h.refusals = append(h.refusals, err)
			if same.next > h.reached {
				h.furthest, h.reached = id, same.next
			}
			if e, ok := errors.AsType[*otherEpoch](err); ok && e.batch.First < d.End {
				h.contradicting = e
			}
			if errors.Is(err, errMisfit) && !d.MayBeIntact {
				misfits = append(misfits, id)
			}
		case d.MayBeIntact && same.digest == d.LocalDigest: // its batches would change nothing
		case same.holds():
			return holding{holders: []kafka.BrokerID{id}, same: fill}
		case same.at == 0:
			without = append(without, id)
		default:
			h.holders, h.sizes[id] = append(h.holders, id), same.at
		}
	}
	h.holders = append(h.holders, without...)
	if !allFinal(h.refusals) {
		h.unknown = joined(h.refusals)
	} else if h.holders == nil && misfits != nil {
		h.holders, h.misfit = misfits, joined(h.refusals)
	}
	return h
}

// sameAs finds out whether batches are the ones that a range had. They must have its digest. Or
// each must be at the same position there, with its checksum or with all that the checksum covers.
type sameAs struct {
	Range
	at      int64
	next    kafka.Offset // after the last batch
	differs bool
	digest  uint64
}

func (s *sameAs) add(b Batch) {
	s.differs = s.differs || !s.matches(b)
	s.at, s.digest = s.at+int64(len(b.Bytes)), s.digest+b.Digest
	s.next = b.Last + 1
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
	return s.at > 0 && s.at == s.Size && (!s.differs || sameDigest)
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
