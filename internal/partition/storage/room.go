package storage

// This file decides who may use the last free space of a disk.
//
// A directory is full while its disk has less free space than the reserve. It then refuses records
// of producers, so that the rest is left for the small writes that keep a node alive. That alone
// isn't enough, because another program can take the last byte at any moment. So the directory also
// holds space in a reserve file (room_file.go), and gives up a piece whenever a write fails.
//
// There are four kinds of writes:
//
//   - Records of producers, and copies of them. A full directory refuses them. A partial write is
//     taken back.
//   - Large files that can be written later: cleaned and repaired segments, and metadata
//     snapshots. They stop before the directory becomes full. If it is full already, they may use
//     half of the reserve, because a clean frees space.
//   - Vital data: records of coordinators, transaction markers, and small saved tails. They may use
//     the reserve, and half of the reserve file. After that they are refused.
//   - Everything else: the metadata log, indexes, checkpoints, names. These may use all of the
//     reserve file, and then they wait. An error would not do, because a roll or a truncation can't
//     be undone halfway.
//
// A sync is never repeated. If it fails, the directory goes offline, whatever the reason.

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// room is the state of a directory's free space.
type room struct {
	// full is set by any writer, but only CheckRoom clears it.
	full atomic.Bool
	// credit is the number of bytes that may be appended before the free space is measured again.
	credit        atomic.Int64
	free, reserve atomic.Int64 // as last measured
	held          atomic.Int64 // size of the reserve file; changed under mu
	refused       atomic.Int64 // appends
	resumes       atomic.Int64

	mu     sync.Mutex // held while the reserve file changes; no other lock is taken after it
	closed bool       // the directory is unlocked, so the file belongs to another process
}

// Room describes the free space of a directory. Sizes are in bytes.
type Room struct {
	Full    bool
	Free    int64 // on the disk, when it was last measured
	Reserve int64 // with less free space, the directory becomes full
	Resume  int64 // with this much, it accepts records again
	Held    int64 // in the reserve file
	Refused int64 // number of appends refused since the directory was opened
	Resumes int64 // how often it has stopped being full
}

// Full reports whether the directory refuses producers' records because its disk lacks space.
func (d *Dir) Full() bool { return d.room.full.Load() }

// Room returns what is known about the free space. It doesn't access the disk.
func (d *Dir) Room() Room {
	r := &d.room
	reserve := r.reserve.Load()
	return Room{
		Full: r.full.Load(), Free: r.free.Load(), Reserve: reserve, Resume: resumeAt(reserve),
		Held: r.held.Load(), Refused: r.refused.Load(), Resumes: r.resumes.Load(),
	}
}

// reserveOf returns the reserve for a disk of total bytes. The default and resumeAt stay below 5 %
// of any disk above 256 MiB, so a machine that is merely well filled still works.
func (d *Dir) reserveOf(total int64) int64 {
	if d.o.Reserve >= 0 {
		return d.o.Reserve
	}
	return min(max(total/32, 8<<20), total/4, 1<<30)
}

// resumeAt returns the free space that ends the full state. Without the margin, the state would
// change with every deleted file.
func resumeAt(reserve int64) int64 {
	if reserve == 0 {
		return 1 << 20
	}
	return reserve + min(reserve/2, 1<<30)
}

const unknownSpace = math.MaxInt64

// free returns the free space, or unknownSpace. Some file systems report a size of 0.
func (d *Dir) free() int64 {
	if total, free, err := d.Space(); err == nil && total > 0 {
		return free
	}
	return unknownSpace
}

// measure returns the free space and the reserve, and makes the directory full if necessary. If the
// disk doesn't tell its size, there is no reserve, and only a failed write makes it full.
func (d *Dir) measure() (free, reserve int64) {
	r := &d.room
	total, free, err := d.Space()
	if err != nil || total <= 0 {
		r.credit.Store(math.MaxInt64)
		return unknownSpace, 0
	}
	reserve = d.reserveOf(total)
	r.free.Store(free)
	r.reserve.Store(reserve)
	if free < reserve {
		r.full.Store(true)
	}
	// Other directories may share the disk, so don't count on all of the space.
	r.credit.Store(min(max((free-reserve)/2, reserve/16), reserve/2))
	return free, reserve
}

// spend accounts for n bytes that are about to be written, and reports whether the directory is
// full. A fast producer could use up the reserve between two calls of CheckRoom.
func (d *Dir) spend(n int) (full bool) {
	if d.o.Reserve != 0 && !d.Full() && d.room.credit.Add(-int64(n)) < 0 {
		d.measure()
	}
	return d.Full()
}

// canSpare reports whether n bytes may be used for something that can wait.
func (d *Dir) canSpare(n int) bool {
	if d.o.Reserve == 0 && !d.Full() {
		return true
	}
	free, floor := d.measure()
	if d.Full() {
		floor /= 2
	}
	return free-int64(n) >= floor
}

