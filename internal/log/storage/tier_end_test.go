package storage

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A start after a failure at any call finds either the old log or the longer one, and no damage.
func TestPrependFailsAnywhere(t *testing.T) {
	now := time.UnixMilli(1)
	for calls, done := 0, false; !done; calls++ {
		c, disk := DefaultConfig(), memfs.New()
		c.SegmentBytes, c.Tier = 1000, TierConfig{Mode: TierOn, LocalTime: -1}
		d, l := faultLog(t, disk, c)
		write(t, l, 12, 200)
		l.SetHighWatermark(l.EndOffset())
		segments := l.view.Load().segments
		from, first, end := segments[1].Base, segments[2].Base, l.EndOffset()
		batches, err := disk.ReadFile(segments[1].File.Path(), 1<<20)
		must(t, err)
		must(t, l.Flush(end))
		_, err = l.Tier().DeleteUploaded(first, l.Revision(), now)
		must(t, err)
		c.Tier = TierConfig{Mode: TierDeleted}
		l.SetConfig(c)

		left := calls
		disk.SetFault(func(memfs.Op) error {
			left--
			if left < 0 {
				return errors.New("the disk is gone")
			}
			return nil
		})
		done = prepend(l, from, batches) == nil
		_ = d.Abandon()
		disk.SetFault(nil)

		l, _, err = newDir(t, disk).Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, now)
		must(t, err)
		local := l.LocalStartOffset()
		if l.LogStartOffset() != 0 || l.EndOffset() != end || l.Damage() != nil || (local != from && (done || local != first)) {
			t.Fatalf("after %d calls, the log has %d to %d, locally from %d, and the damage %v", calls, l.LogStartOffset(), l.EndOffset(), local, l.Damage())
		}
		if lacks, err := l.Tier().LacksProducers(); lacks || err != nil {
			t.Fatalf("after %d calls, the first snapshot is lost: %v", calls, err)
		}
	}
}

func prepend(l *Log, from int64, batches []byte) error {
	p, err := l.Tier().BeginPrepend(from, nil, int64(len(batches)), l.Revision())
	if err != nil {
		return err
	}
	defer p.Close()
	for b, rest, _ := record.Next(batches); b != nil; b, rest, _ = record.Next(rest) {
		if err := p.Add(b); err != nil {
			return err
		}
	}
	return p.Commit(1)
}
