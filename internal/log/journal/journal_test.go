package journal

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// rig is a journal with one log, which is synced only on request.
type rig struct {
	*Journal
	t    *testing.T
	fs   *memfs.FS
	full bool

	trail       Trail
	end, synced kafka.Offset
}

var partition = kafka.TopicPartition{Topic: "t"}

func (r *rig) Full() bool        { return r.full }
func (r *rig) CanSpare(int) bool { return !r.full }

func (r *rig) WriteDeferrable(f vfs.File, p []byte, off int64) (int, error) { return f.WriteAt(p, off) }

func newRig(t *testing.T, maxBytes int64) *rig {
	r := &rig{t: t, fs: memfs.New()}
	r.Journal = New(Options{
		FS: r.fs, Dir: "d", Disk: r, MaxBytes: maxBytes,
		Salt: func() uint32 { return 7 }, Write: func(write func() error) error { return write() }, Wake: func() {},
	})
	r.must(r.fs.Mkdir("d"))
	r.tend()
	r.tend()
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) tend() Due {
	logs := Logs{Wanted: true, Synced: func(_ kafka.TopicPartition, end kafka.Offset) bool { return r.synced >= end }}
	due, err := r.Tend(time.UnixMilli(0), logs, func() bool { return true })
	r.must(err)
	return due
}

// add appends a record, and reports whether the journal has taken it.
func (r *rig) add(value string) bool {
	batch := recordtest.Batch(r.t, record.DefaultBatchOptions(r.end), 0, value)
	r.end++
	taken := r.Add(&r.trail, &Entry{Partition: partition, Batches: batch}, 1, r.end)
	if !taken {
		r.trail.Skip(r.end, r.synced)
	}
	return taken
}

func (r *rig) names() (names []string) {
	entries, err := r.fs.List("d")
	r.must(err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func (r *rig) size() (n int64) {
	for _, name := range r.names() {
		info, err := r.fs.Stat("d/" + name)
		r.must(err)
		n += info.Size()
	}
	return n
}

func (r *rig) read() *Found {
	found, err := Read(r.fs, "d", r.names())
	r.must(err)
	r.t.Cleanup(found.Close)
	return found
}

func TestLargeAppendsAreSyncedInPlace(t *testing.T) {
	r := newRig(t, 1<<30)
	if !r.add(strings.Repeat("v", 200<<10)) || r.add(strings.Repeat("v", 100<<10)) || !r.add("v") {
		t.Fatal("only the append that makes the frame large should be left out")
	}
	r.must(r.Commit())
	if end := r.trail.End(0); end != 0 || !r.trail.NeedsSync(0) {
		t.Errorf("before the sync, the durable end is %d", end)
	}
	if end := r.trail.End(2); end != 3 || r.trail.NeedsSync(2) {
		t.Errorf("after it, the durable end is %d", end)
	}
}

// Without syncs, the journal asks for them, fills up to its limit, and then takes nothing. With
// them, it goes on in the same files.
func TestGrowsToLimitAndWraps(t *testing.T) {
	const limit = 1 << 20
	r := newRig(t, limit)
	var due Due
	for r.add("v") {
		r.must(r.Commit())
		due = r.tend()
	}
	if size := r.size(); size > limit || size < limit/2 || !due.Urgent || !slices.Equal(due.Logs, []kafka.TopicPartition{partition}) {
		t.Fatalf("the files have %d bytes, and %+v is due", size, due)
	}
	r.must(r.Void(partition)) // it needs no room
	before := r.names()
	for range 1000 {
		r.synced = max(r.end-20, 0)
		r.tend()
		if !r.add("v") {
			t.Fatalf("no room at offset %d", r.end)
		}
		r.must(r.Commit())
	}
	found := r.read()
	batches := found.Of(partition).After(r.synced, -1)
	isNew := func(name string) bool { return !slices.Contains(before, name) }
	if found.Damage != nil || len(batches) != int(r.end-r.synced) || r.size() > limit || slices.ContainsFunc(r.names(), isNew) {
		t.Errorf("damage %v, %d batches, files %v after %v", found.Damage, len(batches), r.names(), before)
	}
}

func TestFullDiskUsesOnlyFilledFiles(t *testing.T) {
	r := newRig(t, 1<<20)
	size := r.size()
	r.full = true
	for r.add("v") {
		r.must(r.Commit())
		r.tend()
	}
	if r.end < 4 || r.size() > size {
		t.Errorf("it has taken %d records, and grown from %d to %d bytes", r.end-1, size, r.size())
	}
}

func TestCommitsShareWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, pass := newRig(t, 1<<20), make(chan struct{})
		r.o.Write = func(write func() error) error { <-pass; return write() }
		var commits sync.WaitGroup
		for range 10 {
			r.add("v")
			commits.Go(func() { r.must(r.Commit()) })
			synctest.Wait()
		}
		pass <- struct{}{}
		synctest.Wait()
		first := r.trail.End(0)
		close(pass)
		commits.Wait()
		if first != 1 || r.trail.End(0) != 10 || r.Stats().Writes != 2 {
			t.Errorf("durable up to %d and then %d, with %d writes", first, r.trail.End(0), r.Stats().Writes)
		}
	})
}

