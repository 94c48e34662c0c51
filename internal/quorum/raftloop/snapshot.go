package raftloop

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

const (
	checkpointSuffix = ".checkpoint"
	partSuffix       = ".checkpoint.part"
	deletedSuffix    = ".deleted"
	// BootstrapFile is the name of the checkpoint that Kafka, up to version 4.3, wrote to each
	// directory when formatting it.
	BootstrapFile = "bootstrap.checkpoint"
	// snapshotBatch is the size at which a writer ends a batch. The value is a guess; a batch may
	// have up to 8 MiB.
	snapshotBatch = 1 << 20
	// maxSnapshotBatch limits the size of a batch we read. It is above the largest size of a single
	// atomic batch.
	maxSnapshotBatch = 16 << 20
)

// ErrSnapshotExists indicates that there is already a snapshot at or above that offset.
var ErrSnapshotExists = errors.New("snapshot already exists")

// SnapshotError explains why a snapshot can't be used.
type SnapshotError struct {
	File string
	Err  error
}

func (e *SnapshotError) Error() string { return fmt.Sprintf("snapshot %s: %v", e.File, e.Err) }

func (e *SnapshotError) Unwrap() error { return e.Err }

// SnapshotName returns the name of a snapshot's file.
func SnapshotName(id kafka.OffsetAndEpoch) string {
	return fmt.Sprintf("%020d-%010d%s", id.Offset, id.Epoch, checkpointSuffix)
}

// ParseSnapshotName is the inverse of SnapshotName.
func ParseSnapshotName(name string) (id kafka.OffsetAndEpoch, ok bool) {
	base, ok := strings.CutSuffix(name, checkpointSuffix)
	if !ok || len(base) != 31 || base[20] != '-' {
		return id, false
	}
	offset, err1 := strconv.ParseUint(base[:20], 10, 63)
	epoch, err2 := strconv.ParseUint(base[21:], 10, 31)
	return kafka.OffsetAndEpoch{Offset: int64(offset), Epoch: kafka.LeaderEpoch(epoch)}, err1 == nil && err2 == nil
}

// SnapshotWriter writes one snapshot. It is not safe for concurrent use.
type SnapshotWriter struct {
	fs     vfs.FS
	dir    string
	part   string
	id     kafka.OffsetAndEpoch
	file   vfs.File
	pos    int64
	offset kafka.Offset // of the next batch; offsets within the file start at 0
	now    time.Time
	b      *record.Builder
	buf    []byte
	frozen func() error // informs the replica that the file is in place; may be nil
	done   bool
}

// CreateSnapshot begins a snapshot in dir, which must exist. It is only used by tools; a running
// node creates its snapshots with Replica.CreateSnapshot.
func CreateSnapshot(fsys vfs.FS, dir string, id kafka.OffsetAndEpoch, lastTimestamp time.Time, voters raft.VoterSet, kraftVersion int16) (*SnapshotWriter, error) {
	w := &SnapshotWriter{fs: fsys, dir: dir, id: id, now: lastTimestamp}
	w.part = fmt.Sprintf("%s/%020d-%010d-0%s", dir, id.Offset, id.Epoch, partSuffix)
	if err := fsys.Remove(w.part); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove %s: %w", w.part, err)
	}
	f, err := fsys.Create(w.part)
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", w.part, err)
	}
	w.file = disk.Deferrable(f)
	h := schema.NewSnapshotHeaderRecord()
	h.LastContainedLogTimestamp = lastTimestamp.UnixMilli()
	header, err := h.AppendTo(nil, 0)
	if err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	w.begin(true)
	w.b.Append(w.now.UnixMilli(), record.SnapshotHeader.Key(), header)
	if kraftVersion > 0 {
		for _, c := range []raft.ControlRecord{raft.KRaftVersion(kraftVersion), raft.Voters{Set: voters}} {
			t, value := raft.EncodeControl(c)
			w.b.Append(w.now.UnixMilli(), record.ControlType(t).Key(), value)
		}
	}
	if err := w.end(); err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	return w, nil
}

