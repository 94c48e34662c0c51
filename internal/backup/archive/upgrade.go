package archive

import (
	"context"
	"slices"
)

// Format returns the format in which a run goes on in a store that has points.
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
