package tool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
)

// Replay builds an image from the batches of snapshots and segments.
type Replay struct {
	Image *metadata.Image
	Next  kafka.Offset // the next offset of the log to replay
	// open contains a metadata transaction that goes on in the next segment or fetch, or is nil.
	open *metadata.Delta
	// OnRecord, if set, sees each record of the log before it is replayed on the image.
	OnRecord func(image *metadata.Image, at metadata.Provenance, value []byte)
	// OnSnapshot, if set, learns which offsets a snapshot skips.
	OnSnapshot func(from, to kafka.Offset)
}

// Log replays the complete batches in b, except those that have already been replayed.
func (r *Replay) Log(b []byte) error {
	d := r.open
	if d == nil {
		d = metadata.NewDelta(r.Image)
	}
	r.open = nil
	end, err := r.batches(d, b, nil)
	if err != nil {
		return err
	}
	r.Image, _ = d.Apply()
	r.Next = max(r.Next, end)
	if d.InTransaction() {
		r.open = d
	}
	return nil
}

// Epoch returns the leader epoch of the last replayed record.
func (r *Replay) Epoch() kafka.LeaderEpoch {
	if r.open != nil { // Image ends before the transaction
		return r.open.At().Epoch
	}
	return r.Image.Provenance().Epoch
}

// Snapshot replaces the image with the contents of a snapshot.
func (r *Replay) Snapshot(id kafka.OffsetAndEpoch, b []byte) error {
	if r.OnSnapshot != nil {
		r.OnSnapshot(r.Next, id.Offset)
	}
	r.Next, r.open = 0, nil
	d := metadata.NewDelta(metadata.Empty())
	if _, err := r.batches(d, b, &metadata.Provenance{Offset: id.Offset - 1, Epoch: id.Epoch}); err != nil {
		return err
	}
	r.Image, _ = d.Apply()
	r.Next = id.Offset
	return nil
}

// batches replays b. at is the position that a snapshot's records represent. It is nil for a log,
// since its records have positions of their own.
func (r *Replay) batches(d *metadata.Delta, b []byte, at *metadata.Provenance) (end kafka.Offset, err error) {
	for {
		batch, rest, err := record.Next(b)
		if err == nil && batch != nil {
			err = batch.Check()
		}
		if err != nil || batch == nil {
			return end, err
		}
		b, end = rest, batch.NextOffset()
		if end <= r.Next {
			continue
		}
		where := metadata.Provenance{Offset: batch.LastOffset(), Epoch: batch.PartitionLeaderEpoch(), Timestamp: batch.MaxTimestamp()}
		if at != nil {
			at.Timestamp = max(at.Timestamp, where.Timestamp)
			where = *at
		}
		if batch.Control() {
			d.Skip(where)
			continue
		}
		for x, err := range batch.All() {
			if err == nil && at == nil && r.OnRecord != nil {
				r.OnRecord(d.Image(), where, x.Value)
			}
			if err == nil {
				err = d.ReplayBytes(where, x.Value)
			}
			if err != nil {
				return end, fmt.Errorf("offset %d: %w", batch.BaseOffset(), err)
			}
		}
	}
}

// LoadImage is ReadMetadata for the directory __cluster_metadata-0 of a node, which may have no log
// yet, or be running. Then the last records may not be committed yet, and a file may vanish, which
// is an error that wraps fs.ErrNotExist.
func LoadImage(dir string) (*metadata.Image, error) {
	if _, err := os.ReadDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err // a log that can't be listed must not look like none
	}
	if _, err := newestMetadata(dir); err != nil {
		return nil, ErrNoLog
	}
	return ReadMetadata(dir)
}

// ErrNoLog means that a directory is missing, or has no snapshots and segments.
var ErrNoLog = errors.New("no metadata log")

// ReadMetadata returns the metadata in a snapshot, in a segment, or in the directory containing
// them.
func ReadMetadata(path string) (*metadata.Image, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, client.ExecutionError(&client.JavaError{Class: "java.nio.file.NoSuchFileException", Text: path})
	}
	if err != nil {
		return nil, err
	}
	files := []string{path}
	if info.IsDir() {
		if files, err = newestMetadata(path); err != nil {
			return nil, err
		}
	}
	r := &Replay{Image: metadata.Empty()}
	for _, name := range files {
		if !strings.HasSuffix(name, ".checkpoint") && !strings.HasSuffix(name, ".log") {
			return nil, fmt.Errorf("%s is neither a snapshot (*.checkpoint) nor a segment (*.log) of __cluster_metadata-0", name)
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		var id kafka.OffsetAndEpoch
		if _, bad := fmt.Sscanf(filepath.Base(name), "%20d-%10d", &id.Offset, &id.Epoch); bad == nil && strings.HasSuffix(name, ".checkpoint") {
			err = r.Snapshot(id, b)
		} else {
			err = r.Log(b)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r.Image, nil
}

// newestMetadata returns the newest snapshot in a directory, followed by the segments.
func newestMetadata(dir string) ([]string, error) {
	snapshots, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.checkpoint"))
	if err != nil {
		return nil, err
	}
	segments, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.log"))
	if err != nil {
		return nil, err
	}
	slices.Sort(snapshots)
	slices.Sort(segments)
	if len(segments) > 0 && len(snapshots) > 0 && strings.HasPrefix(filepath.Base(snapshots[len(snapshots)-1]), strings.Repeat("0", 20)) {
		snapshots = nil // the log also contains the records of the first snapshot
	}
	if len(snapshots) > 1 {
		snapshots = snapshots[len(snapshots)-1:]
	}
	if files := slices.Concat(snapshots, segments); len(files) > 0 {
		return files, nil
	}
	return nil, fmt.Errorf("%s contains no snapshots or segments; specify the directory __cluster_metadata-0", dir)
}

func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}
