package repair

// Lost offsets may have had the marker of a transaction whose records are still in the log. A plain
// gap would leave that transaction open. It would then end with its producer's next one, or never.
// And an entry in the transaction index would hide all later records of that producer.
//
// So a patch that gives offsets up writes the lost markers again, at lost offsets:
//
//	evidence                                                             marker
//	1  A replica's index has its abort marker at a lost offset.          Abort
//	2  It has ended without a marker, and no index lists it.             Commit, for an operator
//	3  Anything else. It may go on after the lost offsets.               none
//
// A transaction has ended if its producer has a higher epoch afterwards, or has begun another one,
// or if the producer snapshot at the segment's end lists its producer without it. Row 2 is a guess,
// because a lost index looks like one without aborts. A commit keeps the records visible, as they
// are in Kafka.
//
// Row 3 joins two transactions if a marker was lost after all, and their producer kept its epoch.
// A tear often takes the index's entry with the marker, so it waits for an operator there too.

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Txn is a transaction that has records in a log.
type Txn struct {
	Producer    kafka.ProducerID
	Epoch       kafka.ProducerEpoch
	First, Last kafka.Offset // of its records
	Timestamp   int64        // of its last batch
}

// BatchKind is what a transactional batch holds.
type BatchKind int8

// The kinds of transactional batches.
const (
	Records BatchKind = iota
	CommitMarker
	OtherMarker // an abort, or a marker that compaction has emptied
)

// AbortedTxn is an entry of a transaction index.
type AbortedTxn struct {
	Producer      kafka.ProducerID
	First, Marker kafka.Offset
}

// Marker stands in for the lost marker of a transaction.
type Marker struct {
	Txn
	Offset kafka.Offset
	Abort  bool
}

// TxnEvidence is what a log knows about the transactions in a segment that has lost offsets.
type TxnEvidence struct {
	Lost     []Span // ascending
	LogStart kafka.Offset
	Before   []Txn        // those that are open before the segment
	Aborted  []AbortedTxn // from the indexes of the segment and the later ones
	// After has the producers in the snapshot after the segment, with the first offset of their
	// open transaction, or -1. Nothing is known of the others: Kafka can write an empty snapshot.
	After map[kafka.ProducerID]kafka.Offset
	// GoesOn is set if later segments have batches.
	GoesOn bool

	doubtful []AbortedTxn // see AddAborts
}

func (e *TxnEvidence) isLost(offset kafka.Offset) bool {
	return slices.ContainsFunc(e.Lost, func(l Span) bool { return l.First <= offset && offset < l.End })
}

// MarkerSearch goes through the batches that a segment will have, and finds its lost markers.
type MarkerSearch struct {
	TxnEvidence
	open    map[kafka.ProducerID]Txn
	aborted map[kafka.ProducerID][]AbortedTxn
	aborts  []Marker
	commits []Marker // the Offset of each is the one before which it must be
	// crossing has the producers whose open transaction goes on after lost offsets, by row 3.
	crossing map[kafka.ProducerID]bool
	mayJoin  bool
}

// NewMarkerSearch returns a search at the segment's start.
func NewMarkerSearch(e TxnEvidence) *MarkerSearch {
	s := &MarkerSearch{TxnEvidence: e, open: map[kafka.ProducerID]Txn{}, aborted: map[kafka.ProducerID][]AbortedTxn{}}
	s.crossing = map[kafka.ProducerID]bool{}
	for _, t := range e.Before {
		s.open[t.Producer] = t
	}
	for _, a := range e.Aborted {
		s.aborted[a.Producer] = append(s.aborted[a.Producer], a)
	}
	return s
}

// Add takes the next transactional batch, as if it were a transaction of its own.
func (s *MarkerSearch) Add(b Txn, kind BatchKind) {
	isMarker := kind != Records
	if t, open := s.open[b.Producer]; open {
		// A marker may raise the epoch of its own transaction.
		newEpoch := !isMarker && b.Epoch > t.Epoch
		if !s.endBefore(t, b.First, newEpoch) {
			s.noteCrossing(t, b.First)
			b.First = t.First
		}
		// Only transaction.version 2 raises the epoch with a commit, and it does so for each
		// transaction. In any version, an abort raises it if the producer is fenced.
		if kind == CommitMarker && b.Epoch > t.Epoch {
			delete(s.crossing, b.Producer)
		}
		if isMarker || b.First != t.First {
			s.mayJoin = s.mayJoin || s.crossing[b.Producer]
			delete(s.crossing, b.Producer)
		}
	}
	if isMarker {
		delete(s.open, b.Producer)
	} else {
		s.open[b.Producer] = b
	}
}

