package raftloop

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/vfs"
)

// download is a snapshot being fetched from the leader. Each batch is verified as soon as it is
// complete. Verifying the whole file after the last piece of a large snapshot would prevent this
// node from voting for seconds.
type download struct {
	id     kafka.OffsetAndEpoch
	name   string   // of the .part file
	file   vfs.File // for writing
	reader *SnapshotReader
	header bool // the header batch was read
	origin *origin
}

func newDownload(fsys vfs.FS, dir string, id kafka.OffsetAndEpoch) (*download, error) {
	d := &download{id: id, origin: newOrigin(), name: fmt.Sprintf("%s/%020d-%010d-1%s", dir, id.Offset, id.Epoch, partSuffix)}
	var err error
	if d.file, err = fsys.Create(d.name); err != nil {
		return nil, fmt.Errorf("create %s: %w", d.name, err)
	}
	file, err := fsys.Open(d.name, vfs.ReadOnly)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", d.name, err), d.file.Close())
	}
	d.reader = &SnapshotReader{ID: id, name: d.name, file: file}
	return d, nil
}

func (d *download) write(c *raft.SnapshotChunk) error {
	if _, err := d.file.WriteAt(c.Data, c.Position); err != nil {
		return fmt.Errorf("write %s: %w", d.name, err)
	}
	d.reader.size = c.Position + int64(len(c.Data))
	return nil
}

// check verifies the batches that are complete. After the last piece, the snapshot must be complete
// as well.
func (d *download) check(last bool) error {
	for {
		if !last {
			if whole, err := d.reader.hasBatch(); err != nil || !whole {
				return err
			}
		}
		if !d.header {
			if err := d.reader.readHeader(); err != nil {
				return &SnapshotError{d.name, err}
			}
			d.header = true
			continue
		}
		b, more, err := d.reader.Next()
		if err != nil || !more {
			return err
		}
		for _, v := range b.Records {
			d.origin.note(v)
		}
	}
}

func (d *download) close() error { return errors.Join(d.file.Close(), d.reader.Close()) }

// abort closes the file and removes it.
func (d *download) abort(fsys vfs.FS) error { return errors.Join(d.close(), fsys.Remove(d.name)) }

// fetchedChunk writes a piece of a snapshot that the leader sent. The result is nil if more pieces
// are needed. admit may refuse the complete snapshot.
func (r *Replica) fetchedChunk(c *raft.SnapshotChunk, admit func(*download) error) (*raft.SnapshotFetched, error) {
	if c.Position == 0 {
		if err := r.dropDownload(); err != nil {
			return nil, err
		}
		d, err := newDownload(r.opt.FS, r.dir, c.ID)
		if err != nil {
			return nil, err
		}
		r.download = d
	}
	d := r.download
	if err := d.write(c); err != nil {
		return nil, err
	}
	if err := d.check(c.Last); err != nil {
		return &raft.SnapshotFetched{ID: c.ID, Err: err}, r.dropDownload()
	}
	if !c.Last {
		return nil, nil
	}
	if err := admit(d); err != nil {
		return nil, errors.Join(err, r.dropDownload())
	}
	r.download = nil
	if err := errors.Join(d.file.Sync(), d.close()); err != nil {
		return nil, fmt.Errorf("sync %s: %w", d.name, err)
	}
	if err := putInPlace(r.opt.FS, r.dir, d.name, c.ID); err != nil {
		return nil, err
	}
	r.addSnapshot(snapshotFile{id: c.ID, size: d.reader.size, last: d.reader.LastTimestamp})
	return &raft.SnapshotFetched{ID: c.ID, Control: d.reader.control()}, nil
}

// dropDownload removes the unfinished file of a download, if there is one.
func (r *Replica) dropDownload() error {
	d := r.download
	if d == nil {
		return nil
	}
	r.download = nil
	return d.abort(r.opt.FS)
}
