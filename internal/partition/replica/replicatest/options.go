// Package replicatest provides helpers for tests that need a replica.Set.
package replicatest

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// Options returns the options of a broker with a single in-memory log directory. Its callbacks do
// nothing, except that Note fails the test; a test can replace the ones it needs.
func Options(t testing.TB, id kafka.BrokerID) replica.Options {
	t.Helper()
	unique := byte(0)
	return replica.Options{
		Sync: func(leaders []*replica.Replica) {
			replica.SyncLeaders(func() time.Time { return time.Time{} }, leaders)
		},
		StoreStart: func(r *replica.Replica) { replica.StoreStarts([]*replica.Replica{r}) },
		ID:         id, Dirs: []*replica.Dir{Dir(t, memfs.New(), "/d", metadatatest.Directory)}, LagMax: 30 * time.Second,
		Config: func(*metadata.Image, string) replica.TopicConfig {
			return replica.TopicConfig{Log: storage.DefaultConfig(), MinISR: 1}
		},
		Alter:    func(*replica.Replica, *replication.ISRChange) {},
		Failed:   func(*replica.Replica, error) {},
		Assigned: func(kafka.TopicIDPartition, kafka.DirectoryID, func()) {},
		Moving:   func(*replica.Replica) {},
		Rolled:   func(*storage.Log) {},
		Removed:  func(*storage.Dir, string, time.Duration) {},
		Note:     func(msg string, p kafka.TopicPartition, err error) { t.Errorf("%s: %v: %v", msg, p, err) },
		Unique:   func() [16]byte { unique++; return [16]byte{unique} },
	}
}

// Dir creates and opens a log directory.
func Dir(t testing.TB, fsys vfs.FS, path string, id kafka.DirectoryID) *replica.Dir {
	t.Helper()
	if err := fsys.MkdirAll(path); err != nil {
		t.Fatal(err)
	}
	d, err := storage.OpenDir(path, storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 100), ProducerExpiration: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return &replica.Dir{Dir: d, Name: path, ID: id}
}
