package storage

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func TestExamineReadsOneSegmentOnce(t *testing.T) {
	operations := func(batches int) int64 {
		fsys := memfs.New()
		d, l := faultLog(t, fsys, smallSegments())
		write(t, l, batches, 1000)
		if err := d.Close(1); err != nil {
			t.Fatal(err)
		}
		// A log of Kafka has no list with the segments' timestamps.
		if err := fsys.Remove(l.Path() + "/" + logfile.SegmentListFile); err != nil {
			t.Fatal(err)
		}
		_, l, _ = reopen(t, fsys, smallSegments())
		l.SetHighWatermark(l.EndOffset())
		offset := l.EndOffset() - 1
		examine := func() int64 {
			var n int64
			fsys.SetFault(func(memfs.Op) error { n++; return nil })
			err := l.Arrivals().Examine(offset, func() bool { return false })
			if newest, _, known := l.Arrivals().Retained(offset); err != nil || !known || newest != 1000 {
				t.Fatal(newest, known, err)
			}
			return n
		}
		first := examine()
		if again := examine(); again > 0 {
			t.Errorf("%d more operations", again)
		}
		return first
	}
	if few, many := operations(3), operations(15); many > few {
		t.Errorf("%d operations with 3 segments, and %d with 15", few, many)
	}
}

// TestExamineAnswersForAReaderThatMoves has a reader that passes any range which is read for it.
func TestExamineAnswersForAReaderThatMoves(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, smallSegments())
	write(t, l, 15, 1000)
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	_, l, _ = reopen(t, fsys, smallSegments())
	end := l.EndOffset()
	l.SetHighWatermark(end)
	if err := l.Arrivals().Examine(0, func() bool { return false }); err != nil {
		t.Fatal(err)
	}
	if b := l.Arrivals().Backlog(time.Time{}, end-1, end); !b.Unread || b.Unexamined {
		t.Errorf("%+v", b)
	}
}
