package backups

import (
	"math"
	"strings"
	"testing"
)

func TestSpoolNeedsSpaceOnADisk(t *testing.T) {
	f := func(dir string, size int64, want string) {
		t.Setenv("TMPDIR", dir)
		if _, err := createSpool(size); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dir, err, want)
		}
	}
	dir := t.TempDir()
	f("/dev/shm", 1, "is in memory")
	f(dir+"/absent", 1, "no such file")
	f(dir, math.MaxInt64/spoolShare, dir)
}
