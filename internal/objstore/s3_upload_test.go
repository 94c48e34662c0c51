package objstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/objstore/timeout"
	"github.com/highwater/highwater/internal/testkit/must"
)

// stream hides that its content can be read again, as a compressed segment does.
func stream(size int) io.Reader { return bytes.NewBuffer(make([]byte, size)) }

func TestUploadsTakeTurnsWithTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partTime = time.Minute
		s := withoutNetwork(t, func(r *http.Request) (*http.Response, error) {
			if r.URL.Query().Has("partNumber") {
				<-time.After(partTime)
			}
			w := httptest.NewRecorder()
			fmt.Fprint(w, "<R><Bucket>bucket</Bucket><UploadId>1</UploadId></R>")
			return w.Result(), nil
		})
		s.opt.PartSize, s.opt.StallTimeout, s.buffers = 2*SmallPart, time.Hour, make(chan struct{}, 1)
		var large sync.WaitGroup
		defer large.Wait()
		large.Go(func() {
			if err := s.Put(t.Context(), "large", stream(10*SmallPart)); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		f := func(size int, wantWait time.Duration) {
			t.Helper()
			ctx, cancel := timeout.Within(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			if err := s.Put(ctx, "other", stream(size)); err != nil || time.Since(began) != wantWait {
				t.Errorf("%d bytes: got %v after %v, want success after %v", size, err, time.Since(began), wantWait)
			}
		}
		f(100, 0)
		f(SmallPart+1, partTime)

		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Put(ctx, "stopped", stream(SmallPart+1)); err == nil {
			t.Error("the wait for memory has outlasted its context")
		}
	})
}

func TestStreamsOfAllSizesArriveWhole(t *testing.T) {
	const partSize = 2 * SmallPart
	for _, size := range []int{0, 1, SmallPart - 1, SmallPart, SmallPart + 1, partSize, partSize + 1, partSize + SmallPart + 1} {
		var got []byte
		s := withoutNetwork(t, func(r *http.Request) (*http.Response, error) {
			if r.Method == "PUT" && r.Body != nil {
				part, _ := io.ReadAll(r.Body)
				got = append(got, part...)
			}
			w := httptest.NewRecorder()
			fmt.Fprint(w, "<R><Bucket>bucket</Bucket><UploadId>1</UploadId></R>")
			return w.Result(), nil
		})
		s.opt.PartSize = partSize
		want := bytes.Repeat([]byte("1234567"), size/7+1)[:size]
		must.Succeed(t, s.Put(t.Context(), "a", bytes.NewBuffer(want)))
		if !bytes.Equal(got, want) || len(s.buffers) > 0 {
			t.Errorf("of %d bytes, %d have arrived, and %d buffers are still taken", size, len(got), len(s.buffers))
		}
	}
}
