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
	// Put stores an object durably, and fails unless the stored bytes have the checksum of content.
	// Nobody sees a part of it. An *io.SectionReader needs no buffer.
	Put(ctx context.Context, key string, content io.Reader) error
	// Read fills into from a position on. It fails if the object ends earlier.
	Read(ctx context.Context, key string, position int64, into []byte) error
	// ReadAll returns an object. It fails if that has more than limit bytes.
	ReadAll(ctx context.Context, key string, limit int64) ([]byte, error)
	// Delete removes an object and its unfinished uploads. It succeeds if there are none.
	Delete(ctx context.Context, key string) error
	// List calls each for every object whose key has the prefix, in no particular order.
	List(ctx context.Context, prefix string, each func(Object)) error
}

// ErrRefused is in an error if the store has answered, and would answer a repetition alike. The
// bucket may be gone, or a permission or a key.
var ErrRefused = errors.New("the store has refused the request")

// refusal adds ErrRefused to an error, and keeps its text.
type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, ErrRefused} }

// Object describes a stored object.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
}

// ErrMissing means that the store has answered, and the object doesn't exist.
var ErrMissing = errors.New("no such object")

// ErrArchived is in a refusal if the object is in a storage class that can't be read at once.
var ErrArchived = errors.New("the object is archived")

// Bytes returns b as content for Put.
func Bytes(b []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))
}

var errTooLarge = errors.New("the object is too large")

// readAtMost allocates once if the announced size is right. -1 means that there is none.
func readAtMost(r io.Reader, announced, limit int64) ([]byte, error) {
	const mostBelieved = 64 << 20
	buffer := bytes.NewBuffer(make([]byte, 0, max(0, min(announced, limit, mostBelieved))+bytes.MinRead))
	_, err := buffer.ReadFrom(io.LimitReader(r, limit+1))
	b := buffer.Bytes()
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%w: it has more than %d bytes", errTooLarge, limit)
	}
	return b, err
}
