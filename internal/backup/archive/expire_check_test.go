package archive

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// packsOf returns the keys of the packs that a point needs.
func (s *testStore) packsOf(id string) (keys []string) {
	c, err := s.contents(id, nil)
	s.must(err)
	s.must(c.steps(s.t.Context(), func(next step) error {
		if next.portions != nil {
			keys = append(keys, s.o.Prefix+s.path(packs, next.Name))
		}
		return nil
	}))
	return keys
}

// onlyPackOf returns a pack that one point needs, and another doesn't.
func (s *testStore) onlyPackOf(id, other string) string {
	others := s.packsOf(other)
	return slices.DeleteFunc(s.packsOf(id), func(key string) bool { return slices.Contains(others, key) })[0]
}

// Only the old points have the originals of a merged pack.
func TestExpireReadsMergedPack(t *testing.T) {
	s := newTestStore(t, nil)
	var ids []string
	for range fanOut + 1 {
		ids = append(ids, s.addPoint(1, 10))
	}
	s.addPoint(1, 10)
	s.flip(s.onlyPackOf(ids[fanOut], ids[fanOut-1]))
	if _, err := s.Expire(t.Context(), Keep{All: s.now.Add(-time.Minute)}, false); !IsLoss(err) {
		t.Errorf("got %v", err)
	}
	s.expectWhole(ids[fanOut-1])
}

// A long full copy has begun before the points that go, so its packs have an older base than they.
func TestExpireReadsPacksOfLongFullCopy(t *testing.T) {
	service, full := newTestStore(t, nil), newTestStore(t, nil)
	service.addPoint(1, 10)
	full.Store, full.now = service.Store, service.now.Add(time.Hour)
	full.w = service.NewWriter(t.Context(), "02")
	full.resume()
	full.w.BeginFull()
	good := service.addPoint(1, 10)
	damaged := full.addPoint(1, 10)
	service.must(service.o.Bucket.Delete(t.Context(), service.keys(points)[0]))
	service.flip(service.onlyPackOf(damaged, good))
	if _, err := service.Expire(t.Context(), Keep{All: full.now}, false); !IsLoss(err) {
		t.Errorf("got %v", err)
	}
	service.expectWhole(good)
}

// newThinnedStore has three points on each of three days. Each point has only its own records.
func newThinnedStore(t *testing.T) (s *testStore, ids []string, keep Keep) {
	s = newTestStore(t, nil)
	s.w.IndexSlices = 0 // no layer is merged
	keep.Daily = s.now
	for n := range 9 {
		s.logs[0].Start, s.logs[1].Start = s.logs[0].End, s.logs[1].End
		ids = append(ids, s.addPoint(1, 10))
		if n%3 == 2 {
			s.now = s.now.Add(24 * time.Hour)
		}
	}
	keep.All = s.now
	return s, ids, keep
}

func TestThinningKeepsAnIntactPointOfEachDay(t *testing.T) {
	s, ids, keep := newThinnedStore(t)
	s.flip(s.packsOf(ids[3])[0])
	for range 2 {
		e, err := s.Expire(t.Context(), keep, false)
		if err != nil || len(e.Kept) != 5 || len(e.Damaged) != 1 || !strings.Contains(e.Damaged[0].Error(), ids[3]) {
			t.Fatalf("%+v, %v", e, err)
		}
		s.expectWhole(ids[5])
	}
}

func TestKeptPointOutlastsTheLossOfAnObject(t *testing.T) {
	for _, lost := range []kind{points, marks, states} {
		s, ids, keep := newThinnedStore(t)
		ctx, key := t.Context(), s.o.Prefix+s.path(lost, ids[3])
		_, err := s.Expire(ctx, keep, false)
		s.must(err)
		content, err := s.o.Bucket.ReadAll(ctx, key, maxJSON)
		s.must(err)
		s.must(s.o.Bucket.Delete(ctx, key))
		if _, err := s.Expire(ctx, keep, false); IsLoss(err) != (lost == states) {
			t.Errorf("without %s: %v", key, err)
		}
		s.must(s.put(ctx, lost, ids[3], content))
		s.expectWhole(ids[3])
	}
}

func TestPointWithoutStateIsGivenUpOnRequest(t *testing.T) {
	s, ids, keep := newThinnedStore(t)
	ctx := t.Context()
	_, err := s.Expire(ctx, keep, false)
	s.must(err)
	s.must(s.o.Bucket.Delete(ctx, s.o.Prefix+s.path(states, ids[3])))
	if _, err := s.Expire(ctx, keep, false); err == nil || !strings.Contains(err.Error(), "--skip-check") {
		t.Fatal(err)
	}
	keep.Unchecked = true
	if e, err := s.Expire(ctx, keep, false); err != nil || len(e.Points) != 1 || e.Points[0].ID != ids[3] {
		t.Fatalf("%+v, %v", e, err)
	}
	keep.Unchecked = false
	if e, err := s.Expire(ctx, keep, false); err != nil || len(e.Kept) != 3 {
		t.Errorf("%+v, %v", e, err)
	}
}

// The oldest daily point goes, and so do the points of yesterday.
func TestDailyExpiryReadsOneDay(t *testing.T) {
	const days, perDay = 30, 3
	s := newTestStore(t, nil)
	s.w.IndexSlices = 0
	for day := range days {
		for range perDay {
			s.addPoint(1, 10)
		}
		keep := Keep{All: s.now.Add(-25 * time.Hour), Daily: s.now.Add(-20 * 24 * time.Hour)}
		n := s.countReadsOf(packs, func() {
			_, err := s.Expire(t.Context(), keep, false)
			s.must(err)
		})
		if n > 2*perDay {
			t.Errorf("day %d: it has read %d packs", day, n)
		}
		s.now = s.now.Add(24*time.Hour - perDay*time.Minute)
	}
}

// The state is lost before its day is thinned out, and the operator follows the advice.
func TestDayOutlastsThePointThatIsGivenUp(t *testing.T) {
	s, ids, keep := newThinnedStore(t)
	ctx := t.Context()
	s.must(s.o.Bucket.Delete(ctx, s.o.Prefix+s.path(states, ids[3])))
	if _, err := s.Expire(ctx, keep, false); err == nil || !strings.Contains(err.Error(), "--skip-check") {
		t.Fatal(err)
	}
	for _, keep.Unchecked = range []bool{true, false} {
		if e, err := s.Expire(ctx, keep, false); err != nil || len(e.Kept) != 4 || e.Kept[1].ID != ids[5] {
			t.Fatalf("%+v, %v", e, err)
		}
		s.expectWhole(ids[5])
	}
}

// Such a point stays, because a restore may still get most of its records.
func TestPointWithoutLayerIsNotSaidToBeGivenUp(t *testing.T) {
	s, ids, keep := newThinnedStore(t)
	ctx := t.Context()
	_, err := s.Expire(ctx, keep, false)
	s.must(err)
	state, err := s.State(ctx, ids[0])
	s.must(err)
	for _, k := range []kind{indexes, lists} {
		s.must(s.o.Bucket.Delete(ctx, s.o.Prefix+s.path(k, state.Layers[0].Name)))
	}
	for range 2 {
		if _, err := s.Expire(ctx, keep, false); !IsLoss(err) || !strings.Contains(err.Error(), "--skip-check for as long as") {
			t.Error(err)
		}
		if e, err := s.Expire(ctx, Keep{All: keep.All, Daily: keep.Daily, Unchecked: true}, false); err != nil || e.Points != nil {
			t.Fatalf("%+v, %v", e, err)
		}
	}
}
