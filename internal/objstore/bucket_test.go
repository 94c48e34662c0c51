package objstore

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/highwater/highwater/internal/testkit/must"
)

// unknown checks that a call failed without claiming that its object is missing.
func unknown(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

// checkContract tests what Bucket promises. The sizes lie around multiples of a part of 8 bytes.
func checkContract(t *testing.T, b Bucket) {
	const text, key = "0123456789abcdefg", "a b/ä+/c"
	ctx := t.Context()
	if failures := Probe(ctx, b, "probe").Failures; failures != nil {
		t.Errorf("probe: %v", failures)
	}
	for _, size := range []int{0, 7, 8, 16, 17} {
		for _, content := range []io.Reader{Bytes([]byte(text[:size])), iotest.OneByteReader(strings.NewReader(text[:size]))} {
			must.Succeed(t, b.Delete(ctx, key))
			must.Succeed(t, b.Put(ctx, key, content))
			if got, err := b.ReadAll(ctx, key, int64(size)); err != nil || string(got) != text[:size] {
				t.Errorf("%d bytes from a %T: got %q, %v", size, content, got, err)
			}
		}
	}
	unknown(t, b.Read(ctx, key, 15, make([]byte, 3)), "EOF")
	_, err := b.ReadAll(ctx, key, 16)
	unknown(t, err, "more than 16 bytes")
	unknown(t, b.Put(ctx, "a half", io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF))), "EOF")
	must.Succeed(t, b.Put(ctx, "other", Bytes(nil)))
	var listed []Object
	must.Succeed(t, b.List(ctx, "a ", func(o Object) { listed = append(listed, o) }))
	if len(listed) != 1 || listed[0].Key != key || listed[0].Size != 17 {
		t.Errorf("listed %v", listed)
	}
	must.Succeed(t, errors.Join(b.Delete(ctx, key), b.Delete(ctx, "other")))
	if err := b.Read(ctx, key, 0, make([]byte, 1)); !errors.Is(err, ErrMissing) {
		t.Errorf("after the deletion: %v", err)
	}
}
