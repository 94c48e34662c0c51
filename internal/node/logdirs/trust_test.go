package logdirs

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs"
)

// A clean start would take the end from the name of the last snapshot, and claim the lost batch.
func TestShortLogIsRecovered(t *testing.T) {
	r := newRunning(t, "")
	firstBatch := r.log.Size()
	r.append()
	must.Succeed(t, r.dirs[0].Close(7))
	segment, err := r.fs.Open(r.log.Path()+"/"+logfile.SegmentName(0, logfile.LogSuffix), vfs.ReadWrite)
	must.Succeed(t, err)
	must.Succeed(t, segment.Truncate(firstBatch))
	must.Succeed(t, segment.Close())

	s, p := openDirs(t, r.fs, "a"), logfile.PartitionDir{Name: "t-0", Partition: r.log.Partition()}
	short, damaged := s.Dirs[0].EndsEarly(p)
	if !short {
		t.Fatal("the log doesn't count as short")
	}
	s.Short = map[kafka.TopicPartition]bool{p.Partition: damaged}
	delta := metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 2, 3))
	image, _ := delta.Apply()
	s.RecoverShortLogs(image, 1, func(string, ...any) {})
	l, _, err := s.Dirs[0].Open(p, storage.DefaultConfig(), time.Time{})
	must.Succeed(t, err)
	if l.EndOffset() != 1 || !l.Incomplete() {
		t.Errorf("the log ends at %d, want 1; incomplete: %t", l.EndOffset(), l.Incomplete())
	}
}
