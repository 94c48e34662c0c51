package placement

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestMayReturnWith(t *testing.T) {
	w := newWorld(t)
	image := w.image(w.a.ID, w.b.ID, w.c.ID, kafka.DirLost, kafka.DirMigrating, kafka.DirUnassigned, kafka.DirLost)
	elsewhere := w.log(w.c, 6)
	w.fail(w.a)
	d := w.open("/a")
	f := func(want ...int32) {
		t.Helper()
		var got []int32
		for _, key := range w.MayReturnWith(image, d, Served{elsewhere.Partition(): elsewhere}) {
			got = append(got, key.Partition)
		}
		if !slices.Equal(got, want) {
			t.Errorf("partitions %v, want %v", got, want)
		}
	}
	f(0, 3, 4)
	w.fail(w.b) // it may have partition 4
	f(0, 3)
}

func TestDirectoryReturns(t *testing.T) {
	w := newWorld(t)
	w.fail(w.a)
	d, copied := w.open("/a"), w.log(w.b, 1)
	w.log(d, 0)
	w.log(d, 1)
	w.log(d, 9)
	w.SortOut(w.image(d.ID, w.b.ID, d.ID), d, nil, Served{copied.Partition(): copied})
	w.Replace(d)
	w.has("/a/t-0", "/a/t-1-stray", "/a/t-9-stray", "/b/t-1")
	if off := w.Offline(); len(off) > 0 || w.ReturnWith(tp, d) {
		t.Errorf("offline: %v; the log of %v is %v", off, tp, w.Log(tp))
	}
	gone := kafka.TopicPartition{Topic: "t", Partition: 2}
	if !w.ReturnWith(gone, d) || w.preferred[gone] != d {
		t.Errorf("%v doesn't begin empty in %s", gone, d.Name)
	}
}
