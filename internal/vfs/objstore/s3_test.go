package objstore

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fakeS3 is enough of a server for this client. The black-box tests use a real one.
type fakeS3 struct {
	mu               sync.Mutex
	objects, uploads map[string][]byte
}

func newFakeS3() *fakeS3 { return &fakeS3{objects: map[string][]byte{}, uploads: map[string][]byte{}} }

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key, query := strings.TrimPrefix(r.URL.Path, "/bucket/"), r.URL.Query()
	body, _ := io.ReadAll(r.Body)
	sum, target, element := md5.Sum(body), f.objects, "Contents"
	if query.Has("uploadId") || query.Has("uploads") {
		target, element = f.uploads, "Upload"
	}
	switch {
	case r.Method == "PUT" && r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(w, 400, "BadDigest")
	case r.Method == "PUT":
		target[key] = append(append([]byte{}, target[key]...), body...)
	case r.Method == "DELETE":
		delete(target, key)
		w.WriteHeader(204)
	case r.Method == "POST" && query.Has("uploads"):
		f.uploads[key] = nil
		fmt.Fprint(w, "<R><UploadId>1</UploadId></R>")
	case r.Method == "POST":
		f.objects[key] = f.uploads[key]
		delete(f.uploads, key)
		fmt.Fprint(w, "<R><Bucket>bucket</Bucket></R>")
	case key == "":
		fmt.Fprint(w, "<R>")
		for key, b := range target {
			if strings.HasPrefix(key, query.Get("prefix")) {
				fmt.Fprintf(w, "<%s><Key>%s</Key><Size>%d</Size><UploadId>1</UploadId></%[1]s>", element, key, len(b))
			}
		}
		fmt.Fprint(w, "</R>")
	case f.objects[key] == nil:
		refuse(w, 404, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(f.objects[key]))
	}
}

func connect(t *testing.T, opt S3Options, h http.HandlerFunc) *S3 {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	opt.Bucket, opt.Region, opt.PartSize = "bucket", "test", 8
	opt.Endpoint, _ = url.Parse(server.URL)
	opt.Credentials = Reloaded(func() (AccessKey, error) { return AccessKey{ID: "id", Secret: "secret"}, nil }, time.Hour)
	s, err := NewS3(opt)
	must(t, err)
	return s
}

func TestS3(t *testing.T) {
	t.Parallel()
	fake := newFakeS3()
	fake.uploads["other"] = nil // left by a crash
	checkContract(t, connect(t, S3Options{}, fake.ServeHTTP))
	if len(fake.uploads) > 0 {
		t.Errorf("uploads were not aborted: %v", fake.uploads)
	}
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

func TestS3RepeatsRequests(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	fake := newFakeS3()
	s := connect(t, S3Options{}, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%5 == 0 {
			refuse(w, 503, "SlowDown")
		} else {
			fake.ServeHTTP(w, r)
		}
	})
	must(t, Probe(t.Context(), s, "a"))
}

func TestBucketIsInTheHostNameOnlyWhereThatWorks(t *testing.T) {
	f := func(scheme, host, bucket, want string) {
		t.Helper()
		s, err := NewS3(S3Options{Bucket: bucket, Region: "test", Endpoint: &url.URL{Scheme: scheme, Host: host}, PathStyle: new(false), PartSize: 8,
			Credentials: Reloaded(func() (AccessKey, error) { return AccessKey{ID: "id", Secret: "secret"}, nil }, time.Hour)})
		must(t, err)
		u, err := s.client.PresignedGetObject(t.Context(), bucket, "a", time.Hour, nil) // sends nothing
		must(t, err)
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
