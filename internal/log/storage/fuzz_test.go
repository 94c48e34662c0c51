package storage

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// FuzzRecovery uses arbitrary bytes as the end of a segment and as its indexes. Recovery should
// return the valid batches before them. After a clean start with such indexes, the log should serve
// these batches as well, or return an error.
func FuzzRecovery(f *testing.F) {
	good := goodBatches(f)
	f.Add([]byte{}, []byte{}, []byte{})
	f.Add(good[:len(good)/2], []byte{0, 0, 0, 1, 0, 0, 0, 9}, []byte{0, 0, 1, 2, 3, 4, 5, 6, 0, 0, 0, 1})
	f.Add(bytes.Repeat([]byte{0}, 4096), bytes.Repeat([]byte{0}, 800), bytes.Repeat([]byte{0}, 1200))
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x04\x7f\xff\xff\xff\x00\x00\x00\x00\x02"), []byte("x"), []byte("y"))
	f.Fuzz(func(t *testing.T, tail, index, timeIndex []byte) {
		for _, clean := range []bool{false, true} {
			fsys := memfs.New()
			if err := fsys.MkdirAll("d/t-0"); err != nil {
				t.Fatal(err)
			}
			log := good
			if !clean {
				log = append(bytes.Clone(good), tail...)
			}
			put(t, fsys, "d/t-0/00000000000000000000.log", log)
			put(t, fsys, "d/t-0/00000000000000000000.index", index)
			put(t, fsys, "d/t-0/00000000000000000000.timeindex", timeIndex)
			if clean {
				put(t, fsys, "d/"+logfile.CleanShutdownFile, nil)
			}
			d := newDir(t, fsys)
			dirs, err := d.Partitions()
			if err != nil {
				t.Fatal(err)
			}
			c := DefaultConfig()
			c.IndexIntervalBytes = 100
			l, _, err := d.Open(dirs[0], c, time.UnixMilli(1))
			if err != nil {
				t.Fatal(err)
			}
			l.SetHighWatermark(l.EndOffset())
			s, err := l.Read(0, len(good), true, l.EndOffset())
			var ce *logfile.CorruptError
			if err != nil && !(clean && errors.As(err, &ce)) {
				t.Fatal(err)
			}
			got := make([]byte, s.Len())
			if n, _ := s.ReadAt(got, 0); err == nil && (n < len(good) || !bytes.Equal(got[:len(good)], good)) {
				t.Fatalf("clean %v: %d bytes, not the good batches", clean, n)
			}
			s.Release()
			if _, _, err := l.OffsetForTimestamp(1005, l.EndOffset()); err != nil && !errors.As(err, &ce) {
				t.Fatal(err)
			}
			if err := l.Close(); err != nil && !errors.As(err, &ce) {
				t.Fatal(err)
			}
		}
	})
}

// goodBatches returns valid batches with the offsets 0 to 9.
func goodBatches(t testing.TB) []byte {
	t.Helper()
	var out []byte
	for i := range 5 {
		b := record.NewBuilder(record.DefaultBatchOptions(kafka.Offset(2 * i)))
		b.Append(int64(1000+i), []byte("key"), bytes.Repeat([]byte("v"), 60))
		b.Append(int64(1001+i), nil, nil)
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, batch...)
	}
	return out
}
