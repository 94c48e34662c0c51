package placement

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// listedIn returns a partition that broker 2 leads, with broker 1 in the ISR.
func listedIn(dir kafka.DirectoryID) *metadata.Partition {
	both := []kafka.BrokerID{1, 2}
	return &metadata.Partition{Replicas: both, ISR: both, Leader: 2, Directories: []kafka.DirectoryID{dir, {}}}
}

func TestCandidates(t *testing.T) {
	f := func(name string, listed kafka.DirectoryID, want string, prepare func(*world, *metadata.Partition)) {
		t.Helper()
		w, p := newWorld(t), listedIn(listed)
		prepare(w, p)
		dirs, err := w.Candidates(tp, p)
		var got []string
		for _, d := range dirs {
			got = append(got, d.Name)
		}
		switch {
		case IsDirOffline(err):
			got = append(got, "offline")
		case IsDirMissing(err):
			got = append(got, "missing")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, %v; want %q", name, got, err, want)
		}
	}
	nothing := func(*world, *metadata.Partition) {}
	failA := func(w *world, _ *metadata.Partition) { w.fail(w.a) }
	nowhere, gone := kafka.DirUnassigned, dirID("/z")

	f("new", nowhere, "/a /b /c", nothing)
	f("fewest logs first", nowhere, "/b /c /a", func(w *world, _ *metadata.Partition) { w.log(w.a, 1) })
	f("a stalled directory last", nowhere, "/c /a /b", func(w *world, _ *metadata.Partition) { w.log(w.a, 1); w.stalled = "/b" })
	f("cordoned", nowhere, "/a /c", func(w *world, _ *metadata.Partition) { w.cordon = "/b" })
	f("new beside an offline directory", nowhere, "/b /c", failA)
	f("listed", dirID("/b"), "/b", failA)
	f("preferred", dirID("/b"), "/c", func(w *world, _ *metadata.Partition) { w.Prefer(tp, w.c) })
	f("preferred, but offline", dirID("/b"), "/b", func(w *world, _ *metadata.Partition) { w.Prefer(tp, w.c); w.fail(w.c) })
	f("listed in an offline directory", dirID("/a"), "offline", failA)
	f("in an unknown directory, beside an offline one", kafka.DirMigrating, "offline", failA)
	f("a missing disk, in the ISR", gone, "missing", nothing)
	f("a missing disk, without a leader", gone, "missing", func(_ *world, p *metadata.Partition) { p.ISR, p.Leader = nil, kafka.NoBroker })
	f("a missing disk, and a leader to copy", gone, "/a /b /c", func(_ *world, p *metadata.Partition) { p.ISR = p.ISR[1:] })
	f("known to lack records", extension.IncompleteDir(9), "/a /b /c", nothing)
}

func TestCreateForgetsPreference(t *testing.T) {
	w := newWorld(t)
	w.Prefer(tp, w.c)
	_, err := w.Create(t0, tp, topicID, listedIn(dirID("/a")), storage.DefaultConfig())
	w.must(err)
	w.has("/c/t-0")
	if len(w.preferred) != 0 {
		t.Errorf("still remembered: %v", w.preferred)
	}
}

// Otherwise the empty log would look whole, and could be elected.
func TestCreateRemembersLostEnd(t *testing.T) {
	w := newWorld(t)
	l, err := w.Create(t0, tp, topicID, listedIn(extension.IncompleteDir(9)), storage.DefaultConfig())
	w.must(err)
	if end := l.Health().MissingEnd(); end != 9 {
		t.Errorf("the missing end is %d", end)
	}
}

func TestCandidatesAvoidNearlyFullDisks(t *testing.T) {
	f := func(want string, usedPercent ...int) {
		t.Helper()
		var open []*Dir
		for i, path := range []string{"/a", "/b", "/c"} {
			w := &world{t: t, fsys: memfs.New()}
			d := w.open(path)
			file, err := w.fsys.Create("/filler")
			w.must(err)
			_, err = file.WriteAt(make([]byte, usedPercent[i]*10_000), 0)
			w.must(err)
			w.fsys.SetCapacity(1_000_000)
			_, _, err = d.Space().Stat()
			w.must(err)
			open = append(open, d)
		}
		dirs, err := New(Options{ID: 1, Open: open, TakesChanges: func(*Dir) bool { return true }}).Candidates(tp, listedIn(kafka.DirUnassigned))
		got := ""
		for _, d := range dirs {
			got += d.Name
		}
		if got != want || err != nil {
			t.Errorf("%v: %s, %v; want %s", usedPercent, got, err, want)
		}
	}
	f("/a/b/c", 79, 10, 50)
	f("/b/c/a", 81, 79, 10)
	f("/c/b/a", 94, 88, 82)
	f("/a/b/c", 84, 83, 82)
}
