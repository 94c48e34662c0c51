package storageloop

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A writeback that hangs must not delay an append, or count as a call that clients wait for.
func TestWritebackIsNoSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, pieces := openDir(t, memfs.New(), "d"), make(chan [2]int64)
		if err := dir.Begin(); err != nil {
			t.Fatal(err)
		}
		log, err := dir.Create(kafka.TopicPartition{Topic: "t"}, kafka.TopicID{1}, storage.DefaultConfig(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		l := New(Options{Dirs: []*storage.Dir{dir}, Log: quiet, WritebackBytes: 64 << 10, StartWriteback: func(_ vfs.File, from, to int64) error {
			pieces <- [2]int64{from >> 10, to >> 10}
			return nil
		}})
		l.Start()
		defer l.Stop()
		for sequence := int32(0); log.Size() < 300<<10; sequence++ {
			synctest.Wait()
			appendTo(t, log, 1, sequence)
		}
		if waiting, _ := dir.Waits().Count(); waiting > 0 {
			t.Errorf("%d calls wait", waiting)
		}
		for _, want := range [][2]int64{{0, 64}, {64, 128}, {128, 192}, {192, 288}} {
			select {
			case got := <-pieces:
				if got != want {
					t.Errorf("wrote back %v KB, want %v", got, want)
				}
			case <-time.After(time.Second):
				t.Errorf("no writeback of %v KB", want)
			}
		}
		pass(time.Second)
		if log.RecoveryPoint() > 0 {
			t.Errorf("the recovery point is %d", log.RecoveryPoint())
		}
	})
}
