package storageloop

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/vfs"
)

func TestPeriodicSyncsAreSpreadOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := vfs.NewMem()
		d := openDir(t, fsys, "d")
		for p := range int32(200) {
			log, err := d.Create(kafka.TopicPartition{Topic: "t", Partition: p}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			appendTo(t, log, 1, 0)
		}
		l := New(Options{Dirs: []*storage.Dir{d}, Log: quiet, SyncInterval: time.Minute, RecoveryPointCheckpoint: time.Hour})
		l.Start()
		defer l.Stop()
		synced := func() int { return strings.Count(text(t, fsys, "d/recovery-point-offset-checkpoint"), " 1\n") }
		if pass(62 * time.Second); synced() == 0 || synced() > 60 {
			t.Errorf("the first round has synced %d logs", synced())
		}
		if pass(20 * time.Second); synced() != 200 {
			t.Errorf("%d logs are synced", synced())
		}
	})
}
