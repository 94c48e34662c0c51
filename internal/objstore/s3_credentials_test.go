package objstore

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/objstore/awsconf"
	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
	"github.com/highwater/highwater/internal/objstore/timeout"
	"github.com/highwater/highwater/internal/testkit/must"
)

func TestReloadedKeepsTheLastKey(t *testing.T) {
	var id string
	c := Reloaded("a test", func() (AccessKey, error) {
		if id == "" {
			return AccessKey{}, os.ErrNotExist
		}
		return AccessKey{ID: id}, nil
	}, 0)
	for _, step := range [][2]string{{"", ""}, {"a", "a"}, {"", "a"}, {"b", "b"}} {
		id = step[0]
		if key, err := c.Load(t.Context(), nil); key.ID != step[1] || (err == nil) != (step[1] != "") || time.Until(key.Expires) > 0 {
			t.Errorf("%q: got %q, %v", step, key.ID, err)
		}
	}
}

// witness is a client whose requests stay in memory.
type witness struct {
	*S3
	t    *testing.T
	last string // the signer and the host of the last request

	refusals int // so many of the next requests fail with an expired key
}

func newWitness(t *testing.T, endpoint *url.URL, c Credentials) *witness {
	s, err := NewS3(S3Options{Bucket: "bucket", Region: "test", Endpoint: endpoint, PathStyle: new(true), PartSize: 8, Credentials: c, CallTimeout: time.Minute})
	must.Succeed(t, err)
	w := &witness{S3: s, t: t}
	s.SetHosts(nil)
	s.transport.RegisterProtocol("http", roundTripper(func(r *http.Request) (*http.Response, error) {
		w.last = awstest.Signer(r) + "@" + r.URL.Host
		answer := httptest.NewRecorder()
		if w.refusals > 0 {
			w.refusals--
			answer.WriteHeader(http.StatusBadRequest)
			answer.WriteString("<Error><Code>ExpiredToken</Code></Error>")
		}
		return answer.Result(), nil
	}))
	return w
}

// expect wants a signer and a host, or a part of an error.
func (w *witness) expect(after time.Duration, want string) {
	w.t.Helper()
	<-time.After(after)
	if err := w.Put(w.t.Context(), "a", Bytes(nil)); err != nil {
		w.last = err.Error()
	}
	synctest.Wait()
	if !strings.Contains(w.last, want) {
		w.t.Errorf("got %s, want %s", w.last, want)
	}
}

// service gives out keys that last an hour. It hangs for the id "hang", and fails for "".
type service struct {
	mu    sync.Mutex
	id    string
	calls int
}

func (s *service) offer(id string) (calls int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.id, calls, s.calls = id, s.calls, 0
	return calls
}

func (s *service) take() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls++
	return s.id
}

func (s *service) Load(ctx context.Context, _ *x509.CertPool) (awsconf.Key, error) {
	switch id := s.take(); id {
	case "hang":
		<-ctx.Done()
		return awsconf.Key{}, ctx.Err()
	case "":
		return awsconf.Key{}, errors.New("the service is down")
	default:
		return awsconf.Key{ID: id, Secret: "s"}.Lease(48*time.Minute, time.Hour), nil
	}
}

func TestKeyIsKeptUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &service{id: "a"}
		w := newWitness(t, &url.URL{Scheme: "http", Host: "own"}, source)
		w.expect(0, "a@own")
		source.offer("")
		w.expect(50*time.Minute, "a@own")
		w.expect(time.Second, "a@own")
		if calls := source.offer("b"); calls != 1 {
			t.Errorf("the failing service got %d calls", calls)
		}
		w.expect(time.Minute, "@own") // begins the renewal
		w.expect(0, "b@own")
		source.offer("")
		w.expect(61*time.Minute, "the service is down")
		source.offer("c")
		w.expect(minLoadPause, "c@own")

		source.offer("hang")
		w.expect(50*time.Minute, "c@own")
		w.expect(time.Hour, "wait for AWS credentials")
		w.expect(time.Hour, "wait for AWS credentials")
		must.Succeed(t, w.Close())
		if calls := source.offer(""); calls != 1 {
			t.Errorf("the hanging service got %d calls", calls)
		}
	})
}

func TestFailingSourceIsAskedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &service{}
		w := newWitness(t, &url.URL{Scheme: "http", Host: "own"}, source)
		for range 600 {
			w.expect(time.Second, "the service is down")
		}
		if calls := source.offer("a"); calls > 40 {
			t.Errorf("the failing service got %d calls in ten minutes", calls)
		}
		w.expect(maxLoadPause, "a@own")
	})
}

// A caller takes a cancellation for a node that stops, and reports nothing.
func TestWaitForKeyTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWitness(t, &url.URL{Scheme: "http", Host: "own"}, &service{id: "hang"})
		ctx, cancel := timeout.Within(t.Context(), time.Second)
		defer cancel()
		if err := w.Delete(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		must.Succeed(t, w.Close())
	})
}
