package console

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Each case opens a second page while the first one reads.
func TestPagesShareAReading(t *testing.T) {
	f := func(name, session string, wantShared bool, meanwhile func(w *wholeReadings, closeFirst func())) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, done, first, own := newWholeReadings(), make(chan struct{}), new(overview), new(overview)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() { _, _ = w.share(ctx, "a", func() (*overview, error) { <-done; return first, nil }) }()
				synctest.Wait()
				meanwhile(w, cancel)
				got := make(chan *overview, 1)
				go func() {
					o, _ := w.share(t.Context(), session, func() (*overview, error) { return own, nil })
					got <- o
				}()
				synctest.Wait()
				close(done)
				if o := <-got; o == nil || (o == first) != wantShared {
					t.Errorf("got an overview: %v, shared: %v", o != nil, o == first)
				}
			})
		})
	}
	nothing := func(*wholeReadings, func()) {}
	f("same session", "a", true, nothing)
	f("other session", "b", false, nothing)
	f("after a change", "a", false, func(w *wholeReadings, _ func()) { w.forget("a") })
	f("first page closed", "a", false, func(_ *wholeReadings, closeFirst func()) { closeFirst() })
}

func TestLargeClustersAreReadInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWholeReadings()
		enter := func(partitions int) (func(), error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return w.enter(ctx, partitions)
		}
		leave, err := enter(2_000_000)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := enter(2_000_000); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second large reading: %v", err)
		}
		leave()
		for range maxStreams {
			if _, err := enter(1000); err != nil {
				t.Fatalf("a small reading: %v", err)
			}
		}
	})
}

func TestPagesFallInStep(t *testing.T) {
	first := time.Unix(1000, 0)
	second := first.Add(1700 * time.Millisecond)
	if a, b := first.Add(inStep(first, 2*time.Second)), second.Add(inStep(second, 2*time.Second)); !a.Equal(b) || !a.After(second) {
		t.Errorf("the pages read next at %v and %v", a, b)
	}
}
