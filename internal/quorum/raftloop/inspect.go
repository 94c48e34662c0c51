package raftloop

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// The functions in this file are for tools that read the metadata log's files without opening them
// as a replica. None of them modify anything.

// Suffixes of files that a crash can leave behind in the metadata log's directory.
const (
	PartSuffix    = partSuffix                       // a snapshot that was not finished
	DeletedSuffix = checkpointSuffix + deletedSuffix // a snapshot that was about to be removed
)

// ReadCheckpoint reads and checks a whole snapshot or bootstrap checkpoint: frames, checksums,
// header and footer. name is the file's name. ReadCheckpoint calls each for every batch of records.
// The batch's memory is valid until each returns. kraftVersion and voters come from the header.
func ReadCheckpoint(fsys vfs.FS, name string, id kafka.OffsetAndEpoch, each func(Batch) error) (kraftVersion int16, voters raft.VoterSet, err error) {
	r, err := openSnapshotFile(fsys, name, id)
	if err != nil {
		return 0, raft.VoterSet{}, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	for {
		b, ok, err := r.Next()
		if err == nil && ok {
			err = each(b)
		}
		if err != nil || !ok {
			return r.KRaftVersion, r.Voters, err
		}
	}
}

// Inspected is the content of one batch of the metadata log. It holds either records or control
// records.
type Inspected struct {
	Batch
	Control []raft.ControlAt
}

// InspectBatch checks and decodes one batch of the metadata log. If the batch is not compressed,
// the values refer to the memory of b.
func InspectBatch(b record.Batch) (Inspected, error) {
	info, err := inspect(b)
	if err != nil {
		return Inspected{}, err
	}
	p, err := payload(b)
	return Inspected{Batch: p, Control: info.Control}, err
}

// NamesTopics reports whether the metadata log in a log directory mentions any topic. It returns
// true if the log can't be opened, in which case the start returns the error.
func NamesTopics(base vfs.FS, dir string) bool {
	found := false
	err := ScanStored(base, dir, func(value []byte) {
		id, _, _, err := schema.ReadFrameHeader(value)
		found = found || (err == nil && id == schema.IDTopicRecord)
	})
	return err != nil || found
}

// ScanStored calls each for the records of the metadata log in a log directory. Without modifying
// anything, it reads the newest snapshot and the part of the log after it that a start would keep.
func ScanStored(base vfs.FS, dir string, each func(value []byte)) error {
	fsys, now := vfs.NewOverlay(base), time.Now()
	d, err := storage.OpenDir(dir, storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 16)})
	if err != nil {
		return err
	}
	defer d.Abandon() //nolint:errcheck // everything is in memory
	o := Options{FS: fsys, MetadataLogDir: dir, Rand: rand.New(rand.NewPCG(1, 1)), Scan: each}
	o.OpenLog = func(_ string, recoveryPoint kafka.Offset) (Log, error) {
		l, _, err := OpenStorageLog(d, &o, recoveryPoint, now)
		return l, err
	}
	r, err := OpenReplica(o, now, func(raft.Send) {})
	if err != nil {
		return err
	}
	return r.Close()
}
