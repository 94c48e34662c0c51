package logdirs

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var partition = kafka.TopicPartition{Topic: "t"}

// withKnownDamage closes a directory after it has found a batch with a flipped offset.
func withKnownDamage(t *testing.T, fsys *memfs.FS, path string) {
	now := time.UnixMilli(1)
	d := replicatest.Dir(t, fsys, path, kafka.DirectoryID{})
	must.Succeed(t, d.Begin())
	l, err := d.Create(partition, kafka.TopicID{1}, storage.DefaultConfig(), now)
	must.Succeed(t, err)
	for range 2 {
		for range 3 {
			v := recordtest.Validate(t, recordtest.Batch(t, recordtest.Plain(), 1, "v"), l.Config().Validation(partition, record.Client, now))
			_, err = l.AppendAsLeader(v, storage.LeaderAppend{Now: now, Origin: record.Client})
			v.Release()
			must.Succeed(t, err)
		}
		_, err = l.Seal(now)
		must.Succeed(t, err)
	}
	const lowestByteOfOffset = 7
	batchSize := l.Size() / 6
	must.Succeed(t, l.Flush(l.EndOffset()))
	must.Succeed(t, fsys.FlipBit(path+"/t-0/"+logfile.SegmentName(0, logfile.LogSuffix), 8*(batchSize+lowestByteOfOffset)))
	l.Health().Suspect(1)
	_, err = l.Health().CheckSuspects(func(int) error { return nil })
	must.Succeed(t, errors.Join(err, d.RepairQueue().SaveScrub(nil), d.Close(1)))
}

// A directory that returns must not serve a moved batch that it knew of.
func TestRevivalChecksKnownDamage(t *testing.T) {
	fsys := memfs.New()
	image, _ := metadatatest.NewDelta(t).Apply()
	must.Succeed(t, fsys.MkdirAll("/b"))
	must.Succeed(t, logfile.WriteMeta(fsys, "/b", logfile.Meta{Version: 1, ClusterID: "c", NodeID: 1, DirectoryID: kafka.UUID{0: 77}}))
	withKnownDamage(t, fsys, "/b")

	var log *storage.Log
	damaged, errEnough := 0, errors.New("the test ends the revival here")
	r := Revival{
		Path: "/b", ID: 1, ClusterID: "c", FS: fsys, Replicas: replica.NewSet(replicatest.Options(t, 1)),
		Image: func() *metadata.Image { return image },
		Step:  func(string) {},
		Open: func(path string) (*storage.Dir, error) {
			return replicatest.Dir(t, fsys, path, kafka.DirectoryID{}).Dir, nil
		},
		Recover: func(d *storage.Dir) (_ map[kafka.TopicPartition]error, err error) {
			must.Succeed(t, d.Begin())
			log, _, err = d.Open(logfile.PartitionDir{Name: "t-0", Partition: partition}, storage.DefaultConfig(), time.UnixMilli(1))
			return nil, err
		},
		Await: func(string, func() bool) error {
			damaged = len(log.Damage())
			return errEnough
		},
	}
	if _, err := r.Run(); !errors.Is(err, errEnough) || damaged == 0 {
		t.Errorf("before the controller is asked, the log knows %d damaged ranges: %v", damaged, err)
	}
}
