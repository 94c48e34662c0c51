package objstore

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
)

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func connect(t *testing.T, opt S3Options, h http.HandlerFunc) *S3 {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	opt.Bucket, opt.Region, opt.PartSize = "bucket", "test", 8
	opt.Endpoint, _ = url.Parse(server.URL)
	opt.Credentials = Reloaded("a test", func() (AccessKey, error) { return AccessKey{ID: "id", Secret: "secret"}, nil }, time.Hour)
	s, err := NewS3(opt)
	must.Succeed(t, err)
	return s
}

func TestS3Faults(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	f := func(want string, opt S3Options, h http.HandlerFunc) {
		s := connect(t, opt, h)
		all.Go(func() { unknown(t, s.Read(t.Context(), "a", 1, make([]byte, 4)), want) })
	}
	halfAnAnswer := func(contentRange string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Range", contentRange)
			fmt.Fprint(w, "ab")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	}
	silent := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	const short = 20 * time.Millisecond
	f("NoSuchBucket", S3Options{}, func(w http.ResponseWriter, _ *http.Request) { refuse(w, 404, "NoSuchBucket") })
	f("HTTP 404 without", S3Options{}, http.NotFound)
	f("ignored the requested range", S3Options{}, halfAnAnswer(""))
	f("no progress", S3Options{StallTimeout: short}, halfAnAnswer("bytes 1-4/9"))
	f("no progress", S3Options{StallTimeout: short}, silent)
	f("deadline", S3Options{CallTimeout: short}, silent)
	f("deadline", S3Options{AttemptTimeout: short}, silent)
	unknown(t, connect(t, S3Options{}, http.NotFound).Delete(t.Context(), "a"), "HTTP 404 without")
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// withoutNetwork returns a client for tests with a simulated clock.
func withoutNetwork(t *testing.T, server roundTripper) *S3 {
	s, err := NewS3(S3Options{Bucket: "bucket", Region: "test", Endpoint: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, PartSize: 8,
		Credentials: Reloaded("a test", func() (AccessKey, error) { return AccessKey{ID: "id", Secret: "secret"}, nil }, time.Hour)})
	must.Succeed(t, err)
	s.transport.RegisterProtocol("http", server)
	return s
}

func TestS3Patience(t *testing.T) {
	f := func(status int, code string, lasts time.Duration, wantSuccess bool) {
		synctest.Test(t, func(t *testing.T) {
			began, requests := time.Now(), 0
			s := withoutNetwork(t, func(*http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				requests++
				if time.Since(began) < lasts {
					refuse(w, status, code)
				}
				return w.Result(), nil
			})
			if err := s.Put(t.Context(), "a", Bytes(nil)); (err == nil) != wantSuccess || requests > 25 {
				t.Errorf("%s for %v: got %v after %d requests", code, lasts, err, requests)
			}
		})
	}
	f(503, "SlowDown", 14*time.Second, true)
	f(429, "TooManyRequests", 14*time.Second, true)
	f(400, "KMS.ThrottlingException", 14*time.Second, true)
	f(503, "SlowDown", stepTimeout, false)
	f(500, "InternalError", time.Second, true)
	f(400, "RequestTimeout", time.Second, true)
	f(500, "InternalError", 5*time.Second, false)
	f(403, "AccessDenied", time.Millisecond, false)
	f(501, "NotImplemented", time.Millisecond, false)
}

func TestS3ArchivedObject(t *testing.T) {
	for code, archived := range map[string]bool{"InvalidObjectState": true, "AccessDenied": false} {
		s := withoutNetwork(t, func(*http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			refuse(w, http.StatusForbidden, code)
			return w.Result(), nil
		})
		if err := s.Read(t.Context(), "a", 0, make([]byte, 1)); !errors.Is(err, ErrRefused) || errors.Is(err, ErrArchived) != archived {
			t.Errorf("%s: %v", code, err)
		}
	}
}

func TestS3SlowCompletion(t *testing.T) {
	f := func(blanks int, interval time.Duration, wantSuccess bool) {
		synctest.Test(t, func(t *testing.T) {
			s := withoutNetwork(t, func(r *http.Request) (*http.Response, error) {
				body, w := io.Pipe()
				go func() {
					completes := r.Method == "POST" && r.URL.Query().Has("uploadId")
					for i := 0; completes && i < blanks; i++ {
						select {
						case <-time.After(interval):
							fmt.Fprint(w, " ")
						case <-r.Context().Done():
							w.CloseWithError(r.Context().Err())
						}
					}
					fmt.Fprint(w, "<R><Bucket>bucket</Bucket><UploadId>1</UploadId></R>")
					w.Close()
				}()
				return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
			})
			if err := s.Put(t.Context(), "a", Bytes(make([]byte, 9))); (err == nil) != wantSuccess {
				t.Errorf("%d blanks, one every %v: got %v", blanks, interval, err)
			}
		})
	}
	f(100, 10*time.Second, true)
	f(1, 4*time.Minute, true)
	f(1, time.Hour, false)
}

func TestBucketIsInTheHostNameOnlyWhereThatWorks(t *testing.T) {
	f := func(scheme, host, bucket, want string) {
		t.Helper()
		s, err := NewS3(S3Options{Bucket: bucket, Region: "test", Endpoint: &url.URL{Scheme: scheme, Host: host}, PathStyle: new(false), PartSize: 8,
			Credentials: Reloaded("a test", func() (AccessKey, error) { return AccessKey{ID: "id", Secret: "secret"}, nil }, time.Hour)})
		must.Succeed(t, err)
		must.Succeed(t, s.keys.await(t.Context()))
		u, err := s.client.Load().PresignedGetObject(t.Context(), bucket, "a", time.Hour, nil) // sends nothing
		must.Succeed(t, err)
		if got := u.Host + u.Path; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("https", "localhost", "logs", "logs.localhost/a")
	f("http", "localhost", "my.logs", "my.logs.localhost/a")
	f("https", "localhost", "my.logs", "localhost/my.logs/a")
	f("https", "localhost", "My_Logs", "localhost/My_Logs/a")
	f("http", "127.0.0.1:1", "logs", "127.0.0.1:1/logs/a")
}

func TestCRCFallsBackToMD5(t *testing.T) {
	f := func(wantMD5 int32, withCRC http.HandlerFunc) {
		t.Helper()
		var withMD5 atomic.Int32
		s := connect(t, S3Options{TryCRC: true}, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Content-Md5") != "" {
				withMD5.Add(1)
			} else {
				withCRC(w, r)
			}
		})
		for range 2 {
			must.Succeed(t, s.Put(t.Context(), "a", Bytes([]byte("x"))))
		}
		if got := withMD5.Load(); got != wantMD5 {
			t.Errorf("%d requests have MD5, want %d", got, wantMD5)
		}
	}
	f(0, func(w http.ResponseWriter, r *http.Request) { w.Header()[crcHeader] = r.Header[crcHeader] })
	f(2, func(http.ResponseWriter, *http.Request) {}) // nobody has checked the first request
	f(2, func(w http.ResponseWriter, _ *http.Request) { refuse(w, 400, "InvalidRequest") })
}
