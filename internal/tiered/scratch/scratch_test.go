package scratch

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

func random(size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(size)}).Read(b)
	return b
}

func save(t *testing.T, d *Dir, content []byte) *Blob {
	t.Helper()
	b, err := d.Save(content)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestBlobsReuseSpaceAndLeaveOtherFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/.highwater-scratch-other", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	d, r := New(osfs.New(""), dir, func(err error) { t.Error(err) }), rand.New(rand.NewPCG(1, 1))
	var blobs []*Blob
	for range 100 {
		blobs = append(blobs, save(t, d, random(1+r.IntN(3*pageSize))))
		if len(blobs) < 5 {
			continue
		}
		i := r.IntN(len(blobs))
		b := blobs[i]
		position := r.IntN(b.size)
		got := make([]byte, r.IntN(b.size-position+1))
		if err := b.Read(position, got); err != nil || !bytes.HasPrefix(random(b.size)[position:], got) {
			t.Fatalf("%d of %d bytes at %d differ: %v", len(got), b.size, position, err)
		}
		b.Free()
		blobs = slices.Delete(blobs, i, i+1)
	}
	if names, err := os.ReadDir(dir); len(names) != 1 || names[0].Name() != ".highwater-scratch-other" || d.file.pages > 5*3 {
		t.Errorf("%d pages, and the files %v: %v", d.file.pages, names, err)
	}
	for _, b := range blobs {
		b.Free()
	}
	if d.file != nil {
		t.Error("the empty file stays")
	}
}

// faultyFile lets a function spoil each read and write.
type faultyFile struct {
	vfs.File
	fault func([]byte) error
}

func (f faultyFile) ReadAt(p []byte, off int64) (int, error) {
	n, _ := f.File.ReadAt(p, off)
	if err := f.fault(p); err != nil {
		return 0, err
	}
	return n, nil
}

func (f faultyFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.fault(p); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

func TestFaults(t *testing.T) {
	f := func(name string, inWrite bool, fault func([]byte) error) {
		synctest.Test(t, func(t *testing.T) {
			reports := 0
			d := New(memfs.New(), "/", func(error) { reports++ })
			b, got := save(t, d, random(100)), make([]byte, 100)
			healthy := d.file.File
			d.file.File = faultyFile{healthy, fault}
			if !inWrite && b.Read(0, got) == nil {
				t.Errorf("%s: the read succeeded", name)
			}
			for range 2 {
				if _, err := d.Save(got); err == nil || reports != 1 {
					t.Errorf("%s: %d reports, and a save gives %v", name, reports, err)
				}
			}
			time.Sleep(2 * restTime)
			synctest.Wait()
			d.file.File = healthy
			save(t, d, got).Free()
			b.Free()
			if d.file != nil || slices.Max(got) != 0 {
				t.Errorf("%s: pages are lost, or the failed read has written %v", name, got)
			}
		})
	}
	hang := func([]byte) error { time.Sleep(restTime); return nil }
	f("full", true, func([]byte) error { return syscall.ENOSPC })
	f("broken", false, func([]byte) error { return syscall.EIO })
	f("flipped", false, func(p []byte) error { p[7] ^= 1; return nil })
	f("a write hangs", true, hang)
	f("a read hangs", false, hang)
}
