package storage

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// This file decides which appends may use the last free space of a disk. Package disk describes the
// kinds of writes.

// ErrFull is wrapped by the error of an append or a new log that a full directory has refused. The
// error is also a KAFKA_STORAGE_ERROR, which clients retry.
var ErrFull = errors.New("log directory is full")

type fullError struct{ code *kerr.Error }

func (e fullError) Error() string { return e.code.Error() }

func (e fullError) Unwrap() []error { return []error{e.code, ErrFull} }

// errFull doesn't name the directory, because any producer can read it.
var errFull error = fullError{kerr.KafkaStorageError.With("The disk of this replica is full. Writes resume when the broker has free space again.")}

// vital reports whether an append may use the reserve.
func (l *Log) vital(v *record.Validated, a LeaderAppend) bool {
	switch {
	case l.partition.Topic == kafka.RemoteLogMetadata && !l.future: // uploads free the disk
		return len(v.Bytes) <= catalogSlack || l.dir.space.CanSpare(len(v.Bytes))
	case l.future || a.Origin == record.Client:
		return false
	case a.saved:
		return true
	case !l.hasCheckpoints(): // the metadata log
		return true
	case a.Origin == record.Replica:
		small := len(v.Bytes) <= copySlack
		return (a.markers || kafka.IsInternalTopic(l.partition.Topic)) && (small || l.dir.space.CanSpare(len(v.Bytes)))
	}
	return v.Batches[0].Control || kafka.IsInternalTopic(l.partition.Topic)
}

// copySlack is how many vital bytes a follower copies at once, however full the disk is. A larger
// fetch belongs to a replica that is far behind, and would use up the reserve. It is a guess.
const copySlack = 256 << 10

// catalogSlack is the same for the catalogue of remote segments: about a hundred records.
const catalogSlack = 16 << 10

// AppendMarkers is for a follower whose AppendAsFollower was refused. It appends the batches up to
// the last transaction marker among them, so that the marker can commit.
func (l *Log) AppendMarkers(v *record.Validated, now time.Time) (Appended, error) {
	n := len(v.Batches)
	for n > 0 && !v.Batches[n-1].Control {
		n--
	}
	if n == 0 {
		return Appended{}, errFull
	}
	part := v.Part(0, n)
	return l.appendCopies(&part, LeaderAppend{Now: now, Origin: record.Replica, markers: true})
}

// admitLocked returns an error if the directory has no free space for an append.
func (l *Log) admitLocked(v *record.Validated, a LeaderAppend) error {
	d := l.dir
	if full := d.space.Spend(len(v.Bytes)); (!full && (!l.future || d.space.CanSpare(len(v.Bytes)))) || l.vital(v, a) {
		return nil
	}
	if b := &v.Batches[0]; a.Origin == record.Client && b.ProducerID > kafka.NoProducerID && l.producers.Duplicate(b) != nil {
		return nil // the producer must learn that the log has it
	}
	d.space.CountRefusal()
	return errFull
}

// writeBatches writes v at the end of a segment. If that fails for lack of space, it takes back
// what was written, and the log remains usable.
func (l *Log) writeBatches(f vfs.File, v *record.Validated, a LeaderAppend, size int64) error {
	_, err := disk.WriteOnce(f, v.Bytes, size)
	if err == nil {
		return nil
	}
	d := l.dir
	if vfs.NoSpace(err) {
		d.space.SetFull(true)
		if !l.hasCheckpoints() { // the quorum can't go on without its records
			_, err = f.WriteAt(v.Bytes, size)
		} else if l.vital(v, a) {
			_, err = d.space.WriteFromReserve(f, v.Bytes, size)
		}
		if err == nil {
			return nil
		}
	}
	// Part of the data may have been written, even if the count was 0. Readers don't see it, but
	// the next append may be shorter.
	undo := f.Truncate(size)
	if !vfs.NoSpace(err) || !l.hasCheckpoints() {
		return l.fail(fmt.Errorf("append to %s: %w", f.Name(), err))
	}
	if undo == nil && len(v.Batches) > 1 {
		undo = f.Sync() // otherwise a power failure could bring back whole batches behind newer ones
	}
	if undo != nil {
		return l.fail(fmt.Errorf("take back a partial append to %s: %w", f.Name(), undo))
	}
	d.space.CountRefusal()
	return fmt.Errorf("%w: %w", errFull, err)
}

// newLogBytes is about the space that the directory and the files of an empty log take.
const newLogBytes = 16 << 10

// admitLog returns an error if the directory has no free space for a new log.
func (d *Dir) admitLog(l *Log) error {
	if !d.space.Spend(newLogBytes) {
		return nil
	}
	// Only the new log's mark keeps a replica that has lost its directory from being trusted.
	marksLoss := d.missing.end(l.partition) > 0
	urgent := marksLoss || kafka.IsInternalTopic(l.partition.Topic)
	if l.future || (!urgent && !d.space.CanSpare(newLogBytes)) {
		return fmt.Errorf("create log %s: %w", l.path, errFull)
	}
	return nil
}
