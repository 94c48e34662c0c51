package node

import (
	"fmt"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// BenchmarkLoadSnapshot loads a snapshot of a million partitions from a file. peakMB is the largest
// heap, including garbage.
func BenchmarkLoadSnapshot(b *testing.B) {
	fsys, id := osfs.New(b.TempDir()), kafka.OffsetAndEpoch{Offset: 2_000_000, Epoch: 1}
	if err := fsys.MkdirAll("d"); err != nil {
		b.Fatal(err)
	}
	w, err := raftloop.CreateSnapshot(fsys, "d", id, time.UnixMilli(1), raft.VoterSet{}, 0)
	if err != nil {
		b.Fatal(err)
	}
	const topics, partitions = 10_000, 100
	put := func(r schema.Record, version int16) {
		v, err := schema.AppendFrame(nil, r, version)
		if err == nil {
			err = w.Append(v)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	for n := range topics {
		topic := kafka.UUID{0: byte(n >> 8), 1: byte(n), 15: 200}
		put(&schema.TopicRecord{Name: fmt.Sprintf("topic-%06d", n), TopicID: topic}, 0)
		for p := range partitions {
			r := schema.NewPartitionRecord()
			r.TopicID, r.PartitionID, r.Leader, r.LeaderEpoch, r.PartitionEpoch = topic, int32(p), int32(p%9), 0, 0
			r.Replicas = []int32{int32(p % 9), int32((p + 1) % 9), int32((p + 2) % 9)}
			r.ISR = r.Replicas
			r.Directories = []kafka.UUID{{1: 3, 15: byte(p % 9)}, {1: 4, 15: byte(p % 9)}, {1: 5, 15: byte(p % 9)}}
			put(r, 2)
		}
	}
	if err := w.Freeze(); err != nil {
		b.Fatal(err)
	}
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for b.Loop() {
		l := newLoader(slog.New(slog.DiscardHandler))
		r, err := raftloop.OpenSnapshot(fsys, "d", id)
		if err != nil {
			b.Fatal(err)
		}
		if err := l.snapshot(r); err != nil {
			b.Fatal(err)
		}
		if err := r.Close(); err != nil {
			b.Fatal(err)
		}
		if image, _ := l.committed(); image.NumPartitions() != topics*partitions {
			b.Fatalf("%d partitions", image.NumPartitions())
		}
	}
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.HeapSys-before.HeapReleased)/1e6, "peakMB")
}
