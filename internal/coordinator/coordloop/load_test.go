package coordloop

import (
	"fmt"
	"log/slog"
	"runtime"
	"testing"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// BenchmarkReplay loads a million offsets, 100 partitions in each of 10,000 groups, and then the
// same groups with a single offset each. heap-B/group is the memory that remains in use.
func BenchmarkReplay(b *testing.B) {
	for _, partitions := range []int32{100, 1} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) { benchmarkReplay(b, 10_000, partitions) })
	}
}

func benchmarkReplay(b *testing.B, groups int, partitions int32) {
	opts := &Options[*group.Shard]{Records: schema.LogGroup, Logger: slog.New(slog.DiscardHandler)}
	w := &Runner[*group.Shard]{opts: opts}
	var log []byte
	for g := range groups {
		var records []coordinator.Record
		for p := range partitions {
			key, value := schema.NewOffsetCommitKey(), schema.NewOffsetCommitValue()
			key.Group, key.Topic, key.Partition = fmt.Sprint("group-", g), "orders", p
			value.Offset, value.TopicID = 5, kafka.TopicID{1}
			records = append(records, coordinator.Record{Key: key, Value: value, Version: 4})
		}
		if _, err := w.encode(records); err != nil {
			b.Fatal(err)
		}
		w.emptyBatch()
		w.addEncoded(&w.batch, t0)
		batch, err := w.batch.Build()
		if err != nil {
			b.Fatal(err)
		}
		record.Batch(batch).SetBaseOffset(kafka.Offset(g * int(partitions)))
		log = append(log, batch...)
	}
	heap := func() float64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	var r *Runner[*group.Shard]
	before := heap()
	b.ReportAllocs()
	b.SetBytes(int64(len(log)))
	for b.Loop() {
		r = &Runner[*group.Shard]{opts: opts, shard: group.New(group.Options{})}
		if err := r.replay(log); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric((heap()-before)/float64(groups), "heap-B/group")
	runtime.KeepAlive(r)
	runtime.KeepAlive(log)
}
