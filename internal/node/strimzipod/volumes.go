package strimzipod

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
)

// Strimzi's users move the metadata log by marking another volume, which changes metadata.log.dir.
//
// The obvious way is to drop the old log, and fetch the metadata again. But a controller is ready
// before it has caught up, so a roll can empty a majority. A sole controller has nobody to fetch
// from. And on a newly formatted volume, a controller would look new and vote at once.
//
// So the log moves, with quorum-state and its recovery point:
//
//  1. Copy it to the new volume, under a name that neither Kafka nor Highwater reads.
//  2. Rename the copy.
//  3. Compare the bytes, and set the old log aside.
//
// After a crash there is one log, or two equal ones. No marker is needed, so it doesn't matter if
// Kafka ran in between, or if the user has chosen yet another volume.

// Volumes is a node's log directories before its start.
type Volumes struct {
	FS          vfs.FS
	Dirs        []string // with MetadataDir
	MetadataDir string
	Controller  bool
	Unique      func() [16]byte
	Warn        func(text string)
}

// Prepare calls format, and brings the metadata log to MetadataDir. format must fail for the
// directories of another node or cluster.
func (v Volumes) Prepare(format func() error) error {
	target := v.logIn(v.MetadataDir)
	var logs []raftloop.Stored
	formatted := false
	for _, dir := range v.Dirs {
		// A failed disk counts as one without a log. If the log was there, it now counts as lost.
		if _, err := v.FS.Stat(v.logIn(dir).Path()); err == nil {
			logs = append(logs, v.logIn(dir))
		} else if dir == v.MetadataDir && !logfile.IsNotExist(err) {
			return err
		}
		_, err := v.FS.Stat(dir + "/" + logfile.MetaFile)
		formatted = formatted || !logfile.IsNotExist(err)
	}
	if len(logs) == 0 && v.Controller {
		if err := v.noteAbsence(formatted); err != nil {
			return err
		}
	}
	if err := format(); err != nil {
		return err
	}
	for _, from := range logs {
		if from.LogDir == v.MetadataDir {
			continue
		}
		if err := v.move(from, target); err != nil {
			return fmt.Errorf("move the metadata log from %s to %s: %w", from.LogDir, v.MetadataDir, err)
		}
	}
	return nil
}

func (v Volumes) logIn(dir string) raftloop.Stored { return raftloop.Stored{FS: v.FS, LogDir: dir} }

// noteAbsence records why a controller has no log, because formatting hides the difference.
//
// If it has a formatted volume, it has lost the log with another one. A recovery point makes the
// start see that, so it votes only when it has caught up. A new controller gets an empty log, so
// that an interrupted formatting doesn't look like such a loss.
func (v Volumes) noteAbsence(formatted bool) error {
	if err := v.FS.MkdirAll(v.MetadataDir); err != nil {
		return err
	}
	var err error
	if formatted {
		v.Warn("This controller has a formatted volume, but none has its metadata log.")
		_, err = v.recoveryPoint(v.MetadataDir, func(old kafka.Offset) kafka.Offset { return max(old, 1) })
	} else {
		err = v.FS.Mkdir(v.logIn(v.MetadataDir).Path())
	}
	return errors.Join(err, v.FS.SyncDir(v.MetadataDir), v.FS.SyncDir(path.Dir(v.MetadataDir)))
}

func (v Volumes) move(from, to raftloop.Stored) (err error) {
	for _, dir := range []string{from.LogDir, to.LogDir} {
		lock, failed := v.FS.Lock(dir + "/" + logfile.LockFile)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, lock.Unlock()) }()
	}
	needed, err1 := used(from)
	taken, err2 := used(to)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if !taken {
		if err := v.replace(from, to); err != nil {
			return err
		}
	}
	// An earlier attempt may have ended before it synced these names.
	if err := errors.Join(v.FS.SyncDir(to.LogDir), v.FS.SyncDir(path.Dir(to.LogDir))); err != nil {
		return err
	}
	if needed {
		old, err1 := digests(v.FS, from.Path())
		copied, err2 := digests(v.FS, to.Path())
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		if !maps.Equal(old, copied) {
			return errors.New("both have a log, and they differ; move the one that this node didn't use last out of its directory")
		}
	}
	aside, err := from.SetAside(false, v.Unique())
	if err != nil {
		return err
	}
	v.Warn(fmt.Sprintf("The metadata log is now in %s. The old one is in %s, which you can delete once the node has caught up.", to.LogDir, aside))
	_, err = v.recoveryPoint(from.LogDir, func(kafka.Offset) kafka.Offset { return 0 })
	return err
}

// used reports whether a log has more than formatting writes.
func used(s raftloop.Stored) (bool, error) {
	if _, err := s.FS.Stat(s.Path() + "/" + raftloop.QuorumStateFile); !logfile.IsNotExist(err) {
		return true, err
	}
	records, snapshot, _, err := s.Contents()
	return records || snapshot, err
}

// replace puts a copy of a log in the place of one that is missing or unused.
func (v Volumes) replace(from, to raftloop.Stored) error {
	unfinished := fmt.Sprintf("%s.%032d-stray", to.Path(), 0)
	if err := v.FS.RemoveAll(unfinished); err != nil {
		return err
	}
	if err := copyFiles(v.FS, from.Path(), unfinished); err != nil {
		return errors.Join(err, v.FS.RemoveAll(unfinished)) // it may have filled the volume
	}
	synced, err := v.recoveryPoint(from.LogDir, func(old kafka.Offset) kafka.Offset { return old })
	if err != nil {
		return err
	}
	if _, err := v.recoveryPoint(to.LogDir, func(kafka.Offset) kafka.Offset { return synced }); err != nil {
		return err
	}
	if _, err := to.SetAside(false, v.Unique()); err != nil && !logfile.IsNotExist(err) {
		return err
	}
	return v.FS.Rename(unfinished, to.Path())
}

// recoveryPoint changes and returns the metadata log's recovery point in a directory. 0 means none.
// Like a start, it drops what is damaged in the checkpoint.
func (v Volumes) recoveryPoint(dir string, change func(old kafka.Offset) kafka.Offset) (kafka.Offset, error) {
	text, err := v.FS.ReadFile(dir+"/"+logfile.RecoveryPointsFile, logfile.MaxCheckpointSize)
	if err != nil && !logfile.IsNotExist(err) {
		return 0, err
	}
	points, err := logfile.DecodeOffsets(text)
	if err != nil {
		points = nil
	} else if logfile.EndsInsideLine(text) {
		logfile.DropLastLine(text, points)
	}
	own := kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}
	point := change(points[own])
	if point == points[own] {
		return point, nil
	}
	var entries []logfile.CheckpointEntry
	for p, offset := range points {
		if p != own {
			entries = append(entries, logfile.CheckpointEntry{Partition: p, Offset: offset})
		}
	}
	if point > 0 {
		entries = slices.Insert(entries, 0, logfile.CheckpointEntry{Partition: own, Offset: point})
	}
	return point, vfs.WriteFileAtomic(v.FS, dir, logfile.RecoveryPointsFile, logfile.EncodeOffsets(entries))
}
