package storageloop

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestLeavesFutureLogsAlone lets the background work of the target directory run for hours during
// a move. It must not change the copy until that has replaced the original.
func TestLeavesFutureLogsAlone(t *testing.T) {
	f := func(name string, configure func(*storage.Config)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fsys := memfs.New()
				source, target := openDir(t, fsys, "a"), openDir(t, fsys, "b")
				defer source.Close(1)
				defer target.Close(1)
				original := compacted(t, source, "t", 40)
				original.SetMoving(true)
				c := *original.Config()
				configure(&c)
				future, err := target.CreateFuture(original.Partition(), original.TopicID(), [16]byte{1}, c, time.Now())
				must.Succeed(t, err)
				var out printed
				loop := New(Options{Dirs: []*storage.Dir{target}, Log: slog.New(slog.NewTextHandler(&out, nil)), Cleaner: CleanerOptions{DedupeBytes: 1 << 20}})
				defer loop.Stop()
				loop.Start()

				mover, copied := logmove.NewCopy(future), 0
				for caughtUp := false; !caughtUp; pass(10 * time.Minute) {
					var n int
					n, caughtUp, _, err = mover.CopyFrom(original, 2000, nil, time.Now())
					must.Succeed(t, err)
					copied += n
					if future.Size() != int64(copied) {
						t.Fatalf("the copy has %d of the %d bytes that were copied:\n%s", future.Size(), copied, out.String())
					}
				}
				must.Succeed(t, future.TakeOver(original))
				pass(10 * time.Minute)
				if future.Size() > original.Size()/4 || strings.Contains(out.String(), "level=WARN") {
					t.Errorf("%d of %d bytes remain after the move:\n%s", future.Size(), original.Size(), out.String())
				}
			})
		})
	}
	f("compaction", func(*storage.Config) {})
	f("retention.ms", func(c *storage.Config) { c.Compact, c.Delete, c.RetentionTime = false, true, time.Minute })
	f("retention.bytes", func(c *storage.Config) { c.Compact, c.Delete, c.RetentionBytes = false, true, 2000 })
}
