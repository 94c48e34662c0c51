package osfs

import (
	"testing"

	"github.com/highwater/highwater/internal/vfs"
)

var waysToAsk = map[string]pageCache{"cachestat": byCachestat, "mincore": byMincore, "read or mincore": byReadOrMincore}

// halfCached returns a file of 8 MiB whose first half has just been written. The rest is a hole.
func halfCached(t testing.TB, cache pageCache) vfs.File {
	f, err := New(t.TempDir()).Create("f")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if _, err = f.WriteAt(make([]byte, 4<<20), 0); err == nil {
		err = f.Truncate(8 << 20)
	}
	if err != nil {
		t.Fatal(err)
	}
	fd, _ := f.Fd()
	if cached, err := cache(fd, 0, 1); !cached || err != nil {
		t.Skip("the call doesn't work here:", err)
	}
	return f
}

func TestPageCache(t *testing.T) {
	for name, cache := range waysToAsk {
		t.Run(name, func(t *testing.T) {
			f := halfCached(t, cache)
			if !cache.Has(f, 4095, 4097) || !cache.Has(f, 1, 4<<20) {
				t.Error("written pages are missing")
			}
			if cache.Has(f, 1, 7<<20) {
				t.Error("pages that were never read are cached")
			}
			if err := cache.Load(f, 7<<20+1, 8<<20); err != nil {
				t.Error(err)
			}
			if cache.Load(f, 8<<20, 9<<20) == nil {
				t.Error("loaded bytes beyond the end")
			}
		})
	}
}

func BenchmarkPageCacheHas(b *testing.B) {
	for name, cache := range waysToAsk {
		for size, bytes := range map[string]int64{"4K": 4 << 10, "1M": 1 << 20} {
			b.Run(name+"/"+size, func(b *testing.B) {
				f := halfCached(b, cache)
				b.ReportAllocs()
				for b.Loop() {
					cache.Has(f, 0, bytes)
				}
			})
		}
	}
}
