package aiven

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// Stored is a segment as the listing of the bucket shows it.
type Stored struct {
	Partition tiered.Partition
	ID        kafka.UUID
	Start     kafka.Offset
	Uploaded  int64 // the time of its newest object, in milliseconds

	logSize, indexesSize, manifestSize int64
}

// Complete reports whether the segment has all three objects. Otherwise its upload or its deletion
// hasn't finished.
func (f *Stored) Complete() bool { return f.logSize > 0 && f.indexesSize > 0 && f.manifestSize > 0 }

// Inventory lists the segments below the prefix.
func (s *Store) Inventory(ctx context.Context) (map[kafka.UUID]*Stored, error) {
	const idLength = 22
	all := map[kafka.UUID]*Stored{}
	return all, s.List(ctx, func(o objstore.Object, seg *tiered.Segment) {
		if seg == nil {
			return
		}
		stem, suffix, _ := strings.Cut(path.Base(o.Key), ".")
		id, err := kafka.ParseUUID(stem[len(stem)-idLength:])
		if err != nil {
			return
		}
		f := all[id]
		if f == nil {
			f = &Stored{Partition: seg.Partition, ID: id, Start: seg.Start}
			all[id] = f
		}
		f.Uploaded = max(f.Uploaded, o.Modified.UnixMilli())
		switch "." + suffix {
		case logSuffix:
			f.logSize = o.Size
		case indexesSuffix:
			f.indexesSize = o.Size
		case manifestSuffix:
			f.manifestSize = o.Size
		}
	})
}

// Entry returns the finished entry that a segment's manifest describes. The error wraps
// tiered.ErrUnreadable if a broker with this configuration could not read the segment.
func (s *Store) Entry(ctx context.Context, f *Stored) (*tiered.Segment, error) {
	seg := &tiered.Segment{Partition: f.Partition, ID: f.ID, Start: f.Start, EventTime: f.Uploaded}
	key := s.opt.Prefix + name(seg) + manifestSuffix
	b, err := s.bucket.ReadAll(ctx, key, maxManifestSize)
	if err != nil {
		return nil, s.failed("read", key, err)
	}
	if err := s.describe(seg, f, b); err != nil {
		return nil, s.failed("read", key, fmt.Errorf("%w: %w", tiered.ErrUnreadable, err))
	}
	seg.State = tiered.CopyFinished
	seg.Custom = custom{f.logSize + f.indexesSize + f.manifestSize, s.opt.Prefix, name(seg)}.encode(s.opt.Custom)
	return seg, nil
}

// describe completes an entry from the text of its manifest.
func (s *Store) describe(seg *tiered.Segment, f *Stored, text []byte) error {
	var m struct {
		manifest
		Segment description `json:"remoteLogSegmentMetadata"`
	}
	if err := json.Unmarshal(text, &m); err != nil {
		return err
	}
	d, p := &m.Segment, &m.Segment.ID.Partition
	if d.ID.ID != seg.ID.String() || d.Start != seg.Start || p.TopicID != seg.Partition.TopicID.String() || p.Name.Partition != seg.Partition.Index {
		return errors.New("its remoteLogSegmentMetadata is absent, or is that of another segment")
	}
	seg.Last, seg.Size, seg.MaxTimestamp, seg.Broker = d.Last, m.Chunks.FileSize, d.MaxTimestamp, d.Broker
	seg.TxnIndexEmpty = m.Indexes.Transaction == nil
	for _, epoch := range slices.Sorted(maps.Keys(d.Epochs)) {
		seg.Epochs = append(seg.Epochs, tiered.Epoch{Epoch: epoch, Start: d.Epochs[epoch]})
	}
	l, err := decodeManifest(text, seg.Size, s.opt.KeyPairs)
	if err != nil {
		return err
	}
	if f.logSize < l.storedLogSize() || f.indexesSize < l.storedIndexesSize() {
		return fmt.Errorf("its %s or its %s is too short", logSuffix, indexesSuffix)
	}
	return seg.CheckNew()
}
