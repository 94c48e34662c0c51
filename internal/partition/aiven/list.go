package aiven

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/vfs/objstore"
)

// List calls each for every object below the prefix, with the partition that its key names. That is
// nil if the key is not a segment's.
func (s *Store) List(ctx context.Context, each func(objstore.Object, *tiered.Partition)) error {
	form := regexp.MustCompile(`^([\w.-]+)-([\w-]{22})/(\d{1,9})/\d{20}-[\w-]{22}\.[^/]+$`)
	return s.failed("list", s.opt.Prefix+"*", s.bucket.List(ctx, s.opt.Prefix, func(o objstore.Object) {
		var p *tiered.Partition
		if m := form.FindStringSubmatch(strings.TrimPrefix(o.Key, s.opt.Prefix)); m != nil {
			index, _ := strconv.Atoi(m[3]) // only digits
			if id, err := kafka.ParseUUID(m[2]); err == nil {
				p = &tiered.Partition{Topic: m[1], TopicID: id, Index: int32(index)}
			}
		}
		each(o, p)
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