// ID returns the end offset and the epoch of the state in the snapshot.
func (w *SnapshotWriter) ID() kafka.OffsetAndEpoch { return w.id }

// Size returns the bytes that have been written to the file.
func (w *SnapshotWriter) Size() int64 { return w.pos }

func (w *SnapshotWriter) begin(control bool) {
	o := record.DefaultBatchOptions(w.offset)
	o.LeaderEpoch, o.Control = w.id.Epoch, control
	if w.b == nil {
		w.b = record.NewBuilder(o)
	} else {
		w.b.Reset(o)
	}
}

func (w *SnapshotWriter) end() error {
	if w.b == nil || w.b.Len() == 0 {
		return nil
	}
	n := w.b.Len()
	var err error
	if w.buf, err = w.b.AppendTo(w.buf[:0]); err != nil {
		return fmt.Errorf("build batch of snapshot %s: %w", w.part, err)
	}
	if _, err := w.file.WriteAt(w.buf, w.pos); err != nil {
		return fmt.Errorf("write %s: %w", w.part, err)
	}
	w.pos += int64(len(w.buf))
	w.offset += int64(n)
	w.begin(false)
	return nil
}

// Append adds records, given as their values.
func (w *SnapshotWriter) Append(records ...[]byte) error {
	for _, v := range records {
		w.b.Append(w.now.UnixMilli(), nil, v)
		if w.b.Size() >= snapshotBatch {
			if err := w.end(); err != nil {
				return err
			}
		}
	}
	return nil
}

// Freeze completes the snapshot by writing the footer, syncing the file and renaming it to its
// final name. After a crash, the snapshot either exists completely or not at all. The writer can't
// be used again, even after an error.
func (w *SnapshotWriter) Freeze() error {
	if err := w.freeze(); err != nil {
		return errors.Join(err, w.Abort())
	}
	if w.frozen != nil {
		return w.frozen()
	}
	return nil
}

func (w *SnapshotWriter) freeze() error {
	if err := w.end(); err != nil {
		return err
	}
	footer, err := schema.NewSnapshotFooterRecord().AppendTo(nil, 0)
	if err != nil {
		return err
	}
	w.begin(true)
	w.b.Append(w.now.UnixMilli(), record.SnapshotFooter.Key(), footer)
	if err := w.end(); err != nil {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", w.part, err)
	}
	w.done = true
	if err := w.file.Close(); err != nil {
		return fmt.Errorf("close %s: %w", w.part, err)
	}
	return putInPlace(w.fs, w.dir, w.part, w.id)
}

func putInPlace(fsys vfs.FS, dir, part string, id kafka.OffsetAndEpoch) error {
	name := dir + "/" + SnapshotName(id)
	if err := fsys.Rename(part, name); err != nil {
		return fmt.Errorf("rename %s: %w", part, err)
	}
	if err := fsys.SyncDir(dir); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}

// Abort removes the unfinished file.
func (w *SnapshotWriter) Abort() error {
	var err error
	if !w.done {
		w.done = true
		err = w.file.Close()
	}
	if rerr := w.fs.Remove(w.part); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return err
}

// SnapshotReader reads one snapshot, batch by batch.
type SnapshotReader struct {
	ID kafka.OffsetAndEpoch
	// LastTimestamp is the timestamp of the last log record that the snapshot covers.
	LastTimestamp time.Time
	// KRaftVersion and Voters come from the header batch. At kraft.version 0 it contains no voters.
	KRaftVersion int16
	Voters       raft.VoterSet
	// More is set like Batch.More when the snapshot is passed to Callbacks.Snapshot.
	More bool

	name   string
	file   vfs.File
	size   int64
	pos    int64
	next   kafka.Offset
	buf    []byte
	footer bool
}

// OpenSnapshot opens a snapshot and reads its header.
func OpenSnapshot(fsys vfs.FS, dir string, id kafka.OffsetAndEpoch) (*SnapshotReader, error) {
	return openSnapshotFile(fsys, dir+"/"+SnapshotName(id), id)
}

