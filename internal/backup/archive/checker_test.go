package archive

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
)

func TestIndexAndListAreWrittenAgain(t *testing.T) {
	s, ctx := newTestStore(t, testKey), t.Context()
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

// refusingBucket fails each read of the keys that have a text.
type refusingBucket struct {
	objstore.Bucket
	text string
	err  error
}

func (b refusingBucket) Read(ctx context.Context, key string, position int64, into []byte) error {
	if strings.Contains(key, b.text) {
		return b.err
	}
	return b.Bucket.Read(ctx, key, position, into)
}

func TestRefusedPackIsABadObject(t *testing.T) {
	// want is the number of probes that it takes, or 0 if none may raise a suspicion.
	f := func(refused string, refusal error, want int) {
		t.Helper()
		s, ctx := newTestStore(t, nil), t.Context()
		p, err := s.Point(ctx, s.addPoint(1, 10))
		s.must(err)
		_, err = s.checker.Survey(ctx, p)
		s.must(err)
		s.o.Bucket = refusingBucket{s.o.Bucket, refused, refusal}
		got := 0
		for n := 1; n < 5 && got == 0; n++ {
			s.must(s.checker.Probe(ctx, s.w))
			if s.checker.TakeSuspicion() {
				got = n
			}
		}
		found, err := s.checker.Survey(ctx, p)
		if err != nil || got != want || (len(found.Lost) > 0) != (want > 0) {
			t.Errorf("%v: after %d probes it has found %+v, %v", refusal, got, found, err)
		}
	}
	f("packs/", errors.Join(objstore.ErrRefused, objstore.ErrArchived), 1)
	f("packs/", objstore.ErrRefused, 3)
	f("packs/", errors.New("timeout"), 0)
	f("/", objstore.ErrRefused, 0)
}
