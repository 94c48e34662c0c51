package storage

import (
	"fmt"
	"math"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
)

// cleanedSegment writes a segment that will replace others. Its files have the suffix .cleaned.
type cleanedSegment struct {
	space    *disk.Space
	failed   func(error) error
	seg      *segment
	idx      *indexes
	aborted  []logfile.AbortedEntry // the content of the transaction index
	size     int64
	pending  int64 // the part of size that hasn't been written yet
	interval int
	modified int64 // ms; modification time of the last of the old segments
	shown    bool  // visible to readers in the list of segments
}

// newWriter creates the files in dir. failed gets each error of the disk, and returns the one for
// the caller.
func newWriter(o Owner, dir string, base kafka.Offset, space *disk.Space, failed func(error) error) (*cleanedSegment, error) {
	x, _, err := o.Files().Create(dir + "/" + logfile.SegmentName(base, logfile.LogSuffix) + logfile.CleanedSuffix)
	if err != nil {
		return nil, failed(fmt.Errorf("create cleaned segment: %w", err))
	}
	// Keep the file in use until close, to prevent the cache from closing its descriptor during the
	// write.
	s := &segment{owner: o, base: base, log: x}
	w := &cleanedSegment{space: space, failed: failed, seg: s, interval: s.owner.IndexInterval()}
	w.idx = s.newIndexes()
	for _, e := range []*entryFile{&w.idx.offsets, &w.idx.times} {
		f, _, err := o.Files().Create(e.file.Path() + logfile.CleanedSuffix)
		if err != nil {
			x.Release()
			_ = x.Forget(ErrClosed) // nobody needs the content
			return nil, failed(fmt.Errorf("create indexes of cleaned segment: %w", err))
		}
		f.Release()
		e.file = f
	}
	return w, nil
}

// add adds the next batch to the indexes. write writes its bytes later.
func (w *cleanedSegment) add(r record.Filtered) error {
	s := w.seg
	if !s.fits(r.LastOffset) || w.size+int64(r.Size) > math.MaxInt32 {
		return logfile.CorruptAt(s.log.Path(), w.size, "offset %d doesn't fit a segment of %d bytes that begins at %d", r.LastOffset, w.size, s.base)
	}
	if err := w.idx.add(s.base, w.size, r.Size, r.LastOffset, r.MaxTimestamp, w.interval); err != nil {
		return w.failed(fmt.Errorf("append to the index of %s: %w", s.log.Path(), err))
	}
	w.size += int64(r.Size)
	w.pending += int64(r.Size)
	return nil
}

// write writes the bytes of the batches that were added since the last call.
func (w *cleanedSegment) write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	f, err := w.seg.log.Use()
	if err != nil {
		return w.failed(err)
	}
	defer w.seg.log.Release()
	if _, err := w.space.WriteExpendable(f, p, w.size-w.pending); err != nil {
		return w.failed(fmt.Errorf("write %s: %w", f.Name(), err))
	}
	w.pending = 0
	return nil
}

// finish writes and syncs the files, and reads the .log again to check it. It also copies the
// modification time of the old files because it is the only timestamp of records that have none.
func (w *cleanedSegment) finish() error {
	s, x := w.seg, w.idx
	err := x.endTimes(s.base)
	if err == nil {
		err = x.offsets.write()
	}
	if err == nil {
		err = x.times.write()
	}
	if err == nil {
		err = w.writeAborted()
	}
	if err == nil {
		err = s.log.Sync()
	}
	for _, f := range w.files()[1:] {
		if err == nil {
			err = f.Sync()
		}
	}
	if err == nil {
		_, err = checkFile(s.owner.FS(), s.log.Path(), s.base)
	}
	if err == nil {
		err = s.owner.FS().SetModTime(s.log.Path(), time.UnixMilli(w.modified))
	}
	if err != nil {
		return w.failed(fmt.Errorf("finish cleaned segment %s: %w", s.log.Path(), err))
	}
	x.offsets.cool()
	x.times.cool()
	return nil
}

// writeAborted creates the transaction index if it has any entries.
func (w *cleanedSegment) writeAborted() error {
	if len(w.aborted) == 0 {
		return nil
	}
	s, x := w.seg, w.idx
	txns, f, err := s.owner.Files().Create(s.path(logfile.TxnIndexSuffix) + logfile.CleanedSuffix)
	if err != nil {
		return err
	}
	defer txns.Release()
	if _, err := f.WriteAt(logfile.EncodeAborted(w.aborted), 0); err != nil {
		return err
	}
	x.txns, x.aborted, s.hasTxnIndex = txns, w.aborted, true
	return nil
}

// files returns the segment's files, with the .log first.
func (w *cleanedSegment) files() []*disk.File {
	all := []*disk.File{w.seg.log, w.idx.offsets.file, w.idx.times.file}
	if w.idx.txns != nil {
		all = append(all, w.idx.txns)
	}
	return all
}

// Size returns the bytes of the batches that were added.
func (w *cleanedSegment) Size() int64 { return w.size }

// show makes the finished segment ready for readers. next is the base offset of the one after it.
func (w *cleanedSegment) show(next kafka.Offset) {
	s := w.seg
	s.idx = w.idx
	s.setEnd(min(next, s.base+math.MaxInt32+1), w.size)
	s.checked.Store(true)
	w.shown = true
}

// close ends the write. Unless the segment was shown, it closes the files, and the caller removes
// them.
func (w *cleanedSegment) close() (shown bool) {
	w.seg.log.Release()
	if !w.shown {
		for _, f := range w.files() {
			_ = f.Forget(ErrClosed)
		}
	}
	return w.shown
}
