package raftloop

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func TestSampleBatch(t *testing.T) {
	// A segment has a letter for each batch of one record: i is intact, c has a wrong checksum, l
	// has a wrong length, and t is cut off.
	f := func(committed, want kafka.Offset, segments ...string) {
		t.Helper()
		fsys, offset := memfs.New(), kafka.Offset(0)
		for _, letters := range segments {
			name, data := logfile.SegmentName(offset, ".log"), []byte{}
			for _, letter := range letters {
				b := record.MarkerBatch(offset, 1, 0, 1, 0, record.Marker{})
				switch letter {
				case 'c':
					b[len(b)-1] ^= 1
				case 'l':
					b[8] = 0x7f
				case 't':
					b = b[:len(b)-1]
				}
				data, offset = append(data, b...), offset+1
			}
			if err := errors.Join(fsys.MkdirAll("log"), vfs.WriteFileAtomic(fsys, "log", name, data)); err != nil {
				t.Fatal(err)
			}
		}
		b, err := SampleBatch(fsys, "log", committed)
		got := kafka.Offset(-1)
		if b != nil {
			got = b.BaseOffset()
		}
		if err != nil || got != want {
			t.Errorf("%v below %d: got %d, %v, want %d", segments, committed, got, err, want)
		}
	}
	f(3, 2, "iiii")
	f(3, 2, "ciii")
	f(3, 1, "iici")
	f(3, 0, "ilii")
	f(3, 1, "iit")
	f(3, 2, "ii", "ii")
	f(3, 1, "ii", "li")
	f(2, 1, "ii", "ii")
	f(0, 3, "ii", "ii", "")
	f(3, -1, "lii")
	f(3, -1, "")
}
