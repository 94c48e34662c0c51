package liveness

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// twoDirs returns a broker whose drive has the metadata log, and which has a healthy directory too.
func twoDirs(t *testing.T) *world {
	w := newWorld(t, 2)
	w.drive.Logs, w.drive.Metadata, w.drive.ID = true, true, kafka.DirectoryID{1}
	w.drive.others = []Sample{{Name: "healthy", ID: kafka.DirectoryID{2}, Logs: true}}
	return w
}

// useHealthyDir keeps that directory under load for some rounds, and then checks its verdict.
func (w *world) useHealthyDir(rounds int, wantBypass bool) {
	w.t.Helper()
	for range rounds {
		w.drive.others[0].Bytes += 100 * mb
		w.beside(1, fastDisk(0))
		w.Probed(w.dir("healthy").began, "healthy", true)
	}
	// A broker that learns no metadata assigns no directory to a new replica.
	for _, id := range []kafka.DirectoryID{w.drive.others[0].ID, kafka.DirUnassigned} {
		if d := w.own.Of(id); (d.HasBetterPeer && fastDisk(0).CanReplace(d)) != wantBypass {
			w.t.Fatalf("want a bypass: %v, but directory %v is %+v", wantBypass, id, d)
		}
	}
	if w.Impaired("healthy") != wantBypass {
		w.t.Fatalf("writes with acks=1 wait for followers: %v", !wantBypass)
	}
}

func TestHangingMetadataLogCountsForAllDirectories(t *testing.T) {
	for _, hasReplicas := range []bool{true, false} {
		w := twoDirs(t)
		w.drive.Logs, w.drive.call = hasReplicas, time.Hour
		w.useHealthyDir(4, false)
		w.useHealthyDir(3, true)
		for range 100 { // late looks are no evidence that it has ended
			w.now = w.now.Add(2 * step)
			w.run(10 * time.Millisecond)
		}
		w.useHealthyDir(3, true)
		w.drive.Writes.Ended++ // nor is a single call
		w.useHealthyDir(2, true)
		w.drive.call = 0
		w.useHealthyDir(14, false)
	}
}

func TestOtherStallsSpareHealthyDirectory(t *testing.T) {
	f := func(metadata bool, call time.Duration, load int64) {
		t.Helper()
		w := twoDirs(t)
		w.drive.Metadata, w.drive.call, w.drive.load = metadata, call, load
		for range 30 {
			w.useHealthyDir(1, false)
		}
	}
	f(false, time.Hour, 0)
	f(true, 3*time.Second, 0)      // slow
	f(true, 8*time.Second, 100*mb) // busy
}
