package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

func TestOnlyAStalledDirectoryRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemoryShares([]string{"a", "b"}, 200, time.Sleep)
		f := func(dir string, want bool, wantWait time.Duration) {
			t.Helper()
			began := time.Now()
			if got := m.Take(dir, 60); got != want || time.Since(began) != wantWait {
				t.Errorf("%v after %v, want %v after %v", got, time.Since(began), want, wantWait)
			}
		}
		f("a", true, 0)
		f("a", true, 0)
		f("a", false, dirhealth.RefuseLargeWritesAfter)
		f("a", false, 0)
		f("b", true, 0)
		m.Free("a", 60)
		f("a", true, 0)
		for i := range 3 { // slow, but not stalled
			time.AfterFunc(time.Duration(i+1)*400*time.Millisecond-1, func() { m.Free("a", 10) })
		}
		f("a", true, 1200*time.Millisecond)
	})
}
