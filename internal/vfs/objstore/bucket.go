package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Bucket is a set of objects. Its methods may be called concurrently. A call that returned an error
// may still take effect.
type Bucket interface {
	// Put stores an object durably. Nobody sees a part of it. An *io.SectionReader needs no buffer.
	Put(ctx context.Context, key string, content io.Reader) error
	// Read fills into from a position on. It fails if the object ends earlier.
	Read(ctx context.Context, key string, position int64, into []byte) error
	// ReadAll returns an object. It fails if that has more than limit bytes.
	ReadAll(ctx context.Context, key string, limit int64) ([]byte, error)
	// Delete removes an object and its unfinished uploads. It succeeds if there are none.
	Delete(ctx context.Context, key string) error
	// List calls each for every object whose key has the prefix.
	List(ctx context.Context, prefix string, each func(Object)) error
}

// Object describes a stored object.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
}

// ErrMissing means that the store has answered, and the object doesn't exist.
var ErrMissing = errors.New("no such object")

// Bytes returns b as content for Put.
func Bytes(b []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))
}

func readAtMost(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("the object has more than %d bytes", limit)
	}
	return b, err
}

// ErrProbeStays means that only the last step of Probe has failed. Its text names that step.
var ErrProbeStays = errors.New("delete")

// Probe writes an object with an unused key, reads a range of it, and deletes it. The error names
// the first step that failed.
func Probe(ctx context.Context, b Bucket, key string) error {
	content := []byte("Highwater has tested this store. This object may be deleted.")
	if err := b.Put(ctx, key, Bytes(content)); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	got := make([]byte, 10)
	readErr, deleteErr := b.Read(ctx, key, 5, got), b.Delete(ctx, key)
	switch {
	case readErr != nil:
		return fmt.Errorf("read %s: %w", key, readErr)
	case !bytes.HasPrefix(content[5:], got):
		return fmt.Errorf("read %s: the store returned other bytes", key)
	case deleteErr != nil:
		return fmt.Errorf("%w %s: %w", ErrProbeStays, key, deleteErr)
	}
	return nil
}
