package storage

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// Logs is complete and sorted after any changes, and leaves its earlier results alone.
func TestLogsAfterChanges(t *testing.T) {
	fsys, random := memfs.New(), rand.New(rand.NewPCG(1, 2))
	if err := fsys.Mkdir("/d"); err != nil {
		t.Fatal(err)
	}
	d, err := OpenDir("/d", Options{FS: fsys, Files: NewFiles(fsys, 10)})
	if err != nil {
		t.Fatal(err)
	}
	var got, want []*Log
	for i := range 400 {
		p := kafka.TopicPartition{Topic: fmt.Sprint("t", random.IntN(10)), Partition: random.Int32N(30)}
		if i >= 200 { // the same partition comes and goes between two calls
			p = kafka.TopicPartition{Topic: "t5", Partition: random.Int32N(2)}
		}
		if l := d.Log(p); l != nil {
			_, err = d.Delete(l, [16]byte{byte(i), byte(i >> 8)})
		} else if i%3 == 0 { // it has moved here from another directory
			if l, err = d.CreateFuture(p, kafka.TopicID{1}, [16]byte{1}, DefaultConfig(), time.Unix(1, 0)); err == nil {
				err = l.TakeOver(nil)
			}
		} else {
			_, err = d.Create(p, kafka.TopicID{1}, DefaultConfig(), time.Unix(1, 0))
		}
		if err != nil {
			t.Fatal(err)
		}
		if random.IntN(4) > 0 {
			continue
		}
		next := d.Logs()
		if !slices.Equal(got, want) {
			t.Fatalf("step %d changed an earlier list", i)
		}
		got, want = next, slices.SortedFunc(maps.Values(d.logs), compareLogs)
		if !slices.Equal(got, want) {
			t.Fatalf("wrong list after step %d", i)
		}
	}
}

// BenchmarkLogsAfterCreate lists the logs after 100 were added, as a checkpoint does.
func BenchmarkLogsAfterCreate(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			d := &Dir{logs: map[kafka.TopicPartition]*Log{}}
			addTopic := func() {
				name := fmt.Sprint("t", len(d.logs))
				for i := range int32(100) {
					if err := d.register(&Log{folder: folder{partition: kafka.TopicPartition{Topic: name, Partition: i}}}); err != nil {
						b.Fatal(err)
					}
				}
			}
			for len(d.logs) < n {
				addTopic()
			}
			before := d.Logs()
			b.ReportAllocs()
			for b.Loop() {
				d.pendingWork.logs = nil
				addTopic()
				d.Logs()
				for _, l := range d.pendingWork.logs { // back to n logs
					delete(d.logs, l.partition)
				}
				d.sorted = before
			}
		})
	}
}
