package osfs

import "testing"

func TestDeviceBytes(t *testing.T) {
	f := func(stat string, want uint64) {
		t.Helper()
		if got := deviceBytes(stat); got != want {
			t.Errorf("%q: %d, want %d", stat, got, want)
		}
	}
	f("   12   1   100   7   30   2   1000   9   0   15   16   3   0   5000   1\n", 1100*512)
	f("12 1 100 7 30 2", 0)
	f("12 1 x 7 30 2 1000", 0)
	f("", 0)
}