// CheckRoom measures the free space, restores the reserve file, and ends the full state if there is
// enough space again. Call it about once a second.
func (d *Dir) CheckRoom() Room {
	if d.Err() != nil {
		return d.Room()
	}
	free, reserve := d.measure()
	want := reserveFileSize(reserve, d.Count())
	if free != unknownSpace && d.restoreReserveFile(want, reserve/2, free) {
		free, reserve = d.measure()
	}
	if d.Full() && free >= resumeAt(reserve) && d.probe(min(resumeAt(reserve)-reserve, maxProbe)) {
		d.room.full.Store(false)
		d.room.resumes.Add(1)
	}
	return d.Room()
}

// ErrFull is wrapped by the error of an append or a new log that a full directory has refused. The
// error is also a KAFKA_STORAGE_ERROR, which clients retry.
var ErrFull = errors.New("log directory is full")

type fullError struct{ code *kerr.Error }

func (e fullError) Error() string   { return e.code.Error() }
func (e fullError) Unwrap() []error { return []error{e.code, ErrFull} }

// errFull doesn't name the directory, because any producer can read it.
var errFull error = fullError{kerr.KafkaStorageError.With("The disk of this replica is full. Writes resume when the broker has free space again.")}

func (d *Dir) refuse() error {
	d.room.refused.Add(1)
	return errFull
}

// vital reports whether an append may use the reserve.
func (l *Log) vital(v *record.Validated, a LeaderAppend) bool {
	switch {
	case l.future || a.Origin == record.Client:
		return false
	case !l.hasCheckpoints(): // the metadata log
		return true
	case a.Origin == record.Replica:
		small := len(v.Bytes) <= copySlack
		return (a.markers || kafka.IsInternalTopic(l.partition.Topic)) && (small || l.dir.canSpare(len(v.Bytes)))
	}
	return v.Batches[0].Control || kafka.IsInternalTopic(l.partition.Topic)
}

// copySlack is how many vital bytes a follower copies at once, however full the disk is. A larger
// fetch belongs to a replica that is far behind, and would use up the reserve. It is a guess.
const copySlack = 256 << 10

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

// admitLocked returns an error if the directory has no room for an append.
func (l *Log) admitLocked(v *record.Validated, a LeaderAppend) error {
	d := l.dir
	if full := d.spend(len(v.Bytes)); !full && (!l.future || d.canSpare(len(v.Bytes))) || l.vital(v, a) {
		return nil
	}
	if b := &v.Batches[0]; a.Origin == record.Client && b.ProducerID > kafka.NoProducerID && l.producers.duplicate(b) != nil {
		return nil // the producer must learn that the log has it
	}
	return d.refuse()
}

// writeBatches writes v at the end of a segment. If that fails for lack of space, it takes back
// what was written, and the log remains usable.
func (l *Log) writeBatches(f vfs.File, v *record.Validated, a LeaderAppend, size int64) error {
	_, err := writeOnce(f, v.Bytes, size)
	if err == nil {
		return nil
	}
	d := l.dir
	if vfs.NoSpace(err) {
		d.room.full.Store(true)
		if !l.hasCheckpoints() { // the quorum can't go on without its records
			_, err = f.WriteAt(v.Bytes, size)
		} else if l.vital(v, a) {
			_, err = d.writeVital(f, v.Bytes, size)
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
	return fmt.Errorf("%w: %w", d.refuse(), err)
}

// writeVital is like f.WriteAt, but it takes only half of the reserve file, and doesn't wait.
func (d *Dir) writeVital(f vfs.File, p []byte, off int64) (int, error) {
	n, err := writeOnce(f, p, off)
	for try := 0; vfs.NoSpace(err) && d.giveUp(len(p), try, true); try++ {
		n, err = writeOnce(f, p, off)
	}
	return n, err
}

// newLogBytes is about the space that the directory and the files of an empty log take.
const newLogBytes = 16 << 10

// admitLog returns an error if the directory has no room for a new log.
func (d *Dir) admitLog(l *Log) error {
	if d.spend(newLogBytes) && (l.future || !kafka.IsInternalTopic(l.partition.Topic) && !d.canSpare(newLogBytes)) {
		return fmt.Errorf("create log %s: %w", l.path, errFull)
	}
	return nil
}

// Expendable returns f for writing a large file that can also be written later. A write that would
// take the reserve fails with vfs.ErrNoSpace. f should come from the FS of a Files.
func Expendable(f vfs.File) vfs.File {
	if s, ok := f.(*sparingFile); ok {
		if d := s.files.dirOf(s.name); d != nil {
			return expendable{f, d}
		}
	}
	return f
}

type expendable struct {
	vfs.File
	dir *Dir
}

func (f expendable) WriteAt(p []byte, off int64) (int, error) {
	if !f.dir.canSpare(len(p)) {
		return 0, f.dir.errReserved()
	}
	return writeOnce(f.File, p, off)
}

// saved is a file for records that are about to be cut off. There is no second chance to write it,
// so a small one is vital.
type saved expendable

func (f saved) WriteAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) <= f.dir.smallTail() {
		return f.dir.writeVital(f.File, p, off)
	}
	return expendable(f).WriteAt(p, off)
}

func (d *Dir) smallTail() int64 { return reserveFileSize(d.room.reserve.Load(), 0) / 4 }

func (d *Dir) errReserved() error {
	return fmt.Errorf("%w: the free space of %s is reserved", vfs.ErrNoSpace, d.path)
}
