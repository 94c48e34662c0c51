package salvage

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var backupDir = "/b/node-1-" + kafka.UUID{2}.String()

func at(offset kafka.Offset) kafka.OffsetAndEpoch {
	return kafka.OffsetAndEpoch{Offset: offset, Epoch: 1}
}

// withSnapshots returns a disk with the snapshots 10 and 20 in /d, and an empty /b.
func withSnapshots(t *testing.T) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	err := errors.Join(fsys.MkdirAll("/d/"+metadataDir), fsys.MkdirAll("/b"), fsys.SyncDir("/"),
		logfile.WriteMeta(fsys, "/d", logfile.Meta{Version: 1, ClusterID: "c", NodeID: 1, DirectoryID: kafka.UUID{2}}))
	value, _ := schema.AppendFrame(nil, &schema.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 20}, 0)
	for _, offset := range []kafka.Offset{10, 20} {
		w, e := raftloop.CreateSnapshot(fsys, "/d/"+metadataDir, at(offset), time.UnixMilli(1), raft.VoterSet{}, 0)
		if err = errors.Join(err, e); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.Append(value), w.Freeze()); err != nil {
			t.Fatal(err)
		}
	}
	return fsys
}

// backupEnd returns the end of the backup, or 0 if it can't be read.
func backupEnd(fsys vfs.FS) kafka.Offset {
	c, err := Read(fsys, backupDir, time.UnixMilli(2))
	if err != nil {
		return 0
	}
	return c.End
}

func TestBackupSurvivesPowerCut(t *testing.T) {
	rows := map[string]bool{"An older snapshot in `highwater.metadata.backup.dir` is removed.": true}
	fixture.CompareRows(t, "contributors/internals/deletions.md", rows, "Backups of the metadata")
	for changes, done := 0, false; !done; changes++ {
		fsys := withSnapshots(t)
		if _, err := copySnapshot(fsys, "/d", "/b", at(10)); err != nil {
			t.Fatal(err)
		}
		fsys.FailPowerAfter(changes)
		_, err := copySnapshot(fsys, "/d", "/b", at(20))
		done = err == nil
		for seed := range uint64(10) {
			if end := backupEnd(fsys.Crash(rand.New(rand.NewPCG(seed, 0)))); end != 20 && (done || end != 10) {
				t.Fatalf("after %d changes, the backup ends at %d", changes, end)
			}
		}
	}
}

func TestDamagedSnapshotReplacesNoBackup(t *testing.T) {
	fsys := withSnapshots(t)
	f, err := fsys.Open("/d/"+metadataDir+"/"+raftloop.SnapshotName(at(20)), vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	size, _ := f.Size()
	if _, err := f.WriteAt([]byte("rot"), size-4); err != nil {
		t.Fatal(err)
	}
	_, first := copySnapshot(fsys, "/d", "/b", at(10))
	if _, err := copySnapshot(fsys, "/d", "/b", at(20)); first != nil || err == nil || backupEnd(fsys) != 10 {
		t.Errorf("errors %v and %v; the backup ends at %d", first, err, backupEnd(fsys))
	}
}

func TestBackupFollowsSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, latest := withSnapshots(t), make(chan kafka.Offset, 1)
		latest <- 0
		o := BackupOptions{FS: fsys, Log: slog.New(slog.DiscardHandler), Dir: "/d/inside", MetadataLogDir: "/d",
			Latest: func() (kafka.OffsetAndEpoch, bool) {
				offset := <-latest
				latest <- offset
				return at(offset), true
			},
			Snapshot: func() error { latest <- min(<-latest+10, 20); return nil },
		}
		if _, err := StartBackup(o); err == nil {
			t.Error("the backup may lie in the log directory")
		}
		o.Dir = "/b"
		b, err := StartBackup(o)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close(t.Context())
		f := func(want kafka.Offset) {
			t.Helper()
			<-time.After(2*backupCheck + time.Millisecond)
			if got := backupEnd(fsys); got != want {
				t.Fatalf("the backup ends at %d, want %d", got, want)
			}
		}
		f(10) // a node without a snapshot writes one
		if err := errors.Join(fsys.RemoveAll("/b"), o.Snapshot()); err != nil {
			t.Fatal(err)
		}
		b.Now(func(_ string, err error) {
			if err == nil || !strings.Contains(err.Error(), "highwater.metadata.backup.dir") {
				t.Errorf("without the directory: %v", err)
			}
		})
		f(0)
		if err := fsys.Mkdir("/b"); err != nil {
			t.Fatal(err)
		}
		f(20)
	})
}
