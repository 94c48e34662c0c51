package raftloop

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/fork"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Rewind gives up the end of a metadata log, although it was committed. See package fork.
//
// A running node can't do that, because it may have applied those records, or loaded a snapshot
// with them. So the replica ends with a ForkError, and the log is rewound before it runs again.
type Rewind struct {
	// From is the log's end. If it has changed, the decision was about other records.
	From kafka.Offset
	To   kafka.Offset
}

// ForkError ends a replica whose leader has the beginning of its log, but lacks the end.
type ForkError struct {
	Rewind Rewind
	// Changes describes what the rewind would lose. It is empty if nothing of that matters.
	Changes string
	first   kafka.Offset // the first offset that the leader lacks
	logDir  string
}

func (e *ForkError) Unwrap() error { return ErrOtherHistory }

func (e *ForkError) Error() string {
	lacks := fmt.Sprintf("%v: its leader lacks the metadata at offsets %d to %d", ErrOtherHistory, e.first, e.Rewind.From-1)
	if e.Changes != "" {
		lacks += ", with " + e.Changes
	}
	return fmt.Sprintf("%s. Probably the controllers were restored from older snapshots or backups than this node, or most of them lost their disks. "+
		"This node stops, and keeps its metadata and partitions. To keep those changes, see highwater help metadata-rewind. "+
		"To go on without them, run this command and start the node again: highwater metadata-rewind --from %d --to %d %s",
		lacks, e.Rewind.From, e.Rewind.To, e.logDir)
}

// HarmlessRewind returns the rewind with which a replica that ended with err may be opened again
// without asking the operator. It returns nil if there is none.
func HarmlessRewind(err error) *Rewind {
	if e, ok := errors.AsType[*ForkError](err); ok && e.Changes == "" && e.Rewind.To > 0 {
		return &e.Rewind
	}
	return nil
}

// forkedAt returns the ForkError for the records from an offset on. It includes those above the
// saved high watermark, which is some seconds old.
func (r *Replica) forkedAt(offset kafka.Offset) error {
	tail := fork.NewTail(r.opt.NodeID)
	if err := r.scanAll(tail.Learn); err != nil {
		return err
	}
	found, err := r.scan(offset, tail.Add)
	if err != nil {
		return err
	}
	for _, c := range found.control {
		if _, ok := c.Record.(raft.Voters); ok {
			tail.AddVoters()
		}
	}
	e := &ForkError{Rewind: Rewind{From: r.log.EndOffset(), To: offset}, Changes: tail.Changes(), first: offset, logDir: r.opt.MetadataLogDir}
	if offset < r.lowestRewind() {
		e.Rewind.To = 0 // the node must fetch all metadata again
	}
	return e
}

// Rewind rewinds the log of a stopped node, and returns the name under which it has kept the
// records. A rewind to 0 sets the whole directory aside, under a name made from unique.
func (s Stored) Rewind(w Rewind, unique [16]byte, now time.Time) (saved string, err error) {
	dir, err := storage.OpenDir(s.LogDir, storage.Options{FS: s.FS, Files: storage.NewFiles(s.FS, 16)})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, dir.Abandon()) }()
	r := &Replica{opt: Options{FS: s.FS}, dir: s.Path()}
	if err := r.findSnapshots(); err != nil {
		return "", err
	}
	if r.log, _, err = OpenStorageLog(dir, &r.opt, r.latest.Offset, now); err != nil {
		return "", err
	}
	if w.To > 0 {
		saved, err = r.rewind(now, w)
		return saved, errors.Join(err, r.log.Close())
	}
	if err := errors.Join(r.checkLogEnd(w), r.log.Close()); err != nil {
		return "", err
	}
	return s.SetAside(true, unique)
}

// AcceptLoss lets the next start of the only voter go on with the intact beginning of its log, as
// after a power failure. Any other voter would then vote without records that it has acknowledged.
func (s Stored) AcceptLoss() (err error) {
	lock, err := s.FS.Lock(s.LogDir + "/" + logfile.LockFile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Unlock()) }()
	election, err := s.QuorumState()
	if err != nil {
		return err
	}
	if election.Committed > 0 || len(election.Voters) > 1 { // the only voter saves no high watermark
		return errors.New("this node is not the only voter: name the controllers in its file, and start it while they run, so that it fetches the metadata")
	}
	return storage.ForgetRecoveryPoint(s.FS, s.LogDir, metadataPartition)
}

