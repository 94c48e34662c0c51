package archive

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/backup"
)

// addPointWithoutB makes a full copy, during which the topic b is offline.
func (s *testStore) addPointWithoutB() string {
	s.w.BeginFull()
	s.setLogs("a", "b")
	s.lacks = []backup.Lack{{Kind: backup.Behind, Names: []string{"b-0"}}}
	s.write(0, 10)
	return s.commit()
}

func (s *testStore) expectKept(keep Keep, want ...string) Expiry {
	s.t.Helper()
	e, err := s.Expire(s.t.Context(), keep, false)
	s.must(err)
	all, err := s.Points(s.t.Context())
	s.must(err)
	if !slices.EqualFunc(all, want, func(l Listed, id string) bool { return l.ID == id }) {
		s.t.Fatalf("the points are %v, want %v", all, want)
	}
	return e
}

func TestLastCopyStaysUntilItIsGivenUp(t *testing.T) {
	s := newTestStore(t, nil)
	s.addPoint(1, 10)
	whole := s.addPoint(1, 10)
	for range 2 {
		newest := s.addPointWithoutB()
		e := s.expectKept(Keep{All: s.now}, whole, newest)
		if len(e.LastCopies) != 1 || e.LastCopies[0].ID != whole || e.LastCopies[0].Partitions[0].Topic != "b" {
			t.Errorf("it names %v", e.LastCopies)
		}
		s.expectWhole(whole)
	}
	newest := s.commit()
	s.expectKept(Keep{All: s.now, GiveUp: func(topic string) bool { return topic == "b" }}, newest)
}

// The partition may have come back empty, so its last copy gets the whole time of --keep.
func TestLastCopyOutlastsThePointsThatLackIt(t *testing.T) {
	s := newTestStore(t, nil)
	whole, lacking := s.addPoint(1, 10), s.addPointWithoutB()
	s.lacks = nil
	newest := s.addPoint(1, 10)
	s.expectKept(Keep{All: s.now.Add(-time.Minute)}, whole, lacking, newest)
	s.expectKept(Keep{All: s.now}, newest)
}

func TestDamagedLastCopyGetsASpare(t *testing.T) {
	s := newTestStore(t, nil)
	good, damaged := s.addPoint(1, 10), s.addPoint(1, 10)
	s.flip(s.onlyPackOf(damaged, good))
	newest := s.addPointWithoutB()
	for range 2 {
		s.expectKept(Keep{All: s.now}, good, damaged, newest)
	}
	s.must(s.o.Bucket.Delete(t.Context(), s.o.Prefix+s.path(states, damaged)))
	if _, err := s.Expire(t.Context(), Keep{All: s.now}, false); err == nil || !strings.Contains(err.Error(), "--skip-check") {
		t.Fatal(err)
	}
	s.expectKept(Keep{All: s.now, Unchecked: true}, good, newest)
}

func TestLackingPointDoesNotStandInForDamagedOne(t *testing.T) {
	s := newTestStore(t, nil)
	good, damaged := s.addPoint(1, 10), s.addPoint(1, 10)
	keep := Keep{All: s.now}
	s.flip(s.onlyPackOf(damaged, good))
	s.addPointWithoutB()
	if _, err := s.Expire(t.Context(), keep, false); !IsLoss(err) {
		t.Errorf("got %v", err)
	}
}

func TestThinningKeepsThePointThatLacksLeast(t *testing.T) {
	for _, always := range [][]string{nil, {"excluded"}} {
		s := newTestStore(t, nil)
		var ids []string
		for _, omitted := range [][]string{{"c"}, nil, nil, nil} {
			s.lacks = nil
			if names := slices.Concat(always, omitted); names != nil {
				s.lacks = []backup.Lack{{Kind: backup.Omitted, Names: names}}
			}
			ids = append(ids, s.addPoint(1, 10))
		}
		for range 2 {
			s.expectKept(Keep{All: s.now, Hourly: s.now.Add(-time.Hour)}, ids[1], ids[3])
		}
	}
}

type stoppedClock struct {
	serialRuntime
	now time.Time
}

func (c stoppedClock) Now() time.Time { return c.now }

func TestOneWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, wrong := range []time.Duration{year, -year} {
		s := newTestStore(t, nil)
		first := s.addPoint(1, 10)
		s.now = s.now.Add(wrong)
		odd := s.addPoint(1, 10)
		s.now = s.now.Add(-wrong)
		third, newest := s.addPoint(1, 10), s.addPoint(1, 10)
		s.o.Runtime = stoppedClock{now: s.now}
		s.expectKept(Keep{All: s.now.Add(-time.Hour)}, first, odd, third, newest)
		s.expectKept(Keep{All: s.now}, newest)
	}
}

func TestThinningIsRemembered(t *testing.T) {
	s := newTestStore(t, nil)
	s.addPoint(1, 10)
	f := func(hourly, daily *time.Duration, dryRun bool, want Thinning) {
		t.Helper()
		if got, err := s.ChangeThinning(t.Context(), hourly, daily, dryRun); got != want || err != nil {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
	f(new(time.Hour), nil, false, Thinning{Hourly: time.Hour})
	f(nil, new(2*time.Hour), false, Thinning{Hourly: time.Hour, Daily: 2 * time.Hour})
	f(new(time.Duration), new(time.Duration), true, Thinning{})
	f(nil, nil, false, Thinning{Hourly: time.Hour, Daily: 2 * time.Hour})
	f(new(time.Duration), nil, false, Thinning{Daily: 2 * time.Hour})
	f(nil, nil, false, Thinning{Daily: 2 * time.Hour})
	if keys := s.keys(thinnings); len(keys) != 3 {
		t.Errorf("three changes have left %v", keys)
	}
}

// Release 0.6.0 has stored marks, but no Thinning.
func TestUnknownThinningKeepsItsPoints(t *testing.T) {
	s, ids, keep := newThinnedStore(t)
	s.expectKept(keep, ids[0], ids[3], ids[6], ids[8])
	for _, daily := range []*time.Duration{nil, new(time.Duration)} {
		thinning, err := s.ChangeThinning(t.Context(), nil, daily, false)
		s.must(err)
		if daily == nil {
			s.expectKept(thinning.Keep(s.now, 0), ids[0], ids[3], ids[6], ids[8])
		} else {
			s.expectKept(thinning.Keep(s.now, 0), ids[8])
		}
	}
}
