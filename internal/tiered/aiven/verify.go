package aiven

import (
	"context"
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// Verify implements tiered.Store. It reads the manifest, and the last byte of the other objects.
func (s *Store) Verify(ctx context.Context, seg *tiered.Segment) error {
	stem, err := s.stem(seg)
	if err != nil {
		return fmt.Errorf("%w: %w", tiered.ErrUnreadable, err)
	}
	b, err := s.bucket.ReadAll(ctx, stem+manifestSuffix, maxManifestSize)
	if errors.Is(err, objstore.ErrRefused) {
		err = fmt.Errorf("%w: %w", tiered.ErrRefused, err)
	}
	if err != nil {
		return s.failed("read", stem+manifestSuffix, err)
	}
	l, err := decodeManifest(b, seg.Size, s.opt.KeyPairs)
	if err != nil {
		return s.failed("read", stem+manifestSuffix, fmt.Errorf("%w: %w", tiered.ErrUnreadable, err))
	}
	if err := s.verifyLength(ctx, stem, logSuffix, l.storedLogSize()); err != nil {
		return err
	}
	return s.verifyLength(ctx, stem, indexesSuffix, l.storedIndexesSize())
}

// verifyLength reads the last byte that an object should have. Stores have many errors for one
// that is too short or archived. So any error counts, if it repeats while the manifest can be read.
func (s *Store) verifyLength(ctx context.Context, stem, suffix string, size int64) error {
	if size == 0 {
		return nil
	}
	key, one := stem+suffix, make([]byte, 1)
	var err error
	for range 2 {
		err = s.bucket.Read(ctx, key, size-1, one)
		if err == nil || errors.Is(err, objstore.ErrMissing) || s.bucket.Read(ctx, stem+manifestSuffix, 0, one) != nil {
			return s.failed("read", key, err)
		}
	}
	return s.failed("read", key, fmt.Errorf("%w: the last of its %d bytes: %w", tiered.ErrUnreadable, size, err))
}

func (l *layout) storedLogSize() int64 { return l.start((l.size + l.chunkSize - 1) / l.chunkSize) }

func (l *layout) storedIndexesSize() (size int64) {
	for _, p := range l.parts {
		if p != nil {
			size = max(size, int64(p.Position)+int64(p.Size))
		}
	}
	return size
}
