package remote

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A question that waited for a stalled disk would hold up those about all other partitions.
func TestRetainedDuringAnAppend(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fsys, now := memfs.New(), time.UnixMilli(1000)
	d := replicatest.Dir(t, fsys, "d", kafka.DirectoryID{1})
	must(d.Begin())
	log, err := d.Create(kafka.TopicPartition{Topic: "t"}, kafka.TopicID{1}, storage.DefaultConfig(), now)
	must(err)
	builder := record.NewBuilder(record.DefaultBatchOptions(0))
	builder.Append(1000, nil, nil)
	batch, err := builder.Build()
	must(err)
	valid, err := record.Validate(batch, new(log.Config().Validation(log.Partition(), record.Client, now)))
	must(err)
	defer valid.Release()

	m, asked := &Manager{o: Options{Partitions: 1}, shards: []*shard{{}}}, false
	fsys.SetFault(func(memfs.Op) error {
		m.Retained(log, kafka.TopicID{1}, 0)
		asked = true
		return nil
	})
	if _, err = log.AppendAsLeader(valid, storage.LeaderAppend{Now: now, Origin: record.Client}); err != nil || !asked {
		t.Fatal(asked, err)
	}
}
