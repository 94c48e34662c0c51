package aiven

import (
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"golang.org/x/time/rate"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// Options says how segments are stored.
type Options struct {
	Prefix     string
	MaskPrefix bool // errors don't show the prefix
	ChunkSize  int
	UploadRate int64              // bytes per second for all uploads; 0 means no limit
	Custom     [CustomFields]bool // the fields of the custom metadata
	Decoders   int                // chunks that are decompressed at a time, and again compressed; 0 means 1

	Compress       bool
	SkipCompressed bool // don't compress a segment whose first batch is compressed

	KeyPairs    map[string]*rsa.PrivateKey
	EncryptWith string // one of KeyPairs, or "" for no encryption
}

// Store is a tiered.Store in a bucket.
type Store struct {
	bucket  objstore.Bucket
	opt     Options
	pace    *rate.Limiter // of all uploads, with a burst of one second; nil means no limit
	layouts cache[segmentID, *layout]
	// decoding has a value for each chunk that readInPlace has in memory twice.
	decoding chan struct{}
	// compressing has a value for each zstd encoder in use, which has some megabytes.
	compressing chan struct{}
}

// The suffixes of a segment's objects.
const (
	logSuffix      = ".log"
	indexesSuffix  = ".indexes"
	manifestSuffix = ".rsm-manifest"
)

const layoutCacheBytes = 8 << 20 // some thousand segments

// New returns a store. It does no I/O.
func New(bucket objstore.Bucket, opt Options) *Store {
	turns := max(opt.Decoders, 1)
	s := &Store{bucket: bucket, opt: opt, decoding: make(chan struct{}, turns), compressing: make(chan struct{}, turns)}
	if opt.UploadRate > 0 {
		s.pace = rate.NewLimiter(rate.Limit(opt.UploadRate), int(min(opt.UploadRate, math.MaxInt)))
	}
	s.layouts.limit = layoutCacheBytes
	return s
}

// Close closes the connections to the bucket.
func (s *Store) Close() error {
	if c, ok := s.bucket.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// name returns the key of a segment's objects without prefix and suffix.
func name(seg *tiered.Segment) string {
	p := seg.Partition
	return fmt.Sprintf("%s-%s/%d/%020d-%s", p.Topic, p.TopicID, p.Index, seg.Start, seg.ID)
}

// stem returns the key of a segment's objects without suffix. It always ends with the segment's id,
// so no custom metadata can lead a deletion to the objects of another segment.
func (s *Store) stem(seg *tiered.Segment) (string, error) {
	c := custom{prefix: s.opt.Prefix, name: name(seg)}
	if !c.decode(seg.Custom) || !strings.HasSuffix(c.name, seg.ID.String()) {
		return "", fmt.Errorf("segment %s has custom metadata that is not from Aiven's plug-in", name(seg))
	}
	return c.prefix + c.name, nil
}

// Keys returns the keys of a segment's objects.
func (s *Store) Keys(seg *tiered.Segment) ([]string, error) {
	stem, err := s.stem(seg)
	if err != nil {
		return nil, err
	}
	return []string{stem + logSuffix, stem + indexesSuffix, stem + manifestSuffix}, nil
}

// Delete implements tiered.Store.
func (s *Store) Delete(ctx context.Context, seg *tiered.Segment) error {
	keys, err := s.Keys(seg)
	if c := (custom{prefix: s.opt.Prefix}); err == nil && c.decode(seg.Custom) && c.prefix != s.opt.Prefix {
		return tiered.ErrOtherPrefix
	}
	for _, key := range keys {
		if err := s.bucket.Delete(ctx, key); err != nil {
			return s.failed("delete", key, err)
		}
	}
	s.layouts.remove(idOf(seg))
	return err
}

// failed adds the operation and its object to an error, unless that is nil.
func (s *Store) failed(op, key string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, objstore.ErrMissing) {
		err = tiered.ErrMissing
	}
	return s.masked(fmt.Errorf("%s %s: %w", op, key, err))
}

func (s *Store) masked(err error) error {
	if err == nil || !s.opt.MaskPrefix || s.opt.Prefix == "" {
		return err
	}
	return &maskedError{err, s.opt.Prefix}
}

type maskedError struct {
	cause  error
	prefix string
}

func (e *maskedError) Error() string {
	return strings.ReplaceAll(e.cause.Error(), e.prefix, "<prefix>/")
}
func (e *maskedError) Unwrap() error { return e.cause }
