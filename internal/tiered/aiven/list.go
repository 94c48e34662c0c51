package aiven

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// List calls each for every object below the prefix except the heartbeats, with the partition and
// the start offset that its key names. The segment is nil if the key has another form.
func (s *Store) List(ctx context.Context, each func(objstore.Object, *tiered.Segment)) error {
	form := regexp.MustCompile(`^([\w.-]+)-([\w-]{22})/(\d{1,9})/0(\d{19})-[\w-]{22}\.[^/]+$`)
	return s.failed("list", s.opt.Prefix+"*", s.bucket.List(ctx, s.opt.Prefix, func(o objstore.Object) {
		if strings.HasPrefix(o.Key, s.opt.Prefix+heartbeatDir) {
			return
		}
		var seg *tiered.Segment
		if m := form.FindStringSubmatch(strings.TrimPrefix(o.Key, s.opt.Prefix)); m != nil {
			index, _ := strconv.Atoi(m[3]) // only digits
			start, _ := strconv.ParseInt(m[4], 10, 64)
			if id, err := kafka.ParseUUID(m[2]); err == nil {
				seg = &tiered.Segment{Partition: tiered.Partition{Topic: m[1], TopicID: id, Index: int32(index)}, Start: start}
			}
		}
		each(o, seg)
	}))
}

// Has reports whether an object exists.
func (s *Store) Has(ctx context.Context, key string) (bool, error) {
	err := s.bucket.Read(ctx, key, 0, make([]byte, 1))
	if errors.Is(err, objstore.ErrMissing) {
		return false, nil
	}
	return err == nil, s.failed("read", key, err)
}

// Examine returns the flaw that makes a segment unreadable, as far as its manifest and the listed
// sizes of its objects show one. err means that the store gave no answer.
func (s *Store) Examine(ctx context.Context, seg *tiered.Segment, sizes map[string]int64) (flaw, err error) {
	stem, flaw := s.stem(seg)
	if flaw != nil {
		return flaw, nil
	}
	b, err := s.bucket.ReadAll(ctx, stem+manifestSuffix, maxManifestSize)
	if err = s.failed("read", stem+manifestSuffix, err); errors.Is(err, tiered.ErrMissing) {
		return err, nil
	} else if err != nil {
		return nil, err
	}
	l, flaw := decodeManifest(b, seg.Size, s.opt.KeyPairs)
	if flaw != nil {
		return fmt.Errorf("its manifest can't be used: %w", flaw), nil
	}
	needed := map[string]int64{logSuffix: l.storedLogSize(), indexesSuffix: l.storedIndexesSize()}
	for _, suffix := range []string{logSuffix, indexesSuffix} {
		if size, listed := sizes[stem+suffix]; listed && size < needed[suffix] {
			return fmt.Errorf("its %s has %d of %d bytes", suffix, size, needed[suffix]), nil
		}
	}
	return nil, nil
}

// HasSegments implements tiered.ListedStore. The manifest is the last object of an upload.
func (s *Store) HasSegments(ctx context.Context, p tiered.Partition, foreign func(kafka.UUID) bool) (found bool, _ error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	dir := s.opt.Prefix + path.Dir(name(&tiered.Segment{Partition: p})) + "/"
	err := s.bucket.List(ctx, dir, func(o objstore.Object) {
		stem, isManifest := strings.CutSuffix(o.Key, manifestSuffix)
		_, idText, _ := strings.Cut(path.Base(stem), "-")
		if id, err := kafka.ParseUUID(idText); isManifest && err == nil && !foreign(id) {
			found = true
			stop()
		}
	})
	if found {
		return true, nil
	}
	return false, s.failed("list", dir+"*", err)
}
