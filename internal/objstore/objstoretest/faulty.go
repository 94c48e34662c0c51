package objstoretest

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/objstore"
)

// Fault is what goes wrong with a call.
type Fault int

// The faults.
const (
	None Fault = iota
	Fail       // the call fails without an effect
	Hang       // the call waits for the end of its context, and has no effect
	Late       // the call fails, and takes effect at the next Settle
)

// ErrInjected is the error of Fail and Late.
var ErrInjected = errors.New("injected fault")

// Faulty is an objstore.Bucket. Its zero value is empty, and never fails.
type Faulty struct {
	// Decide chooses the fault of a call. op is put, read, delete or list.
	Decide func(op, key string) Fault

	mu      sync.Mutex
	objects map[string][]byte
	late    []func() error
}

func (f *Faulty) do(ctx context.Context, op, key string, effect func() error) error {
	fault := None
	if f.Decide != nil {
		fault = f.Decide(op, key)
	}
	if fault == Hang {
		<-ctx.Done()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case fault == None:
		return effect()
	case fault == Late && (op == "put" || op == "delete"):
		f.late = append(f.late, effect)
	}
	return ErrInjected
}

// Settle completes the late calls.
func (f *Faulty) Settle() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, effect := range f.late {
		_ = effect() // changes never fail
	}
	f.late = nil
}

// Put implements objstore.Bucket.
func (f *Faulty) Put(ctx context.Context, key string, content io.Reader) error {
	b, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return f.do(ctx, "put", key, func() error {
		if f.objects == nil {
			f.objects = map[string][]byte{}
		}
		f.objects[key] = b
		return nil
	})
}

func (f *Faulty) get(ctx context.Context, key string) (b []byte, err error) {
	err = f.do(ctx, "read", key, func() error {
		b = f.objects[key]
		if b == nil {
			return objstore.ErrMissing
		}
		return nil
	})
	return b, err
}

// Read implements objstore.Bucket.
func (f *Faulty) Read(ctx context.Context, key string, position int64, into []byte) error {
	b, err := f.get(ctx, key)
	if err == nil && (position > int64(len(b)) || copy(into, b[position:]) < len(into)) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// ReadAll implements objstore.Bucket.
func (f *Faulty) ReadAll(ctx context.Context, key string, limit int64) ([]byte, error) {
	b, err := f.get(ctx, key)
	if int64(len(b)) > limit {
		return nil, errors.New("the object is too large")
	}
	return slices.Clone(b), err
}

// Delete implements objstore.Bucket.
func (f *Faulty) Delete(ctx context.Context, key string) error {
	return f.do(ctx, "delete", key, func() error {
		delete(f.objects, key)
		return nil
	})
}

// List implements objstore.Bucket.
func (f *Faulty) List(ctx context.Context, prefix string, each func(objstore.Object)) error {
	return f.do(ctx, "list", prefix, func() error {
		for _, key := range slices.Sorted(maps.Keys(f.objects)) {
			if strings.HasPrefix(key, prefix) {
				each(objstore.Object{Key: key, Size: int64(len(f.objects[key]))})
			}
		}
		return nil
	})
}
