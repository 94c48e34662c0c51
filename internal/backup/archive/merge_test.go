package archive

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

// Logs get batches of any size, lose their starts, and fork, while points expire.
func TestMergeKeepsEachPoint(t *testing.T) {
	for seed := range uint64(4) {
		s, random := newTestStore(t, nil), rand.New(rand.NewPCG(seed, 0))
		s.w.PackBytes, s.w.IndexSlices = 4000<<seed, 10<<seed
		s.setLogs("a", "b", "c", "d")
		for n := range 150 {
			for range random.IntN(12) {
				s.write(random.IntN(4), 1<<random.IntN(12))
			}
			if random.IntN(10) == 0 {
				log := &s.logs[random.IntN(3)]
				log.Start += random.Int64N(log.End - log.Start + 1)
			}
			if log, c := &s.logs[3], s.chains[3]; random.IntN(20) == 0 && log.End > 3 && c.Copy != 0 {
				s.commit()
				log.End--
				s.batches["d"] = s.batches["d"][:log.End]
				s.chains[3] = &Chain{Earlier: append(slices.Clip(c.Earlier), backup.Stretch{Copy: c.Copy, End: log.End})}
			}
			id := s.commit()
			if n%10 == 0 {
				_, err := s.Expire(t.Context(), Keep{All: s.now.Add(-time.Duration(random.IntN(9)) * time.Minute)}, false)
				s.must(err)
			}
			s.expectWhole(id)
			if n%5 == 0 {
				bucket := s.o.Bucket
				s.o.Bucket = withoutIndexes{bucket}
				s.expectWhole(id)
				s.o.Bucket = bucket
			}
		}
	}
}

// countReads counts the reads during a call.
func (s *testStore) countReads(f func()) int { return s.countReadsOf("", f) }

func (s *testStore) countReadsOf(k kind, f func()) (n int) {
	bucket := s.o.Bucket.(*objstoretest.Faulty)
	bucket.Decide = func(op, key string) objstoretest.Fault {
		if op == "read" && strings.HasPrefix(key, s.o.Prefix+string(k)) {
			n++
		}
		return objstoretest.None
	}
	f()
	bucket.Decide = nil
	return n
}

// The quiet log shares each new pack with a busy one.
func TestQuietLogNeedsFewRequests(t *testing.T) {
	s := newTestStore(t, nil)
	var id string
	for range 300 {
		s.write(0, 1)
		s.write(1, s.w.PackBytes/4)
		id = s.commit()
	}
	n := s.countReads(func() {
		c, err := s.contents(id, func(l *backup.Log) bool { return l.Topic == "a" })
		s.must(err)
		if got := len(s.read(c)["a"]); got != 300 {
			t.Errorf("got %d batches", got)
		}
	})
	if n > 40 {
		t.Errorf("the restore takes %d requests", n)
	}
}

// A merge finds a bad pack, and changes nothing. The survey then names the logs that need it.
func TestMergeOfDamagedPack(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	s.w.IndexSlices = 0 // no layer is small enough
	for range fanOut {
		s.addPoint(1, 10)
	}
	s.w.IndexSlices = 100
	s.flip(s.keys(packs)[2])
	state, err := s.w.Resume(slog.Default())
	s.must(err)
	if merged, err := s.w.Merge(state, s.checker); merged || !IsLoss(err) || !s.checker.TakeSuspicion() || len(s.w.layers) != fanOut {
		t.Fatalf("merged %v: %v", merged, err)
	}
	if f, err := s.checker.Survey(ctx, &state.Point); err != nil || len(f.Lost) != 2 {
		t.Errorf("%+v, %v", f, err)
	}
}
