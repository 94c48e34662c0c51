package archive

import (
	"context"
	"slices"
)

// FirstFormatError is the error of a run in a store of format 1.
type FirstFormatError struct {
	Bytes int64 // as from RecordBytes
}

func (*FirstFormatError) Error() string {
	return "the store has format 1, which this release only reads; run highwater backup upgrade first"
}

func (s *Store) refuseFirstFormat(ctx context.Context) error {
	bytes, err := s.RecordBytes(ctx)
	if err != nil {
		return err
	}
	return &FirstFormatError{bytes}
}

// RecordBytes returns the size of all packs. A full copy of a steady cluster takes no more.
func (s *Store) RecordBytes(ctx context.Context) (bytes int64, _ error) {
	sizes, err := s.list(ctx, packs)
	for _, size := range sizes {
		bytes += size
	}
	return bytes, err
}

// Format returns the format of a store that has points.
func (s *Store) Format(ctx context.Context) (int, error) {
	names, err := s.listAll(ctx, s.path(points, fenceID), s.path(origins, fenceOrigin))
	if slices.Concat(names...) != nil {
		return NewestFormat, err
	}
	return FirstFormat, err
}

// Upgrade gives a store format 2, and keeps release 0.5.0 from writing to it or expiring it. The
// points stay as they are. The next run copies everything again. It can be repeated.
func (s *Store) Upgrade(ctx context.Context) error {
	for _, k := range []kind{states, points} {
		// Without a key, each repetition writes the same bytes.
		if err := s.put(ctx, k, fenceID, newEnvelope(s.path(k, fenceID), nil, NewestFormat).seal(nil)); err != nil {
			return err
		}
	}
	return s.put(ctx, origins, fenceOrigin, nil)
}
