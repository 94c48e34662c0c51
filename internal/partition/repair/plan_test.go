package repair

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

// The models of package scrub run this package against real logs. These tests have the answers that
// only another broker's software would give.

// batches returns a batch with one record for each offset.
func batches(offsets ...kafka.Offset) (all []Batch) {
	for _, o := range offsets {
		all = append(all, Batch{First: o, Last: o, Full: true, Bytes: []byte{byte(o), 0, 0, 0, 0}, Body: 5})
	}
	return all
}

func replicas(answer func(offset kafka.Offset) Answer) *Replicas {
	return &Replicas{
		Others: []kafka.BrokerID{2}, HighWatermark: 1000, EpochAt: func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 0, true },
		Fetch: func(_ kafka.BrokerID, offset kafka.Offset) Answer { return answer(offset) },
		ISR:   []kafka.BrokerID{2, 3}, Memory: new(Memory),
		WasCompacted:  func(kafka.BrokerID) (bool, error) { return false, nil },
		DoubtsOffsets: func(kafka.BrokerID) bool { return false },
		NextAborts:    func(kafka.BrokerID, Span) ([]ListedAbort, error) { return nil, nil },
		HasGaps:       func(kafka.Offset) (bool, error) { return false, nil },
		OwnBatch:      func(kafka.Offset) (*Batch, error) { return nil, nil },
	}
}

// untrusted has first answers for the offsets 0 to 2, after which a whole copy must be refused. The
// second answer always has offset 2.
var untrusted = map[string]Answer{
	"PassOverDamage":  {Batches: batches(0), HighWatermark: 3, Next: -1, Damaged: true},
	"PassOverBegun":   {Batches: batches(0), HighWatermark: 3, Next: 1},
	"TakeMovedBatch":  {Batches: batches(2), HighWatermark: 3, Next: 1},
	"TakeUncommitted": {Batches: batches(0, 1, 2), HighWatermark: 2, Next: -1},
}

func whole(first Answer) error {
	return replicas(func(offset kafka.Offset) Answer {
		return map[bool]Answer{true: first, false: {Batches: batches(2), HighWatermark: first.HighWatermark, Next: -1}}[offset == 0]
	}).copyFrom(2, Span{0, 3}, func(Batch) error { return nil })
}

func refuses(name string, _ uint64) error {
	if whole(untrusted[name]) == nil {
		return errors.New("the copy was accepted")
	}
	return nil
}

