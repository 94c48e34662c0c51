package osfs

import "testing"

func TestDeviceBytes(t *testing.T) {
	f := func(stat string, wantRead, wantWritten uint64) {
		t.Helper()
		if read, written := deviceBytes(stat); read != wantRead || written != wantWritten {
			t.Errorf("%q: %d and %d, want %d and %d", stat, read, written, wantRead, wantWritten)
		}
	}
	f("   12   1   100   7   30   2   1000   9   0   15   16   3   0   5000   1\n", 100*512, 1000*512)
	f("12 1 100 7 30 2", 0, 0)
	f("12 1 x 7 30 2 1000", 0, 0)
	f("", 0, 0)
}
