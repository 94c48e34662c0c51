package salvage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Copy is a copy of the metadata log in one log directory, as the node would read it at its next
// start.
type Copy struct {
	Dir  string
	Meta logfile.Meta
	// Election is the content of quorum-state.
	Election raft.Election
	// End is the log end offset, and Epoch the leader epoch of the last record.
	End   kafka.Offset
	Epoch kafka.LeaderEpoch
	// Shortened is set if the node had synced or committed records beyond End.
	Shortened bool
	// Written is the time when the last record was written.
	Written time.Time
	// KRaft and Voters are the latest kraft.version and voters in the log. At level 0, the log
	// doesn't contain the voters.
	KRaft  int16
	Voters raft.VoterSet
	// Image is the metadata image at End.
	Image *metadata.Image
}

// ErrNone indicates that a log directory contains no metadata at all: it was wiped, or the node
// keeps its metadata in another directory.
var ErrNone = errors.New("it has no metadata: its directory __cluster_metadata-0 is missing, or has neither a segment nor a snapshot above offset 0")

// Read reads the copy in a log directory without modifying it. The node that owns the directory
// must not be running.
func Read(base vfs.FS, dir string, now time.Time) (c *Copy, err error) {
	c = &Copy{Dir: dir}
	if c.Meta, err = logfile.ReadMeta(base, dir); err != nil {
		return nil, err
	}
	fsys := vfs.NewOverlay(base)
	if err := settle(fsys, dir); err != nil {
		return nil, err
	}
	d, err := storage.OpenDir(dir, storage.Options{FS: fsys, Files: storage.NewFiles(fsys, 16)})
	if err != nil {
		return nil, err
	}
	defer d.Abandon() //nolint:errcheck // everything is in memory

	synced := d.Checkpoints().RecoveryPoint(kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic})
	delta := metadata.NewDelta(metadata.Empty())
	var replay error
	var log raftloop.Log
	o := raftloop.Options{
		NodeID: c.Meta.NodeID, DirectoryID: c.Meta.DirectoryID, ClusterID: c.Meta.ClusterID,
		FS: fsys, MetadataLogDir: dir, Rand: rand.New(rand.NewPCG(1, 1)),
		Scan: func(value []byte) {
			if replay == nil {
				replay = delta.ReplayBytes(metadata.Provenance{}, value)
			}
		},
	}
	o.OpenLog = func(_ string, recoveryPoint kafka.Offset) (raftloop.Log, error) {
		l, _, err := raftloop.OpenStorageLog(d, &o, recoveryPoint, now)
		log = l
		return l, err
	}
	// Read quorum-state first, because the replica writes it again.
	if c.Election, err = raftloop.ReadQuorumState(fsys, dir+"/"+metadataDir); err != nil {
		return nil, err
	}
	r, err := raftloop.OpenReplica(o, now, func(raft.Send) {})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if replay != nil {
		return nil, fmt.Errorf("%s: %w", dir, replay)
	}
	c.Image, _ = delta.Apply()
	c.End = log.EndOffset()
	c.Shortened = c.End < max(synced, c.Election.Committed) || c.Election.TornLog || raftloop.EndsAtTear(log)
	if c.End == 0 || c.Image.IsEmpty() {
		return nil, ErrNone
	}
	c.Voters, c.KRaft = r.VotersAtEnd()
	if id, ok := r.LatestSnapshot(); ok {
		s, err := raftloop.OpenSnapshot(fsys, dir+"/"+metadataDir, id)
		if err != nil {
			return nil, err
		}
		c.Epoch, c.Written = id.Epoch, s.LastTimestamp
		if err := s.Close(); err != nil {
			return nil, err
		}
	}
	if log.StartOffset() == c.End {
		return c, nil
	}
	b, err := log.Read(c.End-1, 1)
	if err != nil {
		return nil, err
	}
	batch, _, err := record.Next(b)
	if err != nil || batch == nil {
		return nil, fmt.Errorf("%s: read the last batch: %w", dir, err)
	}
	c.Epoch, c.Written = batch.PartitionLeaderEpoch(), time.UnixMilli(batch.MaxTimestamp())
	return c, nil
}
