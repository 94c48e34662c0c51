package storage

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestDuplicatesAreKnownAfterACrash makes a producer retry its last five batches after the process
// was killed. The log should respond with the offsets of the existing batches, no matter where
// segments rolled in between. This is not trivial, because a producer snapshot contains only the
// last batch of each producer.
func TestDuplicatesAreKnownAfterACrash(t *testing.T) {
	checkDuplicates(t, func(fsys *memfs.FS, d *Dir, l *Log, now time.Time) (*Dir, *Log, error) {
		if err := d.Abandon(); err != nil {
			return nil, nil, err
		}
		d = newDir(t, fsys)
		l, _, err := d.Open(logfile.PartitionDir{Name: faultPartition.String(), Partition: faultPartition}, *l.Config(), now)
		return d, l, err
	})
}

// A deletion refuses the writes that wait for their replication, although the log has them.
func TestDuplicatesAreKnownAfterUndelete(t *testing.T) {
	checkDuplicates(t, func(_ *memfs.FS, d *Dir, l *Log, now time.Time) (*Dir, *Log, error) {
		if err := d.Kept().Keep(l, logfile.Kept{Intact: true}, [16]byte{1}); err != nil {
			return nil, nil, err
		}
		refused := d.Kept().Restore(d.Kept().Of(l.TopicID()), faultPartition.Topic, *l.Config(), now)
		return d, d.Log(faultPartition), refused[faultPartition.Partition]
	})
}

func checkDuplicates(t *testing.T, reopen func(*memfs.FS, *Dir, *Log, time.Time) (*Dir, *Log, error)) {
	now := time.UnixMilli(1000)
	for _, segmentBytes := range []int32{300, 700, 1500, 1 << 20} {
		fsys := memfs.New()
		config := DefaultConfig()
		config.SegmentBytes = segmentBytes
		d, l := faultLog(t, fsys, config)
		sequenced := func(l *Log, sequence int32) (Appended, error) {
			o := recordtest.Sequenced(7, sequence)
			o.ProducerEpoch = 3
			b := recordtest.Batch(t, o, 1000, strings.Repeat("v", 100))
			v := recordtest.Validate(t, b, l.Config().Validation(l.Partition(), record.Client, now))
			defer v.Release()
			return l.AppendAsLeader(v, LeaderAppend{Now: now, LeaderEpoch: 1, Origin: record.Client})
		}
		const batches = 12
		for s := range int32(batches) {
			if _, err := sequenced(l, s); err != nil {
				t.Fatal(err)
			}
		}
		// The second restart uses the snapshot that the first recovery wrote.
		for restart := range 2 {
			var err error
			if d, l, err = reopen(fsys, d, l, now); err != nil {
				t.Fatal(err)
			}
			for s := int32(batches - 5); s < batches; s++ {
				a, err := sequenced(l, s)
				if err != nil || !a.Duplicate || a.FirstOffset != kafka.Offset(s) {
					t.Errorf("segments of %d bytes, restart %d, sequence %d again: %+v, %v", segmentBytes, restart+1, s, a, err)
				}
			}
			if _, err := sequenced(l, batches-6); kerr.Code(err) != kerr.OutOfOrderSequenceNumber.Code {
				t.Errorf("segments of %d bytes: the sixth last batch again: %v", segmentBytes, err)
			}
			if l.EndOffset() != batches {
				t.Fatalf("segments of %d bytes: the log grew to %d", segmentBytes, l.EndOffset())
			}
		}
	}
}