func openSnapshotFile(fsys vfs.FS, name string, id kafka.OffsetAndEpoch) (*SnapshotReader, error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return nil, fmt.Errorf("open snapshot %s: %w", name, err)
	}
	r := &SnapshotReader{ID: id, name: name, file: f}
	if r.size, err = f.Size(); err == nil {
		err = r.readHeader()
	}
	if err != nil {
		return nil, errors.Join(&SnapshotError{name, err}, f.Close())
	}
	return r, nil
}

// nextBatch reads and verifies one batch, or returns nil at the end of the file. The batch is only
// valid until the next call, which reuses its memory.
func (r *SnapshotReader) nextBatch() (record.Batch, error) {
	if r.pos >= r.size {
		return nil, nil
	}
	var head [record.PeekHeader]byte
	if r.size-r.pos < int64(len(head)) {
		return nil, fmt.Errorf("the %d bytes at position %d are not a batch", r.size-r.pos, r.pos)
	}
	if _, err := r.file.ReadAt(head[:], r.pos); err != nil {
		return nil, fmt.Errorf("read at byte %d: %w", r.pos, err)
	}
	size, ok, err := record.PeekSize(head[:])
	if err != nil {
		return nil, err
	}
	if !ok || int64(size) > r.size-r.pos || size > maxSnapshotBatch {
		return nil, fmt.Errorf("the batch of %d bytes at position %d is too large", size, r.pos)
	}
	if cap(r.buf) < size {
		r.buf = make([]byte, size)
	}
	r.buf = r.buf[:size]
	if _, err := r.file.ReadAt(r.buf, r.pos); err != nil {
		return nil, fmt.Errorf("read at byte %d: %w", r.pos, err)
	}
	b := record.Batch(r.buf)
	if err := b.Check(); err != nil {
		return nil, fmt.Errorf("check the batch at byte %d: %w", r.pos, err)
	}
	if b.Magic() < 2 || b.BaseOffset() != r.next {
		return nil, fmt.Errorf("the batch at byte %d has base offset %d instead of %d", r.pos, b.BaseOffset(), r.next)
	}
	r.next = b.NextOffset()
	r.pos += int64(size)
	return b, nil
}

// hasBatch reports whether nextBatch can read another batch. It can't if the file is still being
// written and the batch isn't complete.
func (r *SnapshotReader) hasBatch() (bool, error) {
	var head [record.PeekHeader]byte
	if r.size-r.pos < int64(len(head)) {
		return false, nil
	}
	if _, err := r.file.ReadAt(head[:], r.pos); err != nil {
		return false, fmt.Errorf("read %s at byte %d: %w", r.name, r.pos, err)
	}
	size, ok, err := record.PeekSize(head[:])
	if err != nil || !ok || size > maxSnapshotBatch {
		return true, nil // nextBatch returns the error
	}
	return int64(size) <= r.size-r.pos, nil
}

func (r *SnapshotReader) readHeader() error {
	b, err := r.nextBatch()
	if err != nil {
		return err
	}
	if b == nil || !b.Control() {
		return errors.New("missing header")
	}
	first := true
	for rec, err := range b.All() {
		if err != nil {
			return err
		}
		t, err := record.ParseControlKey(rec.Key)
		if err != nil {
			return err
		}
		if first != (t == record.SnapshotHeader) {
			return errors.New("the header is not the first record")
		}
		first = false
		if t == record.SnapshotHeader {
			h := schema.NewSnapshotHeaderRecord()
			if _, err := h.ReadFrom(rec.Value, 0); err != nil {
				return err
			}
			r.LastTimestamp = time.UnixMilli(h.LastContainedLogTimestamp)
			continue
		}
		c, err := raft.DecodeControl(int16(t), rec.Value)
		if err != nil {
			return err
		}
		switch c := c.(type) {
		case raft.KRaftVersion:
			r.KRaftVersion = int16(c)
		case raft.Voters:
			r.Voters = c.Set
		}
	}
	return nil
}

