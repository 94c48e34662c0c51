package storageloop

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// crowded is a directory with a reserve and one log of several segments, with all background work.
type crowded struct {
	t        *testing.T
	fsys     *memfs.FS
	dir      *storage.Dir
	log      *storage.Log
	loop     *Loop
	said     strings.Builder // by the SpaceMonitor
	returned int
}

func newCrowded(t *testing.T) *crowded {
	c := &crowded{t: t, fsys: memfs.New()}
	files := storage.NewFiles(c.fsys, 100)
	watch := NewSpaceMonitor(SpaceOptions{
		Files: files, Log: slog.New(slog.NewTextHandler(&c.said, nil)), Freed: func() { c.returned++ },
		GiveUp: func(_ string, waited time.Duration) bool { return waited >= time.Minute },
	})
	c.must(c.fsys.MkdirAll("d"))
	var err error
	c.dir, err = storage.OpenDir("d", storage.Options{FS: c.fsys, Files: files, ProducerExpiration: time.Hour, Reserve: 10_000})
	c.must(err)
	config := storage.DefaultConfig()
	config.SegmentBytes, config.FileDeleteDelay = 2000, time.Hour
	c.log, err = c.dir.Create(kafka.TopicPartition{Topic: "t"}, kafka.TopicID{1}, config, time.Now())
	c.must(err)
	for i := range int32(60) {
		appendTo(t, c.log, 7, i)
	}
	c.loop = New(Options{Dirs: []*storage.Dir{c.dir}, Log: quiet})
	c.loop.Start()
	watch.Start()
	t.Cleanup(func() { watch.Stop(); c.must(c.loop.Close(1)) })
	pass(time.Minute + time.Second/2) // beyond the first round of retention, and between two ticks
	return c
}

func (c *crowded) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// leave acts as another program that leaves n free bytes.
func (c *crowded) leave(n int64) {
	c.fsys.SetCapacity(0)
	total, free, err := c.fsys.Space("d")
	c.must(err)
	c.fsys.SetCapacity(total - free + n)
}

// freesOnlyWhenFull checks that what is in dir stays for a while, but not on a full disk.
func (c *crowded) freesOnlyWhenFull(dir, name string) {
	c.t.Helper()
	pass(10 * time.Second)
	if !strings.Contains(names(c.t, c.fsys, dir), name) {
		c.t.Fatalf("%s is gone although the disk has room", name)
	}
	c.leave(0)
	pass(10 * time.Second)
	if got := names(c.t, c.fsys, dir); strings.Contains(got, name) || c.dir.Space().Full() || c.returned != 1 {
		c.t.Errorf("%s has %s; %+v", dir, got, c.dir.Space().Usage())
	}
	if said := c.said.String(); strings.Count(said, "\n") != 2 || !strings.Contains(said, "is full") || !strings.Contains(said, "has room again") {
		c.t.Errorf("logged:\n%s", said)
	}
}

func TestFullDiskDeletions(t *testing.T) {
	rows := map[string]func(c *crowded){
		"`-delete` directories and `.deleted` files are removed without their delay.": func(c *crowded) {
			name, err := c.dir.Delete(c.log, [16]byte{1})
			c.must(err)
			c.loop.RemovePartition(c.dir, name, time.Hour)
			c.freesOnlyWhenFull("d", name)
		},
		"Retention runs every 3 seconds.": func(c *crowded) {
			_, err := c.log.AdvanceStartOffset(57)
			c.must(err)
			c.freesOnlyWhenFull("d/t-0", "00000000000000000000.log")
			if c.log.LogStartOffset() != 57 || c.log.EndOffset() != 60 {
				c.t.Errorf("offsets %d to %d", c.log.LogStartOffset(), c.log.EndOffset())
			}
		},
		"The end of a segment is truncated.": func(c *crowded) {
			_, err := c.log.Seal(time.Now())
			c.must(err)
			c.leave(20)
			v := recordtest.Validate(c.t, recordtest.Batch(c.t, recordtest.Plain(), time.Now().UnixMilli(), "v"), c.log.Config().Validation(c.log.Partition(), record.Client, time.Now()))
			defer v.Release()
			_, err = c.log.AppendAsLeader(v, storage.LeaderAppend{Now: time.Now(), Origin: record.Client})
			if got := text(c.t, c.fsys, "d/t-0/00000000000000000060.log"); !errors.Is(err, storage.ErrFull) || got != "" {
				c.t.Errorf("%v; the segment has %q", err, got)
			}
		},
		"`.highwater-reserve` is shortened or removed.": func(c *crowded) {
			c.leave(0)
			c.log.SetHighWatermark(59)
			c.must(c.dir.Checkpoints().WriteHighWatermarks())
			if n := len(text(c.t, c.fsys, "d/"+disk.ReserveFile)); n >= 5000 {
				c.t.Errorf("it has %d bytes", n)
			}
			c.leave(1 << 20)
			pass(time.Second)
			if len(text(c.t, c.fsys, "d/"+disk.ReserveFile)) != 5000 {
				c.t.Errorf("it was not restored: %+v", c.dir.Space().Usage())
			}
		},
	}
	fixture.CompareRows(t, "contributors/internals/deletions.md", rows, "Full disks")
	for name, row := range rows {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { row(newCrowded(t)) }) })
	}
}

// TestWritesWaitForSpace takes the last byte and the reserve file.
func TestWritesWaitForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowded(t)
		c.must(c.fsys.Remove("d/" + disk.ReserveFile))
		c.leave(0)
		// Retention must run at the next tick, before the roll. If it waited for the log's lock,
		// the bubble's clock would stand still.
		c.dir.Space().Check()
		pass(time.Second)
		done := make(chan error, 1)
		go func() { _, err := c.log.Seal(time.Now()); done <- err }()
		pass(2 * time.Second)
		if len(done) > 0 {
			t.Fatalf("the roll didn't wait: %v", <-done)
		}
		c.leave(1 << 20)
		c.must(errors.Join(<-done, c.dir.Err()))
		synctest.Wait()
		if strings.Count(c.said.String(), "writes wait") != 1 {
			t.Errorf("logged:\n%s", c.said.String())
		}
	})
}

// hangingSpace doesn't tell the space of directory a while hangs is set.
type hangingSpace struct {
	vfs.FS
	hangs   atomic.Bool
	release chan struct{}
}

func (h *hangingSpace) Space(dir string) (total, free int64, err error) {
	if dir == "a" && h.hangs.Load() {
		<-h.release
	}
	return h.FS.Space(dir)
}

func TestHangingDiskHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowded{t: t, fsys: memfs.New()}
		fsys := &hangingSpace{FS: c.fsys, release: make(chan struct{})}
		defer close(fsys.release)
		files := storage.NewFiles(fsys, 100)
		watch := NewSpaceMonitor(SpaceOptions{Files: files, Log: quiet, Freed: func() {}})
		for _, name := range []string{"a", "d"} {
			c.must(c.fsys.MkdirAll(name))
			var err error
			c.dir, err = storage.OpenDir(name, storage.Options{FS: fsys, Files: files, Reserve: 10_000})
			c.must(err)
		}
		c.leave(100)
		watch.Start()
		full := c.dir.Space().Full()
		fsys.hangs.Store(true)
		c.leave(1 << 20)
		pass(3 * time.Second)
		if !full || c.dir.Space().Full() {
			t.Errorf("full before: %v; now: %+v", full, c.dir.Space().Usage())
		}
		watch.Stop() // it must not hang either
	})
}
