package storageloop

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// withWrittenLogs returns a loop whose only regular checkpoints are those of the periodic syncs.
func withWrittenLogs(t *testing.T, fsys *memfs.FS, logs int32) *Loop {
	d := openDir(t, fsys, "d")
	for p := range logs {
		log, err := d.Create(kafka.TopicPartition{Topic: "t", Partition: p}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		appendTo(t, log, 1, 0)
	}
	return New(Options{Dirs: []*storage.Dir{d}, Log: quiet, SyncInterval: time.Minute, RecoveryPointCheckpoint: time.Hour})
}

func TestPeriodicSyncsAreSpreadOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := memfs.New()
		l := withWrittenLogs(t, fsys, 200)
		l.Start()
		defer l.Stop()
		synced := func() int { return strings.Count(text(t, fsys, "d/recovery-point-offset-checkpoint"), " 1\n") }
		pass(62 * time.Second)
		if synced() == 0 || synced() > 60 {
			t.Errorf("the first round has synced %d logs", synced())
		}
		pass(20 * time.Second)
		if synced() != 200 {
			t.Errorf("%d logs are synced", synced())
		}
	})
}

func TestPeriodicSyncsBeginInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := withWrittenLogs(t, memfs.New(), 3500)
		l.Start()
		defer l.Stop()
		f := func(after time.Duration, want int) {
			t.Helper()
			pass(after)
			if _, waiting := l.dirs()[0].dir.PendingWork().SyncsDue(time.Now(), 0, 0); 3500-waiting != want {
				t.Errorf("%d logs are synced, want %d", 3500-waiting, want)
			}
		}
		f(55*time.Second+syncStep/10, 10)
		f(syncStep/2, 10)
		f(6*time.Second, 610)
	})
}

// A checkpoint lists all logs, so a large directory doesn't write one after each round.
func TestCheckpointsOfManyLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs, file = 4000, "d/recovery-point-offset-checkpoint"
		fsys := memfs.New()
		l := withWrittenLogs(t, fsys, logs)
		l.Start()
		defer l.Stop()
		pass(55 * time.Second)
		contents := map[string]bool{}
		for range 60 {
			pass(time.Second)
			if b, err := fsys.ReadFile(file, 1<<20); err == nil {
				contents[string(b)] = true
			}
		}
		pass(3 * time.Minute)
		if synced := strings.Count(text(t, fsys, file), " 1\n"); synced != logs || len(contents) > 5 {
			t.Errorf("%d checkpoints in the first minute, and the last one has %d synced logs", len(contents), synced)
		}
	})
}

// A busy log doesn't wait for the checkpoint of a large directory.
func TestBusyLogIsSavedAtOnce(t *testing.T) {
	d := withWrittenLogs(t, memfs.New(), 10).dirs()[0]
	f := func(spares int64, sinceLast time.Duration, want bool) {
		t.Helper()
		if got := d.worthSaving([]*storage.PeriodicSync{{Spares: spares}}, sinceLast); got != want {
			t.Errorf("%d bytes after %v: %t, want %t", spares, sinceLast, got, want)
		}
	}
	f(9*checkpointBytes, 9*checkpointPause, false)
	f(10*checkpointBytes, 0, true)
	f(0, 10*checkpointPause, true)
}