// Next returns the next batch of records. ok is false after the last one. The batch's memory is
// valid until the next call.
func (r *SnapshotReader) Next() (batch Batch, ok bool, err error) {
	for !r.footer {
		b, err := r.nextBatch()
		if err != nil {
			return Batch{}, false, &SnapshotError{r.name, err}
		}
		if b == nil {
			return Batch{}, false, &SnapshotError{r.name, errors.New("missing footer")}
		}
		if !b.Control() {
			batch, err := payload(b)
			return batch, err == nil, err
		}
		for rec, err := range b.All() {
			if err != nil {
				return Batch{}, false, &SnapshotError{r.name, err}
			}
			if t, err := record.ParseControlKey(rec.Key); err != nil || t != record.SnapshotFooter {
				return Batch{}, false, &SnapshotError{r.name, fmt.Errorf("unexpected control record of type %v", t)}
			}
			r.footer = true
		}
	}
	if r.pos != r.size {
		return Batch{}, false, &SnapshotError{r.name, fmt.Errorf("%d unexpected bytes after the footer", r.size-r.pos)}
	}
	return Batch{}, false, nil
}

// Close closes the file.
func (r *SnapshotReader) Close() error { return r.file.Close() }

// control returns the control records that raft needs from a snapshot.
func (r *SnapshotReader) control() []raft.ControlRecord {
	if r.KRaftVersion == 0 && r.Voters.Len() == 0 {
		return nil
	}
	return []raft.ControlRecord{raft.KRaftVersion(r.KRaftVersion), raft.Voters{Set: r.Voters}}
}

// verifySnapshot reads a whole snapshot to detect damage before anything depends on it. If show is
// not nil, it is called with the value of each record.
func verifySnapshot(fsys vfs.FS, name string, id kafka.OffsetAndEpoch, show func(value []byte)) (control []raft.ControlRecord, err error) {
	r, err := openSnapshotFile(fsys, name, id)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	for {
		b, ok, err := r.Next()
		if err != nil || !ok {
			return r.control(), err
		}
		if show != nil {
			for _, v := range b.Records {
				show(v)
			}
		}
	}
}

// ReadBootstrap returns the initial records of a new cluster. They come from bootstrap.checkpoint
// in the metadata directory, which older versions of Kafka write, or else from the checkpoint that
// Kafka 4.4 writes when it formats a directory. ok is false if neither has any records.
func ReadBootstrap(fsys vfs.FS, metadataLogDir string) (records [][]byte, source string, ok bool, err error) {
	for _, name := range []string{
		metadataLogDir + "/" + BootstrapFile,
		metadataLogDir + "/" + kafka.ClusterMetadataTopic + "-0/" + SnapshotName(kafka.OffsetAndEpoch{}),
	} {
		r, err := openSnapshotFile(fsys, name, kafka.OffsetAndEpoch{})
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, name, false, err
		}
		var found [][]byte
		for {
			b, more, err := r.Next()
			if err != nil {
				return nil, name, false, errors.Join(err, r.Close())
			}
			if !more {
				break
			}
			for _, v := range b.Records {
				found = append(found, append([]byte(nil), v...))
			}
		}
		if err := r.Close(); err != nil {
			return nil, name, false, err
		}
		if len(found) > 0 {
			return found, name, true, nil
		}
	}
	return nil, "", false, nil
}

// FirstVoters returns the voters in the checkpoint that the format command wrote for a dynamic
// quorum. The result is empty if there is no such checkpoint, or if it is damaged.
func FirstVoters(fsys vfs.FS, metadataLogDir string) raft.VoterSet {
	s, err := OpenSnapshot(fsys, metadataLogDir+"/"+kafka.ClusterMetadataTopic+"-0", kafka.OffsetAndEpoch{})
	if err != nil {
		return raft.VoterSet{}
	}
	defer s.Close()
	return s.Voters
}

// FormatBootstrap writes the initial checkpoint of a dynamic quorum, as Kafka does when it formats
// a controller's directory. The header contains kraft.version and the first voters, followed by the
// given records.
func FormatBootstrap(fsys vfs.FS, dir string, now time.Time, voters raft.VoterSet, kraftVersion int16, records ...[]byte) error {
	w, err := CreateSnapshot(fsys, dir, kafka.OffsetAndEpoch{}, now, voters, kraftVersion)
	if err != nil {
		return err
	}
	if err := w.Append(records...); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Freeze()
}
