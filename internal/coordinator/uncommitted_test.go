package coordinator

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// TestUncommitted compares Uncommitted with a copy of the state after each operation. A value is
// the number of the operation that wrote it.
func TestUncommitted(t *testing.T) {
	for seed := range uint64(80) {
		r := rand.New(rand.NewPCG(seed, 1))
		u := Uncommitted[int, int]{Limit: int(seed % 4), Small: seed%3 > 0}
		history := []map[int]int{{}}
		committed := 0
		for op := 1; op < 1500; op++ {
			now := maps.Clone(history[op-1])
			for range r.IntN(4) {
				key := r.IntN(6)
				u.Replace(key, now[key])
				now[key] = op
			}
			u.Appended(kafka.Offset(op))
			history = append(history, now)
			if stalled := seed%5 == 0 && op < 1200; !stalled && r.IntN(3) == 0 {
				committed = min(op, committed+r.IntN(2*(op-committed)+1))
				u.Committed(kafka.Offset(committed))
			}
			if seed >= 40 && r.IntN(10) > 0 {
				continue // some changes are committed before any read
			}
			all := maps.Collect(u.All())
			for key := range 6 {
				got, changed := u.Get(key)
				if listed, ok := all[key]; ok != changed || listed != got {
					t.Fatalf("seed %d: All has %v, but Get(%d) returns %d, %v", seed, all, key, got, changed)
				}
				if !changed {
					got = now[key]
				}
				if want := history[committed][key]; got < want || (got > want && (u.Exact() || committed == 0)) {
					t.Fatalf("seed %d: key %d has the value %d, want %d", seed, key, got, want)
				}
			}
			if !u.Exact() && (u.Limit == 0 || committed == op) {
				t.Fatalf("seed %d: not exact after operation %d", seed, op)
			}
			if kept := len(u.changes) - u.first; u.Limit > 0 && kept > 6*u.Limit {
				t.Fatalf("seed %d: %d old values are kept", seed, kept)
			}
		}
	}
}

// Limit must bound the memory even if nothing reads.
func TestUncommittedWithoutReads(t *testing.T) {
	f := func(small bool, most int) {
		t.Helper()
		u := Uncommitted[int, int]{Limit: 2, Small: small}
		for op := range 20_000 {
			u.Replace(0, op)
			u.Appended(kafka.Offset(op + 1))
		}
		if kept := len(u.changes); kept > most {
			t.Errorf("%d old values are kept", kept)
		}
		if got, _ := u.Get(0); got != 0 || u.Exact() {
			t.Errorf("the committed value is %d; exact: %v", got, u.Exact())
		}
	}
	f(false, 2)
	f(true, 5000)
}

func TestUncommittedAllocatesNothing(t *testing.T) {
	var u Uncommitted[int, int]
	end := kafka.Offset(0)
	if n := testing.AllocsPerRun(1000, func() {
		for key := range 100 {
			u.Replace(key, 1)
		}
		end++
		u.Appended(end)
		u.Committed(end - 1)
	}); n > 0 {
		t.Errorf("%v allocations for each operation", n)
	}
}