// Finish returns the markers in ascending order. The segment's offsets end before end.
func (s *MarkerSearch) Finish(end kafka.Offset) []Marker {
	for _, t := range s.open { // in any order
		first, listed := s.After[t.Producer]
		if ended := s.endBefore(t, end, listed && first < 0); !ended && !listed && s.GoesOn {
			s.noteCrossing(t, end)
		}
	}
	// The commit with the fewest choices goes first.
	slices.SortFunc(s.commits, func(a, b Marker) int { return cmp.Compare(b.Last, a.Last) })
	markers := s.aborts
	for _, m := range s.commits {
		m.Offset = s.lastFree(m.Last+1, m.Offset, markers)
		if m.Offset != kafka.NoOffset {
			markers = append(markers, m)
		}
	}
	markers = slices.DeleteFunc(markers, func(m Marker) bool { return m.Last < s.LogStart })
	slices.SortFunc(markers, func(a, b Marker) int { return cmp.Compare(a.Offset, b.Offset) })
	return markers
}

// noteCrossing notes that t seems to go on at an offset, unless nothing is lost before that or an
// index proves it.
func (s *MarkerSearch) noteCrossing(t Txn, offset kafka.Offset) {
	if own, _ := s.entriesAround(t); own == nil && s.lastFree(t.Last+1, offset, nil) != kafka.NoOffset {
		s.crossing[t.Producer] = true
	}
}

// MayJoin reports whether the gap may join two transactions of a producer. Call it after Finish.
func (s *MarkerSearch) MayJoin() bool { return s.mayJoin || len(s.crossing) > 0 }

// endBefore reports whether t has ended before an offset, and notes its marker if so. proven is set
// if the caller knows that.
func (s *MarkerSearch) endBefore(t Txn, offset kafka.Offset, proven bool) bool {
	own, next := s.entriesAround(t)
	switch {
	case own != nil && own.Marker < offset && s.isLost(own.Marker): // row 1
		s.aborts = append(s.aborts, Marker{t, own.Marker, true})
		return true
	case own != nil:
		return own.Marker < offset
	case next <= offset: // row 2
		s.commits = append(s.commits, Marker{t, next, false})
		return true
	case proven:
		s.commits = append(s.commits, Marker{t, offset, false})
	}
	return proven
}

// entriesAround returns the index's entry for t, or nil. Without one, it also returns the first
// offset of the next transaction that its producer is known to have begun, or NoEnd.
func (s *MarkerSearch) entriesAround(t Txn) (own *AbortedTxn, next kafka.Offset) {
	next = NoEnd
	if first := s.After[t.Producer]; first > t.Last {
		next = first
	}
	for _, a := range s.doubtful {
		if a.Producer == t.Producer && a.First > t.Last {
			next = min(next, a.First)
		}
	}
	entries := s.aborted[t.Producer]
	i, _ := slices.BinarySearchFunc(entries, t.Last, func(a AbortedTxn, o kafka.Offset) int { return cmp.Compare(a.Marker, o) })
	switch {
	case i == len(entries):
		return nil, next
	case entries[i].First <= t.Last:
		return &entries[i], NoEnd
	}
	return nil, min(next, entries[i].First)
}

// lastFree returns the highest lost offset in [first, end) that no marker has, or NoOffset.
func (s *MarkerSearch) lastFree(first, end kafka.Offset, markers []Marker) kafka.Offset {
	for _, l := range slices.Backward(s.Lost) {
		for o := min(end, l.End) - 1; o >= max(first, l.First); o-- {
			if !slices.ContainsFunc(markers, func(m Marker) bool { return m.Offset == o }) {
				return o
			}
		}
	}
	return kafka.NoOffset
}

// WithMarkers applies row 2 to the plan for a range, and to the markers of its segment. Each commit
// among them is a guess, which only an operator may make.
func (p Plan) WithMarkers(markers []Marker) (Plan, []Marker) {
	isGuess := func(m Marker) bool { return !m.Abort }
	switch {
	case p.Verdict != GiveUp, loss{spans: p.Lost}.within(p.d.Skip), !slices.ContainsFunc(markers, isGuess):
		return p, markers
	case p.Holders != nil: // it has given these offsets up, and does without the marker
		return p, slices.DeleteFunc(markers, isGuess)
	}
	p.Verdict, p.Why = Lost, fmt.Errorf("%w; %s", p.Why, UnknownOutcome)
	return p, nil
}

// UnknownOutcome is the reason why missing offsets wait for an operator in row 2.
const UnknownOutcome = "a transaction has ended within these offsets, and a skip commits it even if it was aborted"

// WithJoin changes the plan for a torn range whose gap may join two transactions. The second
// one's outcome would count for both, which only an operator may accept. A holder has that gap.
func (p Plan) WithJoin() Plan {
	if p.Verdict == GiveUp && p.d.Kind == Torn && p.Holders == nil && !(loss{spans: p.Lost}).within(p.d.Skip) {
		p.Verdict, p.Why = Lost, fmt.Errorf("%w; %s", p.Why, mayJoin)
	}
	return p
}

const mayJoin = "a transaction may have ended within these offsets, and a skip gives it the outcome of its producer's next one"
