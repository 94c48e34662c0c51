package storageloop

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A log with a batch that can't be rewritten counts as uncleanable, and is cleaned once an hour.
func TestCleansAgainAfterLackOfMemory(t *testing.T) {
	growing := recordtest.Growing(t, 0, recordtest.Entry{Key: []byte("k0"), Value: []byte("outdated")})
	recordtest.SmallMemory(t)
	synctest.Test(t, func(t *testing.T) {
		d := openDir(t, memfs.New(), "d")
		defer d.Abandon()
		l := compacted(t, d, "a", 0)
		v := recordtest.Validate(t, growing, record.Options{Origin: record.Replica})
		defer v.Release()
		if _, err := l.AppendAsFollower(v, time.Now()); err != nil {
			t.Fatal(err)
		}
		fill(t, l, 20)
		var out printed
		loop := New(Options{Dirs: []*storage.Dir{d}, Log: slog.New(slog.NewTextHandler(&out, nil)), Cleaner: CleanerOptions{DedupeBytes: 1 << 20, Backoff: time.Minute}})
		loop.Start()
		defer loop.Stop()
		f := func(after time.Duration, warnings, uncleanable int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			got := loop.CleanerState(time.Now()).Uncleanable
			if strings.Count(out.String(), "give it more memory") != warnings || len(got) != uncleanable {
				t.Fatalf("uncleanable: %v\n%s", got, out.String())
			}
		}
		f(30*time.Minute, 1, 1)
		f(time.Hour, 2, 1)
		codec.SetLimits(codec.Limits{Window: 16 << 20, Held: 16 << 20, Turns: 2})
		f(time.Hour, 2, 0)
	})
}