// A record may contain a frame, for example if somebody produces a journal's file.
func TestRecordsNeverPassForFrames(t *testing.T) {
	r := newRig(t, 1<<20)
	forged := sealFrame(make([]byte, frameHeaderSize), 0, 99, 1)
	r.add(string(forged))
	r.must(r.Commit())
	name := r.current().path
	f, err := r.fs.Open(name, vfs.ReadWrite)
	r.must(err)
	_, err = f.WriteAt(forged, 3*blockSize)
	r.must(errors.Join(err, f.Close()))
	if found := r.read(); found.Damage != nil || found.newest.Number != 1 {
		t.Errorf("damage %v, newest frame %d", found.Damage, found.newest.Number)
	}
}

func TestMissingFileIsDamage(t *testing.T) {
	r := newRig(t, 1<<20)
	for len(r.files) < 4 {
		r.add("v")
		r.must(r.Commit())
		r.tend()
	}
	f := func(files []*file) {
		t.Helper()
		for _, x := range files {
			r.must(r.fs.Rename(x.path, "hidden"))
			if r.read().Damage == nil {
				t.Errorf("no damage without %s", x.path)
			}
			r.must(r.fs.Rename("hidden", x.path))
		}
	}
	f(r.files)
	r.must(r.fs.Remove("d/" + listFile))
	f(r.files[:3]) // the frames show that
}

func TestTruncatedFileIsDamage(t *testing.T) {
	for _, size := range []int64{0, 3 * blockSize} {
		r := newRig(t, 1<<20)
		for range 5 {
			r.add("v")
			r.must(r.Commit())
		}
		if damage := r.read().Damage; damage != nil {
			t.Fatal(damage)
		}
		r.must(r.current().open.Truncate(size))
		if r.read().Damage == nil {
			t.Errorf("no damage with %d bytes", size)
		}
	}
}

// badSector is a file that can't read one position.
type badSector struct {
	vfs.File
	at int64
}

func (b badSector) ReadAt(p []byte, off int64) (int, error) {
	if off <= b.at && b.at < off+int64(len(p)) {
		return 0, vfs.ErrUnreadable
	}
	copy(p, bytes.Repeat([]byte{1}, len(p)))
	return len(p), nil
}

func TestBadSectorCostsOneBlock(t *testing.T) {
	w := window{file: badSector{at: 5*blockSize + 9}, size: 11 * blockSize}
	b, err := w.bytes(0, w.size)
	if zeros := bytes.Count(b, []byte{0}); err != nil || w.badSector == nil || zeros != blockSize || b[5*blockSize] != 0 {
		t.Errorf("error %v, bad sector %v, %d zeros", err, w.badSector, zeros)
	}
}

