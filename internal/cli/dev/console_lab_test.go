package dev

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

func TestTally(t *testing.T) {
	n := newTally(false, 13)
	for number := range 4 {
		n.acknowledge(number, int64(10+number), 0)
	}
	for _, value := range []string{n.prefix + "0", n.prefix + "2", n.prefix + "2", "another run's 1"} {
		n.read([]byte(value))
	}
	if c := n.counts(); c.Read != 2 || c.Doubled != 1 || c.Lost != 1 { // the last one may still come
		t.Errorf("%+v", c)
	}
}

// A replica drops the end of its log, and copies as many bytes from the new leader.
func TestLogFilesNoticeTruncation(t *testing.T) {
	files := logFiles{dir: t.TempDir()}
	var before []epochRange
	f := func(want string, epochs ...kafka.LeaderEpoch) {
		t.Helper()
		var log []byte
		for offset, epoch := range epochs {
			o := record.DefaultBatchOptions(int64(offset))
			o.LeaderEpoch = epoch
			b := record.NewBuilder(o)
			b.Append(0, nil, nil)
			log, _ = b.AppendTo(log)
		}
		if err := os.WriteFile(filepath.Join(files.dir, "00000000000000000000.log"), log, 0o600); err != nil {
			t.Fatal(err)
		}
		now := files.read()
		from, to := dropped(before, now)
		before = now
		if fmt.Sprint(now, max(to-from, 0)) != want {
			t.Errorf("got %v, dropped %d to %d; want %s", now, from, to, want)
		}
	}
	f("[{0 0 2}] 0", 0, 0)
	f("[{0 0 3}] 0", 0, 0, 0)
	f("[{0 0 1} {1 1 3}] 2", 0, 1, 1)
}
