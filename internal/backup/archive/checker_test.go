package archive

import "testing"

func TestIndexAndListAreWrittenAgain(t *testing.T) {
	s, ctx := newTestStore(t, NewestFormat, testKey), t.Context()
	s.addPoint(1, 10)
	p, err := s.Point(ctx, s.addPoint(1, 10))
	s.must(err)
	s.must(s.checker.Probe(ctx, s.w))
	if s.checker.TakeSuspicion() {
		t.Error("a suspicion without a fault")
	}
	s.must(s.o.Bucket.Delete(ctx, s.keys(indexes)[0]))
	s.must(s.checker.Probe(ctx, s.w))
	if !s.checker.TakeSuspicion() {
		t.Error("the probe has missed the oldest index")
	}
	s.flip(s.keys(lists)[1])
	_, err = s.checker.Scrub(ctx, p, func(_, _ int64) error { return nil })
	s.must(err)
	f, err := s.checker.Survey(ctx, p)
	if err != nil || len(f.Lost) != 0 || len(f.Flaws) != 2 {
		t.Fatalf("%+v, %v", f, err)
	}
	s.must(s.w.Repair(f))
	c := s.expectWhole(s.commit())
	if _, err := c.Verify(ctx, nil); err != nil || c.Flaws != nil {
		t.Errorf("%v, %v", c.Flaws, err)
	}
	s.must(s.o.Bucket.Delete(ctx, s.keys(states)[2]))
	if err := s.checker.Probe(ctx, s.w); !IsLoss(err) {
		t.Errorf("the probe has missed the last state: %v", err)
	}
}
