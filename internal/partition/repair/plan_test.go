package repair

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/border"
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

func span(first, end kafka.Offset) Span { return Span{First: first, End: end} }

// replicas returns a log without gaps, whose other replicas have none either.
func replicas(answer func(offset kafka.Offset) Answer) *Replicas {
	r := &Replicas{
		Others: []kafka.BrokerID{2}, ISR: []kafka.BrokerID{2, 3}, HighWatermark: 1000, End: NoEnd,
		EpochAt:    func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 0, true },
		EpochAfter: func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 0, false },
		Fetch:      func(_ kafka.BrokerID, offset kafka.Offset) Answer { return answer(offset) },
		StartOf:    func(kafka.BrokerID) (kafka.Offset, error) { return 0, nil },
		BorderOf:   borderAt(0),
		NextAborts: func(kafka.BrokerID, Span) ([]ListedAbort, error) { return nil, nil },
	}
	r.CheckBorder = func(Span) (border.Border, error) { return r.Border, nil }
	return r
}

func borderAt(offset kafka.Offset) func(kafka.BrokerID) (border.Border, bool, error) {
	return func(kafka.BrokerID) (border.Border, bool, error) { return border.Border{Offset: offset}, true, nil }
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
	}).copyFrom(2, span(0, 3), func(Batch) error { return nil })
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
		if p := r.Plan(Range{Span: span(10, 12)}); p.Verdict != want {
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
	for _, at := range []struct{ own, theirs kafka.Offset }{{0, 0}, {0, 900}, {900, 900}} {
		r.Border, r.BorderOf = border.Border{Offset: at.own}, borderAt(at.theirs)
		for _, s := range r.Plan(Range{Span: span(10, 900), Kind: Missing}).Lost {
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
	r.BorderOf = borderAt(14)
	r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
		if from == 2 && offset > 10 && offset < 14 {
			offset = 14
		}
		theirs := batches(offset)
		theirs[0].Full = offset != 10
		return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
	}
	if p := r.Plan(Range{Span: span(10, 14), Kind: Missing}); p.Verdict != TakeCompacted || p.Lost != nil {
		t.Errorf("got verdict %d (%v), and %v is lost", p.Verdict, p.Why, p.Lost)
	}
}

// TestWhyOthersLackAnOffset damages a log without gaps. Both others lack offset 11, and only their
// borders say why.
func TestWhyOthersLackAnOffset(t *testing.T) {
	f := func(theirs border.Border, unknown error, kind Kind, want Verdict) {
		t.Helper()
		r := replicas(func(offset kafka.Offset) Answer {
			if offset == 11 {
				offset++
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		})
		r.Others = []kafka.BrokerID{2, 3}
		r.BorderOf = func(kafka.BrokerID) (border.Border, bool, error) { return theirs, true, unknown }
		if p := r.Plan(Range{Span: span(10, 15), Kind: kind}); p.Verdict != want {
			t.Errorf("%+v (%v), kind %d: got verdict %d (%v), want %d", theirs, unknown, kind, p.Verdict, p.Why, want)
		}
	}
	givenUp := []Span{span(11, 12)}
	for _, kind := range []Kind{Corrupt, Torn, Missing} {
		f(border.Border{Offset: 12}, nil, kind, TakeCompacted)
		f(border.Border{Unchecked: span(0, 12)}, nil, kind, TakeCompacted)
		f(border.Border{}, errors.New("timeout"), kind, Wait)
	}
	f(border.Border{Offset: 11, GivenUp: givenUp}, nil, Corrupt, Lost)
	f(border.Border{Offset: 20, GivenUp: givenUp}, nil, Corrupt, Lost)
	f(border.Border{GivenUp: givenUp}, nil, Missing, GiveUp)
	f(border.Border{GivenUp: givenUp}, nil, Torn, GiveUp)
	f(border.Border{GivenUp: givenUp}, nil, Differing, Keep)
}

// TestOwnGapsAreNoLoss has a range with offsets that this log had given up before its damage.
func TestOwnGapsAreNoLoss(t *testing.T) {
	r := replicas(func(offset kafka.Offset) Answer {
		if offset == 11 {
			offset++
		}
		return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
	})
	r.Border.GivenUp = []Span{span(11, 12)}
	for kind, want := range map[Kind]Verdict{Corrupt: Patch, Differing: Patch, Replaced: Keep} {
		if p := r.Plan(Range{Span: span(10, 15), Kind: kind}); p.Verdict != want {
			t.Errorf("kind %d: got verdict %d (%v), want %d", kind, p.Verdict, p.Why, want)
		}
	}
}

func TestMutants(t *testing.T) {
	mutant.Test(t, []mutant.Mutant{
		{Name: "PassOverDamage", Rule: "a damaged batch is no gap", Edits: []mutant.Edit{{"partition/repair/cursor.go", "}\n\tif c.Next < end {", "}\n\tif false {"}}},
		{Name: "PassOverBegun", Rule: "a batch that was cut off is no gap", Edits: []mutant.Edit{{"partition/repair/cursor.go", `c.begun > 0 &&`, `false &&`}}},
		{Name: "TakeMovedBatch", Rule: "a batch must not contradict the next one", Edits: []mutant.Edit{{"partition/repair/answer.go", `!confirmed && next >= 0 &&`, `false && !confirmed &&`}}},
		{Name: "TakeUncommitted", Rule: "only committed batches are taken", Edits: []mutant.Edit{{"partition/repair/answer.go", `b.Last >= a.HighWatermark {`, `false {`}}},
		{Name: "LosePartialBatch", Rule: "a partly compacted batch isn't lost", Edits: []mutant.Edit{{"partition/repair/gather.go", `return (isThinned && !theirs.IsGivenUp(offset)) || (hasGap &&`, `return (false && isThinned && hasGap &&`}}},
		{Name: "LoseBatchAfterGap", Rule: "a loss ends at the next batch of any replica", Edits: []mutant.Edit{{"partition/repair/search.go", `batches[0].Last < s.End {`, `batches[0].Last <= try {`}}},
		{Name: "GuessDamageEnd", Rule: "a search goes on where the damage ends", Edits: []mutant.Edit{{"partition/repair/search.go", `case a.Resume > try:`, `case false:`}}},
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
		}).Plan(Range{Span: span(10, 900)})
		if got := fmt.Sprint(p.Lost); p.Verdict != Lost || got != want {
			t.Errorf("got verdict %d with %s, want %s", p.Verdict, got, want)
		}
	}
	f(func(o kafka.Offset) bool { return o == 10 || o == 12 }, "[{10 11} {12 13}]")
	f(func(o kafka.Offset) bool { return o >= 20 && o < 777 }, "[{20 777}]")
	f(func(kafka.Offset) bool { return true }, "[{10 900}]")
}

// TestLostCompacted tests that a part of a compacted range is only given up on request.
func TestLostCompacted(t *testing.T) {
	f := func(name string, damaged func(kafka.BrokerID, kafka.Offset) bool, corrupt, missing Verdict) {
		t.Helper()
		r := replicas(nil)
		r.Others, r.Border.Offset = []kafka.BrokerID{2, 3}, 900
		r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) Answer {
			if damaged(from, offset) {
				return Answer{Err: kerr.CorruptMessage}
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		}
		for kind, want := range map[Kind]Verdict{Corrupt: corrupt, Missing: missing} {
			if p := r.Plan(Range{Span: span(10, 900), Kind: kind}); p.Verdict != want {
				t.Errorf("%s, kind %d: got verdict %d (%v), want %d", name, kind, p.Verdict, p.Why, want)
			}
		}
	}
	f("all of it", func(kafka.BrokerID, kafka.Offset) bool { return true }, Lost, GiveUp)
	f("other places", func(id kafka.BrokerID, o kafka.Offset) bool { return o == 10*kafka.Offset(id) }, Wait, Wait)
	f("its beginning", func(_ kafka.BrokerID, o kafka.Offset) bool { return o <= 500 }, Lost, Lost)
	f("its end", func(_ kafka.BrokerID, o kafka.Offset) bool { return o >= 500 }, Lost, Lost)
}

// TestWrongHistory lets the other replica's batch contradict this log's leader epochs. It must not
// be taken, but it isn't lost either, and that replica should lead.
func TestWrongHistory(t *testing.T) {
	theirs := batches(10)
	theirs[0].Epoch = 1
	r := replicas(func(kafka.Offset) Answer { return Answer{Batches: theirs, HighWatermark: 1000, Next: -1} })
	d := Range{Span: span(10, 11), Size: 5, Bytes: func(_ int64, n int) []byte { return make([]byte, n) }}
	if p := r.Plan(d); p.Verdict != BeginAgain || len(p.Holders) != 1 {
		t.Errorf("got verdict %d (%v) with the holders %v", p.Verdict, p.Why, p.Holders)
	}
	r.ISR = nil // it may have diverged
	if p := r.Plan(d); p.Verdict != Wait {
		t.Errorf("a replica outside the ISR causes verdict %d (%v)", p.Verdict, p.Why)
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
	d := Range{Span: span(10, 12), Size: 10, Bytes: func(_ int64, n int) []byte { return bytes.Repeat([]byte{7}, n) }}
	for cleaned, want := range map[kafka.Offset]Verdict{0: Patch, 10: Patch, 11: TakeCompacted, 12: TakeCompacted} {
		r.Border = border.Border{Offset: cleaned, Unchecked: span(0, 1000)}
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
					if calls == failing/2 || (failing%2 == 1 && calls > failing/2) {
						return Answer{Err: errors.New("timeout")}
					}
					theirs := batches(offset)
					change(&theirs[0])
					return Answer{Batches: theirs, HighWatermark: 1000, Next: -1}
				})
				if compacted {
					r.Border.Offset = 12
				}
				if r.Plan(Range{Span: span(10, 12), Size: 10, Bytes: func(int64, int) []byte { return nil }}).Verdict == Lost {
					t.Errorf("%s, compacted %v: lost if fetch %d of %d fails", name, compacted, failing/2, calls)
				}
			}
		}
	}
	f("whole", func(*Batch) {})
	f("in another epoch", func(b *Batch) { b.Epoch = 1 })
	f("thinned", func(b *Batch) { b.Full = false })
}

