package vfs_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
	"github.com/highwater/highwater/internal/vfs/vfstest"
)

func TestOverlay(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) vfs.FS { return vfs.NewOverlay(memfs.New()) })
}

// TestOverlayKeepsBase changes files through an Overlay and compares them with a copy changed in
// the same way. The underlying file system should not change.
func TestOverlayKeepsBase(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		base := memfs.New()
		content := make([]byte, rng.IntN(20_000))
		for i := range content {
			content[i] = byte(rng.Uint32())
		}
		f, err := base.Create("/a")
		if err == nil {
			_, err = f.WriteAt(content, 0)
		}
		if err = errors.Join(err, f.Close(), base.MkdirAll("/d")); err != nil {
			t.Fatal(err)
		}
		base.SetFault(func(op memfs.Op) error {
			if op.Kind.Changes() {
				t.Errorf("%v %s", op.Kind, op.Name)
			}
			return nil
		})
		o := vfs.NewOverlay(base)
		if err := o.Rename("/a", "/d/b"); err != nil {
			t.Fatal(err)
		}
		want := bytes.Clone(content)
		for range 30 {
			f, err := o.Open("/d/b", vfs.ReadWrite)
			if err != nil {
				t.Fatal(err)
			}
			size := rng.IntN(20_000)
			if rng.IntN(3) == 0 {
				err = f.Truncate(int64(size))
				want = append(want[:min(size, len(want)):min(size, len(want))], make([]byte, max(0, size-len(want)))...)
			} else {
				p := bytes.Repeat([]byte{byte(size)}, rng.IntN(6000))
				_, err = f.WriteAt(p, int64(size))
				if end := size + len(p); len(p) > 0 && end > len(want) {
					want = append(want, make([]byte, end-len(want))...)
				}
				copy(want[min(size, len(want)):], p)
			}
			if err = errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
			if got, err := o.ReadFile("/d/b", 1<<20); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: %d bytes, want %d: %v", seed, len(got), len(want), err)
			}
		}
		if got, err := base.ReadFile("/a", 1<<20); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("seed %d: the file below changed: %v", seed, err)
		}
	}
}
