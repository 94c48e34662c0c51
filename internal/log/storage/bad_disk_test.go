package storage

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// badDisk is a file system that changes a byte in each write to the files that match.
type badDisk struct {
	vfs.FS
	match string
}

type badFile struct{ vfs.File }

func (d *badDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	if err == nil && strings.HasSuffix(name, d.match) {
		f = badFile{f}
	}
	return f, err
}

func (f badFile) WriteAt(p []byte, off int64) (int, error) {
	p = slices.Clone(p)
	p[len(p)-1] ^= 1
	return f.File.WriteAt(p, off)
}

func onBadDisk(t *testing.T, match string) *Log {
	l, err := newDir(t, &badDisk{memfs.New(), match}).Create(faultPartition, kafka.TopicID{1}, compactedConfig(), time.UnixMilli(0))
	must(t, err)
	numbered(t, l, 20)
	return l
}

func TestDamagedResultOfCompaction(t *testing.T) {
	l := onBadDisk(t, logfile.LogSuffix+logfile.CleanedSuffix)
	if _, err := clean(t, l, time.UnixMilli(2000), nil); logfile.UnlessCorrupt(err) != nil || err == nil || l.Err() != nil {
		t.Errorf("clean: %v; the log: %v", err, l.Err())
	}
	if got := offsetsOf(t, l); !slices.Equal(got[len(got)-5:], span(15, 20)) {
		t.Errorf("offsets %v", got)
	}
}

func TestDamagedSavedTail(t *testing.T) {
	if name, err := onBadDisk(t, DivergedSuffix+".tmp").SaveTail(10); err == nil {
		t.Errorf("%s counts as saved", name)
	}
}

func TestMoveToBadDisk(t *testing.T) {
	_, from := faultLog(t, memfs.New(), DefaultConfig())
	numbered(t, from, 5)
	l := newFuture(t, &badDisk{memfs.New(), logfile.LogSuffix})
	for range 10 {
		if _, done, _, _ := CopyTo(l).CopyFrom(from, 1<<20, nil, time.UnixMilli(0)); done {
			t.Fatal("the damaged copy has caught up")
		}
	}
	if !errors.Is(l.Err(), ErrFailed) || from.Err() != nil {
		t.Errorf("the copy: %v; the original: %v", l.Err(), from.Err())
	}
}

// The original of a move is damaged after it was copied.
func TestDamagedOriginalOfMove(t *testing.T) {
	fsys := memfs.New()
	_, from := faultLog(t, fsys, DefaultConfig())
	numbered(t, from, 5)
	l := newFuture(t, memfs.New())
	_, _, _, err := CopyTo(l).CopyFrom(from, 1, nil, time.UnixMilli(0))
	must(t, err, damageAt(fsys, 0))
	copyAll(t, l, from)
	if got := offsetsOf(t, l); !slices.Equal(got, span(0, 5)) {
		t.Errorf("offsets %v", got)
	}
}

// The original of a move is compacted while the copy's disk is away.
func TestCompactedOriginalOfMove(t *testing.T) {
	_, from := keyed(t, memfs.New(), 20)
	l := newFuture(t, memfs.New())
	copyBatch := func() error {
		_, _, _, err := CopyTo(l).CopyFrom(from, 1, nil, cleanNow)
		return err
	}
	for range 19 {
		must(t, copyBatch())
	}
	_, err := clean(t, from, cleanNow, nil)
	must(t, err)

	flipCopiedByte := func() {
		file := from.view.Load().active().File
		f, err := file.Use()
		must(t, err)
		defer file.Release()
		b := make([]byte, 1)
		_, err = f.ReadAt(b, 100)
		must(t, err)
		_, err = f.WriteAt([]byte{^b[0]}, 100)
		must(t, err)
	}
	flipCopiedByte()
	if err := copyBatch(); err == nil || l.EndOffset() != from.EndOffset() {
		t.Errorf("the original is damaged, and the copy ends at %d of %d: %v", l.EndOffset(), from.EndOffset(), err)
	}

	flipCopiedByte()
	copyAll(t, l, from)
	if l.Size() != from.Size() {
		t.Errorf("the copy has %d bytes, and the original %d", l.Size(), from.Size())
	}
}