// Both logs have compacted the range 10 to 13, and broker 2 leads.
func TestDonors(t *testing.T) {
	const wait = kafka.NoBroker
	f := func(name string, change func(*Replicas), want kafka.BrokerID) {
		t.Helper()
		r := replicas(func(offset kafka.Offset) Answer {
			if offset == 11 {
				offset++
			}
			return Answer{Batches: batches(offset), HighWatermark: 1000, Next: -1}
		})
		r.Others, r.Leader, r.BorderOf = []kafka.BrokerID{2, 3}, 2, borderAt(20)
		r.Border = border.Border{Offset: 20, GivenUp: []Span{span(30, 31)}}
		change(r)
		p := r.Plan(Range{Span: span(10, 14)})
		if (want == wait && p.Verdict != Wait) || (want != wait && (p.Verdict != TakeCompacted || p.Donor != want || p.Cut != 31)) {
			t.Errorf("%s: got verdict %d (%v) with donor %d and cut %d", name, p.Verdict, p.Why, p.Donor, p.Cut)
		}
	}
	fails := func(r *Replicas, id kafka.BrokerID, from kafka.Offset, err error) {
		fetch := r.Fetch
		r.Fetch = func(asked kafka.BrokerID, offset kafka.Offset) Answer {
			if asked == id && offset >= from {
				return Answer{Err: err}
			}
			return fetch(asked, offset)
		}
	}
	timeout := errors.New("timeout")
	isKafka := func(kafka.BrokerID) (border.Border, bool, error) { return border.Border{Offset: NoEnd}, false, nil }
	f("the leader comes first", func(*Replicas) {}, 2)
	f("it is not in sync", func(r *Replicas) { r.ISR = []kafka.BrokerID{3} }, 3)
	f("it is silent", func(r *Replicas) { fails(r, 2, 0, timeout) }, 3)
	f("it is silent, and this log lags", func(r *Replicas) { fails(r, 2, 0, timeout); r.Lagging = true }, wait)
	f("it is silent, and the other runs Kafka", func(r *Replicas) { fails(r, 2, 0, timeout); r.BorderOf = isKafka }, wait)
	f("both run Kafka", func(r *Replicas) { r.BorderOf = isKafka }, 2)
	f("it is damaged elsewhere", func(r *Replicas) { fails(r, 2, 17, kerr.CorruptMessage); r.Refused = Refusals{2: 17} }, 3)
	f("that has been repaired", func(r *Replicas) { r.Refused = Refusals{2: 17} }, 2)
}