func TestAddAllocatesNothing(t *testing.T) {
	r := newRig(t, 1<<30)
	e := Entry{Partition: partition, Batches: recordtest.Batch(t, recordtest.Plain(), 0, "v")}
	for range 200 {
		r.Add(&r.trail, &e, 1, 1)
	}
	r.next.bytes, r.next.appends = r.next.bytes[:0], r.next.appends[:0]
	if n := testing.AllocsPerRun(100, func() { r.Add(&r.trail, &e, 1, 1) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzFrame reads a frame with any content and a right checksum. Of the batches that it lists,
// exactly the intact ones can be read.
func FuzzFrame(f *testing.F) {
	f.Add((&Entry{Partition: partition, Batches: recordtest.Batch(f, recordtest.Plain(), 0, "v")}).appendTo(nil))
	f.Add((&Entry{Partition: partition}).appendTo(nil))
	corrupt := recordtest.Batch(f, recordtest.Plain(), 0, "v")
	corrupt[len(corrupt)-2] ^= 1
	f.Add((&Entry{Partition: partition, Batches: corrupt}).appendTo(nil))
	f.Fuzz(func(t *testing.T, entries []byte) {
		fsys := memfs.New()
		content := append(encodeFileHeader(1), sealFrame(append(make([]byte, frameHeaderSize), entries...), 1, 1, 1)...)
		if err := vfs.WriteFileAtomic(fsys, ".", KeptFile, content); err != nil {
			t.Fatal(err)
		}
		found, err := Read(fsys, ".", []string{KeptFile})
		if err != nil {
			return
		}
		defer found.Close()
		for _, p := range found.Partitions() {
			for _, b := range found.Of(p).batches {
				fault := record.Batch(content[b.at:][:b.size]).Check()
				if _, err := b.AppendTo(nil); (err == nil) != (fault == nil) {
					t.Errorf("the read gives %v, but the batch's own check gives %v", err, fault)
				}
			}
		}
	})
}

// A start keeps the place of each batch in memory.
func TestTinyBatchesAreLimited(t *testing.T) {
	r := newRig(t, 1<<30)
	e, batches := Entry{Partition: partition, Batches: []byte("stands for many")}, 0
	for r.Add(&r.trail, &e, 1000, 1) {
		r.must(r.Commit())
		batches += 1000
	}
	if batches > 4*maxBatches {
		t.Errorf("two files have taken %d batches", batches)
	}
}

func TestStartReadsOnlyNeededFrames(t *testing.T) {
	r := newRig(t, 1<<30)
	for range 3000 { // more than the first files take
		r.add("v")
		r.must(r.Commit())
		if r.end%100 == 0 {
			r.tend()
		}
	}
	r.synced = r.end
	r.tend()
	reads := 0
	r.fs.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpRead {
			reads++
		}
		return nil
	})
	found := r.read()
	needed := int(r.current().size/readStep) + 1
	if found.Damage != nil || found.newest.Number != r.durable || reads > needed+2*len(r.names())+2*unusedAfter/readStep {
		t.Errorf("damage %v, newest frame %d; %d reads of %d MiB, of which %d are needed", found.Damage, found.newest.Number, reads, r.size()>>20, needed)
	}
}

func TestZerosHideNoFrames(t *testing.T) {
	r := newRig(t, 1<<30)
	for range 900 {
		r.add("v")
		r.must(r.Commit())
	}
	_, err := r.current().open.WriteAt(make([]byte, unusedAfter+readStep), 10*blockSize)
	r.must(err)
	if r.read().Damage == nil {
		t.Error("no damage")
	}
}

// A replay reads each batch a second time, long after the checksum of its frame was compared.
func TestBatchIsCheckedWhenItIsRead(t *testing.T) {
	r := newRig(t, 64<<20)
	r.tend()
	r.add("value")
	r.must(r.Commit())
	_, batches := r.read().Of(partition).Split(0)
	b := batches[0]
	for bit := 8 * int64(b.at); bit < 8*int64(b.at+b.size); bit++ {
		r.must(r.fs.FlipBit(b.file.path, bit))
		if _, err := b.AppendTo(nil); err == nil {
			t.Errorf("bit %d passes", bit-8*int64(b.at))
		}
		r.must(r.fs.FlipBit(b.file.path, bit))
	}
	_, err := b.AppendTo(nil)
	r.must(err)
}
