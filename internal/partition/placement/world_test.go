package placement

import (
	"errors"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var (
	t0      = time.UnixMilli(1_700_000_000_000)
	tp      = kafka.TopicPartition{Topic: "t"}
	topicID = metadatatest.TopicID(1)

	errDamaged = errors.New("damaged")
)

// world has the directories /a, /b and /c of broker 1, in memory. The tests of package replica
// cover them together with replicas, moves and power failures.
type world struct {
	*Dirs
	t       *testing.T
	fsys    *memfs.FS
	a, b, c *Dir

	cordon, stalled string // the path of such a directory
}

func dirID(path string) kafka.DirectoryID { return kafka.DirectoryID{0: path[1], 15: 100} }

func newWorld(t *testing.T) *world {
	w := &world{t: t, fsys: memfs.New()}
	w.a, w.b, w.c = w.open("/a"), w.open("/b"), w.open("/c")
	unique := byte(0)
	w.Dirs = New(Options{
		ID: 1, Open: []*Dir{w.a, w.b, w.c},
		Cordoned:     func(path string) bool { return path == w.cordon },
		TakesChanges: func(d *Dir) bool { return d.Name != w.stalled },
		Removed:      func(*storage.Dir, string, time.Duration) {},
		Note:         func(msg string, p kafka.TopicPartition, err error) { t.Logf("%s: %v: %v", msg, p, err) },
		Unique:       func() [16]byte { unique++; return [16]byte{unique} },
	})
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) open(path string) *Dir {
	w.t.Helper()
	w.must(w.fsys.MkdirAll(path))
	d, err := storage.OpenDir(path, storage.Options{FS: w.fsys, Files: storage.NewFiles(w.fsys, 10)})
	w.must(err)
	return &Dir{Dir: d, ID: dirID(path), Name: path}
}

// fail takes a directory offline, so that it can be opened again.
func (w *world) fail(d *Dir) {
	_ = d.Fail(errors.New("the disk has failed"))
	_ = d.Abandon() // both return that error
}

// log creates an empty log of the topic t.
func (w *world) log(d *Dir, partition int32) *storage.Log {
	w.t.Helper()
	l, err := d.Create(kafka.TopicPartition{Topic: "t", Partition: partition}, topicID, storage.DefaultConfig(), t0)
	w.must(err)
	return l
}

// image has a partition of t for each directory, in which it places broker 1's replica.
func (w *world) image(dirs ...kafka.DirectoryID) *metadata.Image {
	d := metadatatest.NewDelta(w.t)
	metadatatest.Replay(w.t, d, metadatatest.Topic(1, "t"))
	for i, dir := range dirs {
		p := metadatatest.Partition(1, int32(i), 1, 2)
		p.Directories = []kafka.DirectoryID{dir, metadatatest.Directory}
		metadatatest.Replay(w.t, d, p)
	}
	image, _ := d.Apply()
	return image
}

var randomPart = regexp.MustCompile(`\.[0-9a-f]{32}`)

// has checks the directories of all logs. It leaves out the random part of a name, as in
// /a/t-0-stray.
func (w *world) has(want ...string) {
	w.t.Helper()
	var got []string
	for _, d := range w.All() {
		entries, err := w.fsys.List(d.Name)
		w.must(err)
		for _, e := range entries {
			if e.IsDir() {
				got = append(got, d.Name+"/"+randomPart.ReplaceAllString(e.Name(), ""))
			}
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("logs %q, want %q", got, want)
	}
}
