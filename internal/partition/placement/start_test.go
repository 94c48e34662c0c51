package placement

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
)

func TestSetAsideStrays(t *testing.T) {
	w := newWorld(t)
	w.log(w.a, 0)
	w.log(w.a, 2)
	spared := w.log(w.a, 3)
	_, err := w.a.Create(kafka.TopicPartition{Topic: "t", Partition: 1}, kafka.TopicID{9}, storage.DefaultConfig(), t0)
	w.must(err)
	w.SetAsideStrays(w.image(w.a.ID, w.a.ID), w.a, func(l *storage.Log) bool { return l == spared })
	w.has("/a/t-0", "/a/t-1-stray", "/a/t-2-stray", "/a/t-3")
}

func TestSetAsideBroken(t *testing.T) {
	w := newWorld(t)
	for partition := range int32(2) {
		l := w.log(w.b, partition)
		w.must(w.b.TakeOffline(l))
		w.MarkBroken(l.Partition(), errDamaged)
	}
	w.SetAsideBroken(w.image(w.b.ID))
	w.has("/b/t-0", "/b/t-1-stray")
	if got := w.Broken(); len(got) != 1 || got[0] != tp || w.HolderOf(tp) != w.b {
		t.Errorf("broken: %v", got)
	}
}

// Of two equal logs, one is deleted only if the metadata names the directory of the other.
func TestResolveDuplicates(t *testing.T) {
	f := func(listed kafka.DirectoryID, want ...string) {
		t.Helper()
		w := newWorld(t)
		w.log(w.a, 0)
		w.log(w.b, 0)
		w.ResolveDuplicates(w.image(listed))
		w.has(want...)
	}
	f(dirID("/b"), "/a/t-0-delete", "/b/t-0")
	f(dirID("/c"), "/a/t-0", "/b/t-0-stray")
}

func TestResolveFutures(t *testing.T) {
	f := func(listed string, prepare func(*world), want ...string) {
		t.Helper()
		w := newWorld(t)
		_, err := w.b.CreateFuture(tp, topicID, [16]byte{}, storage.DefaultConfig(), t0)
		w.must(err)
		prepare(w)
		w.ResolveFutures(w.image(dirID(listed)))
		w.has(want...)
	}
	nothing := func(*world) {}
	f("/b", func(w *world) { w.log(w.a, 0) }, "/a/t-0", "/b/t-0-future")
	f("/b", func(w *world) { w.MarkBroken(tp, errDamaged) }, "/b/t-0-future")
	f("/b", nothing, "/b/t-0")
	f("/a", nothing, "/b/t-0-stray")
	f("/a", func(w *world) { w.fail(w.a) }, "/b/t-0-future")
	f("/z", nothing, "/b/t-0-future")
}
