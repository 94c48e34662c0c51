package monitor

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"runtime/pprof"
)

// profiles answers /profiles, for highwater bundle. Both profiles hold only stacks and counts:
// neither the arguments of functions nor the content of memory, so no records and no secrets.
func profiles(context.Context, url.Values) (answer any, yes bool, err error) {
	var goroutines, heap bytes.Buffer
	err = errors.Join(pprof.Lookup("goroutine").WriteTo(&goroutines, 1), pprof.Lookup("heap").WriteTo(&heap, 0))
	return struct {
		Goroutines string `json:"goroutines"`
		Heap       []byte `json:"heap"` // in pprof's format
	}{goroutines.String(), heap.Bytes()}, true, err
}
