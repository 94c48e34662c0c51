package server

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// unsendable is a file range whose descriptor makes sendfile fail with EINVAL.
type unsendable struct {
	*bytes.Reader
	fd uintptr
}

func (u unsendable) Fd() (uintptr, int64, bool) { return u.fd, 0, true }

func (unsendable) Release() {}

func TestSendfileUnsupported(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	fd, records := dir.Fd(), strings.Repeat("records", chunk/4)
	w := start(t, Config{}, map[int16]rpc.Handler{fileKey: func(r *rpc.Request) *rpc.Pending {
		r.Response.AppendSource(unsendable{bytes.NewReader([]byte(records)), fd})
		return nil
	}})
	c := w.dial()
	for id := range int32(2) {
		c.send(frame(fileKey, 0, id, false, nil))
		c.expect(id, records)
	}
	if n := strings.Count(w.log.String(), "sendfile is not supported"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
}