func (r *Replica) checkLogEnd(w Rewind) error {
	if end := r.log.EndOffset(); end != w.From {
		return fmt.Errorf("the log in %s ends at offset %d, not at %d: start the node, and use the offsets that it names if it stops again", r.dir, end, w.From)
	}
	return nil
}

// rewind runs before raft starts, and returns the file with the removed records. The truncation
// comes last. After a crash before it, the log is complete, and the rewind can be repeated.
func (r *Replica) rewind(now time.Time, w Rewind) (saved string, err error) {
	if err := r.checkLogEnd(w); err != nil {
		return "", err
	}
	oldest := r.lowestRewind()
	if w.To < oldest || w.To >= w.From {
		return "", fmt.Errorf("the log in %s has the offsets %d to %d, and not %d", r.dir, oldest, w.From-1, w.To)
	}
	election, err := ReadQuorumState(r.opt.FS, r.dir)
	if err != nil {
		return "", err
	}
	if saved, err = r.saveTail(w); err != nil {
		return "", err
	}
	if err := r.dropSnapshotsAbove(w.To); err != nil {
		return "", err
	}
	if election.Committed > w.To {
		election.Committed = w.To
		if err := vfs.WriteFileAtomic(r.opt.FS, r.dir, QuorumStateFile, AppendQuorumState(nil, election)); err != nil {
			return "", fmt.Errorf("write %s/%s: %w", r.dir, QuorumStateFile, err)
		}
	}
	if err := r.log.Truncate(now, w.To); err != nil {
		return "", err
	}
	return saved, r.log.Flush()
}

// lowestRewind returns the lowest offset at which the log can end. The first segment may begin
// below the oldest snapshot, but no start could use those records.
func (r *Replica) lowestRewind() kafka.Offset {
	start := r.log.StartOffset()
	if start > 0 && len(r.snapshots) > 0 {
		return max(start, r.snapshots[0].id.Offset)
	}
	return start
}

// saveTail copies the records that a rewind removes to a file like those of partitions.
func (r *Replica) saveTail(w Rewind) (string, error) {
	var tail []byte
	var last record.Batch
	for offset := w.To; offset < w.From; offset = last.NextOffset() {
		buf, err := r.log.Read(offset, deliverBytes)
		if err != nil {
			return "", err
		}
		if err := checkBatches(buf, offset); err != nil {
			return "", fmt.Errorf("%s: %w", r.dir, err)
		}
		tail = append(tail, buf...)
		for len(buf) > 0 {
			if last, buf, err = record.Next(buf); err != nil {
				return "", err
			}
		}
	}
	name := fmt.Sprintf("%s.to-%d.epoch-%d%s", logfile.SegmentName(w.To, ""), w.From-1, last.PartitionLeaderEpoch(), storage.DivergedSuffix)
	if err := vfs.WriteFileAtomic(r.opt.FS, r.dir, name, tail); err != nil {
		return "", fmt.Errorf("write %s/%s: %w", r.dir, name, err)
	}
	return r.dir + "/" + name, nil
}

// dropSnapshotsAbove removes the snapshots that contain the record at offset. It first reads the
// snapshot that takes their place.
func (r *Replica) dropSnapshotsAbove(offset kafka.Offset) error {
	kept := len(r.snapshots)
	for kept > 0 && r.snapshots[kept-1].id.Offset > offset {
		kept--
	}
	r.latest, r.hasLatest = kafka.OffsetAndEpoch{}, kept > 0
	if r.hasLatest {
		r.latest = r.snapshots[kept-1].id
		if _, err := verifySnapshot(r.opt.FS, r.dir+"/"+SnapshotName(r.latest), r.latest, nil); err != nil {
			return err
		}
	}
	for _, s := range r.snapshots[kept:] {
		if err := r.opt.FS.Remove(r.dir + "/" + SnapshotName(s.id)); err != nil {
			return fmt.Errorf("remove snapshot %v: %w", s.id, err)
		}
	}
	r.snapshots = r.snapshots[:kept]
	return r.opt.FS.SyncDir(r.dir)
}
