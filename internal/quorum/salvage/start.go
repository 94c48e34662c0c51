package salvage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

const metadataDir = kafka.ClusterMetadataTopic + "-0"

// NextEpoch returns the first epoch of the new quorum. It is negative if the epochs are used up.
func NextEpoch(copies []*Copy) kafka.LeaderEpoch {
	var highest kafka.LeaderEpoch
	for _, c := range copies {
		highest = max(highest, c.Epoch, c.Election.Epoch)
	}
	return highest + raft.RecoveryEpochStep
}

// Target is a controller of the new quorum.
type Target struct {
	Dir string // its metadata log directory, which contains a meta.properties
	// Voters contains the voters of the new quorum. They are written to the log if kraft.version is
	// above 0.
	Voters raft.VoterSet
	// Aside is the new name for an old metadata log in Dir. It must end in -stray because Kafka
	// accepts no other directories next to its logs.
	Aside string
}

// partDir is the directory in which Start prepares the new log. While it exists, no node can start.
const partDir = metadataDir + raftloop.UnfinishedSuffix

// HasLog reports whether a log directory may contain a metadata log, or one left by an interrupted
// Start. Read then says what is wrong with it.
func HasLog(fsys vfs.FS, dir string) bool {
	for _, name := range []string{metadataDir, partDir} {
		if _, err := fsys.Stat(dir + "/" + name); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}

// settle completes or undoes an interrupted Start. If the old log was already set aside, the new
// one replaces it. Otherwise the new one is removed.
func settle(fsys vfs.FS, dir string) error {
	part, log := dir+"/"+partDir, dir+"/"+metadataDir
	_, err := fsys.Stat(log)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = fsys.Stat(part + "/" + raftloop.QuorumStateFile); err == nil { // it is written last
			return fsys.Rename(part, log)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // the new log may be the only one
	}
	if err := fsys.RemoveAll(part); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Start creates the metadata log of a controller from a copy. The old log is left in place until
// the new one is complete. An interrupted call can be repeated.
func Start(fsys vfs.FS, c *Copy, epoch kafka.LeaderEpoch, t Target) error {
	if err := settle(fsys, t.Dir); err != nil {
		return err
	}
	part := t.Dir + "/" + partDir
	if err := fsys.Mkdir(part); err != nil {
		return fmt.Errorf("make %s: %w", part, err)
	}
	// The snapshot covers one more record than the copy, so no node can have the same log.
	id := kafka.OffsetAndEpoch{Offset: c.End + 1, Epoch: epoch}
	w, err := raftloop.CreateSnapshot(fsys, part, id, c.Written, t.Voters, c.KRaft)
	if err != nil {
		return err
	}
	var buf []byte
	err = c.Image.Write(metadata.WriteOptions{}, func(r schema.Record, version int16) (err error) {
		if buf, err = schema.AppendFrame(buf[:0], r, version); err != nil {
			return err
		}
		return w.Append(buf)
	})
	if err != nil {
		return errors.Join(err, w.Abort())
	}
	if err := w.Freeze(); err != nil {
		return err
	}
	e := raft.NoElection
	e.Epoch, e.KRaftVersion = epoch, c.KRaft
	for _, v := range t.Voters.Voters() {
		e.Voters = append(e.Voters, v.Key.ID)
	}
	if err := vfs.WriteFileAtomic(fsys, part, raftloop.QuorumStateFile, raftloop.AppendQuorumState(nil, e)); err != nil {
		return err
	}
	// The old log's recovery point would be interpreted as a sign of missing records.
	if err := storage.ForgetRecoveryPoint(fsys, t.Dir, kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}); err != nil {
		return err
	}
	old := t.Dir + "/" + metadataDir
	if _, err := fsys.Stat(old); err == nil {
		if err := fsys.Rename(old, t.Dir+"/"+t.Aside); err != nil {
			return fmt.Errorf("set %s aside: %w", old, err)
		}
	}
	if err := fsys.Rename(part, old); err != nil {
		return fmt.Errorf("rename %s: %w", part, err)
	}
	return fsys.SyncDir(t.Dir)
}
