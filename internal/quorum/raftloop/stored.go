package raftloop

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// Stored is the files of a metadata log that isn't open.
type Stored struct {
	FS     vfs.FS
	LogDir string // metadata.log.dir
}

// Path returns the directory with the segments and snapshots.
func (s Stored) Path() string { return s.LogDir + "/" + kafka.ClusterMetadataTopic + "-0" }

// Contents reports whether there may be records, a snapshot of some, and the checkpoint that the
// format command writes.
func (s Stored) Contents() (records, snapshot, formatted bool, err error) {
	entries, err := s.FS.List(s.Path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, false, false, fmt.Errorf("list %s: %w", s.Path(), err)
	}
	_, err = s.FS.Stat(s.LogDir + "/" + BootstrapFile)
	formatted = err == nil
	if !formatted && !errors.Is(err, fs.ErrNotExist) {
		return false, false, false, fmt.Errorf("look for %s: %w", BootstrapFile, err)
	}
	for _, e := range entries {
		if id, ok := ParseSnapshotName(e.Name()); ok {
			snapshot, formatted = snapshot || id.Offset > 0, formatted || id.Offset == 0
		}
		if !records && strings.HasSuffix(e.Name(), ".log") {
			st, err := s.FS.Stat(s.Path() + "/" + e.Name())
			records = err != nil || st.Size() > 0
		}
	}
	return records, snapshot, formatted, nil
}

// FirstVoters returns the voters with which the directory was formatted, if any.
func (s Stored) FirstVoters() raft.VoterSet { return FirstVoters(s.FS, s.LogDir) }

// NamesTopics reports whether the part that a start would keep may have a topic.
func (s Stored) NamesTopics() bool { return NamesTopics(s.FS, s.LogDir) }

// NamesBrokerBesides reports whether another broker may have registered in that part.
func (s Stored) NamesBrokerBesides(id kafka.BrokerID) bool {
	found := false
	err := ScanStored(s.FS, s.LogDir, func(value []byte) {
		var r schema.RegisterBrokerRecord
		if kind, version, body, err := schema.ReadFrameHeader(value); err == nil && kind == schema.IDRegisterBrokerRecord {
			found = found || schema.ReadAll(&r, body, version) != nil || kafka.BrokerID(r.BrokerID) != id
		}
	})
	return err != nil || found
}

// QuorumState reads quorum-state. The epoch is negative if the file is missing.
func (s Stored) QuorumState() (raft.Election, error) { return ReadQuorumState(s.FS, s.Path()) }

// SampleBatch returns an intact batch, if possible a committed one. It is nil if there is none.
func (s Stored) SampleBatch(committed kafka.Offset) (record.Batch, error) {
	return SampleBatch(s.FS, s.Path(), committed)
}

// BatchAfter returns the first intact batch that begins after offset. It is nil if there is none.
func (s Stored) BatchAfter(offset kafka.Offset) (record.Batch, error) {
	return batchAfter(s.FS, s.Path(), offset)
}

// IsDamage reports whether an error of Open is about the content of a file. An error of the disk
// isn't, and neither is a file of a later version.
func (Stored) IsDamage(err error) bool {
	damaged := errors.As(err, new(*logfile.CorruptError)) || errors.As(err, new(*SnapshotError))
	unreadable := errors.As(err, new(*fs.PathError)) && !errors.Is(err, fs.ErrNotExist)
	return damaged && !unreadable && !errors.As(err, new(*logfile.VersionError))
}

// SetAside renames the log's directory to …-stray, and returns that name.
//
// A controller's bootstrap.checkpoint moves into that directory first. With that file and no log,
// the node would look newly formatted after a crash, and would vote at once.
func (s Stored) SetAside(controller bool, unique [16]byte) (string, error) {
	if controller {
		err := s.FS.Rename(s.LogDir+"/"+BootstrapFile, s.Path()+"/"+BootstrapFile)
		if err == nil || errors.Is(err, fs.ErrNotExist) { // an earlier start may not have synced it
			err = errors.Join(s.FS.SyncDir(s.Path()), s.FS.SyncDir(s.LogDir))
		}
		if err != nil {
			return "", err
		}
	}
	aside := fmt.Sprintf("%s.%x-stray", s.Path(), unique)
	if err := s.FS.Rename(s.Path(), aside); err != nil {
		return "", err
	}
	return aside, s.FS.SyncDir(s.LogDir)
}