func TestWhole(t *testing.T) {
	if err := whole(Answer{Batches: batches(0), HighWatermark: 3, Next: -1}); err != nil {
		t.Errorf("a gap: %v", err)
	}
	for name := range untrusted {
		if err := refuses(name, 0); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An uncommitted batch may be a former leader's tail. Only its epoch shows that it isn't.
func TestUncommittedNeedsOwnEpoch(t *testing.T) {
	f := func(own kafka.LeaderEpoch, known bool, want Verdict) {
		t.Helper()
		r := replicas(func(offset kafka.Offset) Answer { return Answer{Batches: batches(offset), Next: -1} })
		r.Leads, r.EpochAt = true, func(kafka.Offset) (kafka.LeaderEpoch, bool) { return own, known }
		if p := r.Plan(Range{Span: Span{10, 12}}); p.Verdict != want {
			t.Errorf("epoch %d, known %v: got verdict %d (%v), want %d", own, known, p.Verdict, p.Why, want)
		}
	}
	f(0, true, Patch)
	f(1, true, Wait)
	f(0, false, Wait)
}

// heldOffsets has the offset of the only batch that the other replica can read of the range 10 to
// 899. It was compacted while this log was not, and it is damaged after that batch.
var heldOffsets = map[string]struct {
	offset kafka.Offset
	full   bool
}{"at the start": {10, false}, "LosePartialBatch": {20, false}, "LoseBatchAfterGap": {200, true}, "far": {200, false}}

func keepsHeld(name string) error {
	c := heldOffsets[name]
	r := replicas(func(offset kafka.Offset) Answer {
		if offset > c.offset {
			return Answer{Err: kerr.CorruptMessage}
		}
		theirs := batches(c.offset)
		theirs[0].Full = c.full
		return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
	})
	for _, thinned := range []bool{false, true} {
		r.Memory = new(Memory)
		r.HasGaps = func(kafka.Offset) (bool, error) { return thinned, nil }
		for _, s := range r.Plan(Range{Span: Span{10, 900}, Missing: true}).Lost {
			if s.First <= c.offset && c.offset < s.End {
				return fmt.Errorf("%v is lost, but a replica has offset %d", s, c.offset)
			}
		}
	}
	return nil
}

func TestHeldBatchIsNoLoss(t *testing.T) {
	for name := range heldOffsets {
		if err := keepsHeld(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestUnevenCompaction has two replicas that were compacted to different offsets. Both have a live
// record in a batch that lacks another.
func TestUnevenCompaction(t *testing.T) {
	r := replicas(nil)
	r.Others = []kafka.BrokerID{2, 3}
	r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
		if from == 2 && offset > 10 && offset < 14 {
			offset = 14
		}
		theirs := batches(offset)
		theirs[0].Full = offset != 10
		return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
	}
	if p := r.Plan(Range{Span: Span{10, 14}, Missing: true}); p.Verdict != Copy || p.Lost != nil {
		t.Errorf("got verdict %d (%v), and %v is lost", p.Verdict, p.Why, p.Lost)
	}
}

// TestHoldersLackDifferentRecords damages the only replica that no cleaner has touched, in a topic
// that is no longer compacted. Both others lack offset 11, and each lacks one more.
func TestHoldersLackDifferentRecords(t *testing.T) {
	f := func(compacted bool, unknown error, want Verdict) {
		t.Helper()
		r := replicas(nil)
		r.Others = []kafka.BrokerID{2, 3}
		r.WasCompacted = func(kafka.BrokerID) (bool, error) { return compacted, unknown }
		r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
			for offset == 11 || offset == 10+kafka.Offset(from) {
				offset++
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		}
		for _, missing := range []bool{false, true} {
			if missing && want == Lost {
				want = GiveUp
			}
			if p := r.Plan(Range{Span: Span{10, 15}, Missing: missing}); p.Verdict != want {
				t.Errorf("compacted %v (%v), missing %v: got verdict %d (%v), want %d", compacted, unknown, missing, p.Verdict, p.Why, want)
			}
		}
	}
	f(true, nil, Copy)
	f(false, errors.New("timeout"), Wait)
	f(false, nil, Lost)
}

func TestMutants(t *testing.T) {
	mutant.Test(t, []mutant.Mutant{
		{Name: "PassOverDamage", Rule: "a damaged batch is no gap", Edits: []mutant.Edit{{"partition/repair/cursor.go", "a.Next\n\tif c.Next < end {", "a.Next\n\tif false {"}}},
		{Name: "PassOverBegun", Rule: "a batch that was cut off is no gap", Edits: []mutant.Edit{{"partition/repair/cursor.go", `c.begun > 0 &&`, `false &&`}}},
		{Name: "TakeMovedBatch", Rule: "a batch must not contradict the next one", Edits: []mutant.Edit{{"partition/repair/answer.go", `!confirmed && next >= 0 &&`, `false && !confirmed &&`}}},
		{Name: "TakeUncommitted", Rule: "only committed batches are taken", Edits: []mutant.Edit{{"partition/repair/answer.go", `b.Last >= a.HighWatermark {`, `false {`}}},
		{Name: "LosePartialBatch", Rule: "a partly compacted batch isn't lost", Edits: []mutant.Edit{{"partition/repair/gather.go", `if partial != nil {`, `if false {`}}},
		{Name: "LoseBatchAfterGap", Rule: "a loss ends at the next batch of any replica", Edits: []mutant.Edit{{"partition/repair/search.go", `batches[0].Last < s.End {`, `batches[0].Last <= try {`}}},
		{Name: "GuessDamageEnd", Rule: "a search goes on where the damage ends", Edits: []mutant.Edit{{"partition/repair/search.go", `case a.Resume > try:`, `case false:`}}},
		{Name: "ProbeOnlyEnds", Rule: "the middle of a compacted range is searched", Edits: []mutant.Edit{{"partition/repair/search.go", `return first < s.End, err`, `return first < 0, err`}}},
	}, func(name string, seed uint64) error {
		if _, ok := heldBetween[name]; ok {
			return keepsBetween(name)
		}
		if _, ok := heldOffsets[name]; ok {
			return keepsHeld(name)
		}
		return refuses(name, seed)
	})
}

// TestLostSpans tests which offsets count as lost if the only other replica is damaged too.
func TestLostSpans(t *testing.T) {
	f := func(damaged func(kafka.Offset) bool, want string) {
		t.Helper()
		p := replicas(func(offset kafka.Offset) Answer {
			if damaged(offset) {
				return Answer{Err: kerr.CorruptMessage}
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		}).Plan(Range{Span: Span{10, 900}})
		if got := fmt.Sprint(p.Lost); p.Verdict != Lost || got != want {
			t.Errorf("got verdict %d with %s, want %s", p.Verdict, got, want)
		}
	}
	f(func(o kafka.Offset) bool { return o == 10 || o == 12 }, "[{10 11} {12 13}]")
	f(func(o kafka.Offset) bool { return o >= 20 && o < 777 }, "[{20 777}]")
	f(func(kafka.Offset) bool { return true }, "[{10 900}]")
}

// TestLostCompacted tests that a compacted range is lost only if no replica has a part of it.
func TestLostCompacted(t *testing.T) {
	f := func(name string, damaged func(kafka.BrokerID, kafka.Offset) bool, want Verdict) {
		t.Helper()
		r := replicas(nil)
		r.Others, r.Compacted, r.Cleaned = []kafka.BrokerID{2, 3}, true, 900
		r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
			if damaged(from, offset) {
				return Answer{Err: kerr.CorruptMessage}
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		}
		if p := r.Plan(Range{Span: Span{10, 900}}); p.Verdict != want {
			t.Errorf("%s: got verdict %d (%v), want %d", name, p.Verdict, p.Why, want)
		}
	}
	f("all of it", func(kafka.BrokerID, kafka.Offset) bool { return true }, Lost)
	f("other places", func(id kafka.BrokerID, o kafka.Offset) bool { return o == 10*kafka.Offset(id) }, Wait)
	f("its beginning", func(_ kafka.BrokerID, o kafka.Offset) bool { return o <= 500 }, Wait)
	f("its end", func(_ kafka.BrokerID, o kafka.Offset) bool { return o >= 500 }, Wait)
}

// TestWrongHistory lets the other replica's batch contradict this log's leader epochs. It must not
// be taken, but it isn't lost either, and that replica should lead.
func TestWrongHistory(t *testing.T) {
	theirs := batches(10)
	theirs[0].Epoch = 1
	r := replicas(func(kafka.Offset) Answer { return Answer{Batches: theirs, HighWatermark: 1000, Next: -1} })
	d := Range{Span: Span{10, 11}, Size: 5, Bytes: func(_ int64, n int) []byte { return make([]byte, n) }}
	if p := r.Plan(d); p.Verdict != Copy || len(p.Holders) != 1 {
		t.Errorf("got verdict %d (%v) with the holders %v", p.Verdict, p.Why, p.Holders)
	}
}

// TestSameSizeBelowCleanedOffset has a range from which compaction has removed a record, while the
// other batch has grown by as much. The complete range would bring that record back.
func TestSameSizeBelowCleanedOffset(t *testing.T) {
	r := replicas(func(offset kafka.Offset) Answer {
		theirs := batches(offset)
		theirs[0].Body = 4
		return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
	})
	d := Range{Span: Span{10, 12}, Size: 10, Bytes: func(_ int64, n int) []byte { return bytes.Repeat([]byte{7}, n) }}
	for cleaned, want := range map[kafka.Offset]Verdict{-1: Patch, 10: Patch, 11: Copy, 12: Copy} {
		r.Compacted, r.Cleaned = true, cleaned
		if r.Plan(d).Verdict != want {
			t.Errorf("cleaned up to %d: got verdict %d, want %d", cleaned, r.Plan(d).Verdict, want)
		}
	}
}

// TestFailedFetchIsNoLoss lets each fetch of a plan fail in turn, once or from then on. A plan that
// isn't Lost with all answers must not become Lost.
func TestFailedFetchIsNoLoss(t *testing.T) {
	f := func(name string, change func(*Batch)) {
		t.Helper()
		for _, compacted := range []bool{false, true} {
			for failing := range 40 {
				calls := 0
				r := replicas(func(offset kafka.Offset) Answer {
					calls++
					if calls == failing/2 || failing%2 == 1 && calls > failing/2 {
						return Answer{Err: errors.New("timeout")}
					}
					theirs := batches(offset)
					change(&theirs[0])
					return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
				})
				r.Compacted = compacted
				if r.Plan(Range{Span: Span{10, 12}, Size: 10, Bytes: func(int64, int) []byte { return nil }}).Verdict == Lost {
					t.Errorf("%s, compacted %v: lost if fetch %d of %d fails", name, compacted, failing/2, calls)
				}
			}
		}
	}
	f("whole", func(*Batch) {})
	f("in another epoch", func(b *Batch) { b.Epoch = 1 })
	f("thinned", func(b *Batch) { b.Full = false })
}

// This log has gaps, and no replica says that it was compacted. Broker 2 lacks the offsets 11 and
// 12, and broker 3 only 12.
func TestSmallerHolderBesideGaps(t *testing.T) {
	type situation struct {
		size                   int64 // of the range
		down, lagging, partial bool
	}
	f := func(c situation, want Verdict) {
		t.Helper()
		r := replicas(nil)
		r.Others, r.Leader, r.Lagging = []kafka.BrokerID{2, 3}, 2, c.lagging
		r.HasGaps = func(kafka.Offset) (bool, error) { return true, nil }
		if c.down {
			r.ISR = []kafka.BrokerID{2}
		}
		r.WasCompacted = func(kafka.BrokerID) (bool, error) { return false, nil }
		r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
			if from == 3 && c.down {
				return Answer{Err: errors.New("timeout")}
			}
			if offset == 12 || from == 2 && offset == 11 {
				offset = 13
			}
			theirs := batches(offset)
			theirs[0].Full = !c.partial || offset != 13
			return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
		}
		if p := r.Plan(Range{Span: Span{10, 14}, Size: c.size, Bytes: func(int64, int) []byte { return nil }}); p.Verdict != want || (want == Copy && !c.down && p.Source != 3) {
			t.Errorf("%+v: got verdict %d (%v), want %d", c, p.Verdict, p.Why, want)
		}
	}
	f(situation{size: 15}, Copy)
	f(situation{size: 15, down: true}, Wait)
	f(situation{size: 10, down: true}, Copy)
	f(situation{size: 15, down: true, partial: true}, Copy)
	f(situation{size: 15, lagging: true}, Copy)
}

func TestSourceThatDoubtsItsOffsets(t *testing.T) {
	f := func(other comparison, want kafka.BrokerID) {
		t.Helper()
		q := inquiry{Replicas: replicas(nil)}
		q.DoubtsOffsets = func(id kafka.BrokerID) bool { return id == 2 }
		q.Memory.sources = map[kafka.BrokerID]comparison{3: other}
		sources := []kafka.BrokerID{2, 3}
		q.sortSources(sources)
		if sources[0] != want {
			t.Errorf("broker 3 lacks %d records, and the sources are %v, want %d first", other.lacking, sources, want)
		}
	}
	f(comparison{}, 3)
	f(comparison{lacking: 1}, 2)
}
