package api

import (
	"testing"

	"github.com/highwater/highwater/internal/vfs"
)

// A writer wakes the fetches that wait. It must not read the log for them.
func TestWaitingFetchMakesNoWriterRead(t *testing.T) {
	for _, minBytes := range []int32{1, 1000} {
		w := newWorld(t)
		w.topic(1, "a", 1, 1)
		req := fetchReq(12, from{1, "a", 0, 0, 0})
		req.MaxWaitMillis, req.MinBytes = 500, minBytes
		r, p := w.begin(w.Fetch, req)
		w.fsys.SetFault(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead {
				t.Errorf("with a minimum of %d bytes, the writer reads %s", minBytes, op.Name)
			}
			return nil
		})
		w.fill(to{1, "a", 0, nil}, "x")
		w.fsys.SetFault(nil)
		finish(r, p)
	}
}
