package storageloop

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestVanishedDirectory deletes the log directory of a running node, as a /tmp cleaner or a lost
// mount would. Open files still accept writes, so only a check of the names can detect this. The
// directory should go offline when the next partition is created or within 5 seconds, whichever is
// first.
func TestVanishedDirectory(t *testing.T) {
	remove := func(fsys vfs.FS) error { return fsys.RemoveAll("d") }
	f := func(name string, vanish func(fsys vfs.FS) error, create bool) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fsys := memfs.New()
				dir := openDir(t, fsys, "d")
				var failed time.Time
				l := New(Options{Dirs: []*storage.Dir{dir}, Log: quiet, DirFailed: func(*storage.Dir, error) { failed = time.Now() }})
				if err := l.Load(context.Background(), func(kafka.TopicPartition) storage.Config { return storage.DefaultConfig() }); err != nil {
					t.Fatal(err)
				}
				log, err := dir.Create(kafka.TopicPartition{Topic: "a"}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
				if err != nil {
					t.Fatal(err)
				}
				l.Start()
				defer l.Close(-1) //nolint:errcheck // the directory is gone
				pass(7 * time.Second)
				appendTo(t, log, 7, 0)
				pass(4 * time.Second)
				if err := vanish(fsys); err != nil {
					t.Fatal(err)
				}
				vanished, latest := time.Now(), 5*time.Second
				if create {
					latest = 0
					if _, err := dir.Create(kafka.TopicPartition{Topic: "b"}, kafka.TopicID{2}, storage.DefaultConfig(), time.Now()); err == nil {
						t.Error("a partition was created in a directory that is gone")
					}
				}
				pass(latest)
				if failed.IsZero() || failed.Sub(vanished) > latest {
					t.Errorf("offline at %v, gone at %v: %v", failed, vanished, dir.Err())
				}
				if _, err := fsys.Stat("d/b-0"); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("b-0: %v", err)
				}
			})
		})
	}
	f("deleted, new partition", remove, true)
	f("deleted, idle", remove, false)
	empty := func(fsys vfs.FS) error { return errors.Join(remove(fsys), fsys.MkdirAll("d")) } // an empty mount point looks like this
	f("emptied, new partition", empty, true)
	f("emptied, idle", empty, false)
}
