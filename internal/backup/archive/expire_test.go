package archive

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

func TestThinning(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	for n := range 4 * 24 * 3 { // three points an hour
		s.logs[0].Start = max(s.logs[0].End-5, 0)
		s.addPoint(1, 10)
		s.now = s.now.Add(19 * time.Minute)
		if n%24 == 23 {
			_, err := s.Expire(ctx, Keep{All: s.now.Add(-time.Hour), Hourly: s.now.Add(-6 * time.Hour), Daily: s.now.Add(-80 * time.Hour)}, false)
			s.must(err)
		}
	}
	all, err := s.Points(ctx)
	if err != nil || len(all) != 3+5+3 || all[0].Time.Format(time.DateTime) != "2027-01-02 00:01:00" {
		t.Fatalf("%v, %v", all, err)
	}
	for _, l := range all {
		s.expectWhole(l.ID)
	}
	e, err := s.Expire(ctx, Keep{All: s.now}, false)
	if err != nil || len(e.Kept) != 1 || s.keys(marks) != nil || len(s.keys(states)) != 1 {
		t.Errorf("%+v, %v", e, err)
	}
}

// backwardRuntime runs the jobs that were started together from the last to the first.
type backwardRuntime struct {
	serialRuntime
	jobs []func()
}

func (r *backwardRuntime) Go(f func()) (wait func()) {
	r.jobs = append(r.jobs, f)
	return func() {
		jobs := r.jobs
		r.jobs = nil
		for _, job := range slices.Backward(jobs) {
			job()
		}
	}
}

// The first expiry is done just before the second lists the horizons.
func TestTwoExpiriesKeepThinnedPoint(t *testing.T) {
	s, ctx := newTestStore(t, nil), t.Context()
	daily := s.addPoint(1, 10)
	s.addPoint(1, 10)
	s.addPoint(1, 10)
	keep, bucket := Keep{All: s.now, Daily: s.now.Add(-time.Hour)}, s.o.Bucket.(*objstoretest.Faulty)
	bucket.Decide = func(op, key string) objstoretest.Fault {
		if op == "list" && strings.Contains(key, string(horizons)) {
			bucket.Decide = nil
			_, err := s.Expire(ctx, keep, false)
			s.must(err)
		}
		return objstoretest.None
	}
	o := s.o
	o.Runtime = new(backwardRuntime)
	_, err := Open(o, s.cluster).Expire(ctx, keep, false)
	s.must(err)
	s.expectWhole(daily)
}

func TestExpireReadsFewStates(t *testing.T) {
	s := newTestStore(t, nil)
	for range 200 {
		s.addPoint(1, 10)
	}
	n := s.countReadsOf(states, func() {
		_, err := s.Expire(t.Context(), Keep{All: s.now.Add(-100 * time.Minute)}, false)
		s.must(err)
	})
	if n > 4 {
		t.Errorf("it has read %d states", n)
	}
}
