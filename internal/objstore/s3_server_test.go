package objstore_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
)

var unknown = objstore.Unknown

func start(t *testing.T, opt objstoretest.S3Options) (*objstoretest.S3, *objstore.S3) {
	opt.MinPartSize = 8
	server := objstoretest.StartS3(opt)
	t.Cleanup(server.Close)
	client, err := objstore.NewS3(server.ClientOptions())
	must.Succeed(t, err)
	return server, client
}

func twoParts() io.Reader { return objstore.Bytes(make([]byte, 9)) }

// inUnfriendlyBuckets runs a test for each kind of bucket, while every third request fails.
func inUnfriendlyBuckets(t *testing.T, test func(*testing.T, *objstoretest.S3, *objstore.S3)) {
	t.Parallel()
	for _, name := range []string{"bucket", "bucket--use1-az4--x-s3"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, client := start(t, objstoretest.S3Options{Bucket: name, PrivateAuthority: true})
			server.SetFaults(objstoretest.EveryNth(3))
			test(t, server, client)
		})
	}
}

func TestS3(t *testing.T) {
	inUnfriendlyBuckets(t, func(t *testing.T, server *objstoretest.S3, client *objstore.S3) {
		for range 4 { // more than a page
			must.Succeed(t, client.LeaveUpload(t.Context(), "other"))
		}
		objstore.CheckContract(t, client)
		must.Succeed(t, client.Delete(t.Context(), "a half"))
		if left := server.Contents(); len(left.Keys)+left.UnfinishedUploads > 0 {
			t.Errorf("the bucket still has %+v", left)
		}
	})
}

func TestS3ListsEachObjectOnce(t *testing.T) {
	inUnfriendlyBuckets(t, func(t *testing.T, server *objstoretest.S3, client *objstore.S3) {
		for n := 9; n <= 20; n++ {
			must.Succeed(t, client.Put(t.Context(), fmt.Sprintf("a/%02d", n), objstore.Bytes(nil)))
		}
		var got []string
		must.Succeed(t, client.List(t.Context(), "a/1", func(o objstore.Object) { got = append(got, o.Key) }))
		slices.Sort(got)
		if !slices.Equal(got, server.Contents().Keys[1:11]) {
			t.Errorf("listed %q", got)
		}
	})
}

func TestProbeMakesEveryCall(t *testing.T) {
	server, client := start(t, objstoretest.S3Options{})
	objstore.Probe(t.Context(), client, "a")
	probed := slices.Sorted(maps.Keys(server.Calls()))
	objstore.CheckContract(t, client)
	if all := slices.Sorted(maps.Keys(server.Calls())); !slices.Equal(probed, all) {
		t.Errorf("Probe calls %v, but the bucket needs %v", probed, all)
	}
	if n := server.Contents().UnfinishedUploads; n > 0 {
		t.Errorf("%d failed uploads were not aborted", n)
	}
}

func TestOlderObjectIsNoProofOfCompletion(t *testing.T) {
	server, client := start(t, objstoretest.S3Options{})
	must.Succeed(t, client.Put(t.Context(), "a", twoParts()))
	server.SetFaults(func(c objstoretest.Call) objstoretest.S3Fault {
		if c.Operation == objstoretest.CompleteMultipartUpload {
			_ = client.AbortAll(t.Context(), c.Key) // otherwise Put succeeds
		}
		return objstoretest.Healthy
	})
	unknown(t, client.Put(t.Context(), "a", twoParts()), "NoSuchUpload")
}

func TestBrokenConnectionIsNoShortObject(t *testing.T) {
	t.Parallel()
	server, client := start(t, objstoretest.S3Options{})
	must.Succeed(t, client.Put(t.Context(), "a", twoParts()))
	f := func(position int64, wantShort bool) {
		t.Helper()
		if err := client.Read(t.Context(), "a", position, make([]byte, 4)); err == nil || errors.Is(err, io.ErrUnexpectedEOF) != wantShort {
			t.Errorf("from %d: got %v", position, err)
		}
	}
	f(7, true)
	f(9, true)
	server.SetFaults(func(objstoretest.Call) objstoretest.S3Fault { return objstoretest.ResetResponse })
	f(0, false)
}

func TestPartsThatStayAreReportedOnce(t *testing.T) {
	for _, denied := range []string{"s3:ListBucketMultipartUploads", "s3:AbortMultipartUpload", ""} {
		server, client := start(t, objstoretest.S3Options{})
		server.Deny(denied)
		var got []string
		client.OnPartsLeft(func(permission string, _ error) { got = append(got, permission) })
		must.Succeed(t, errors.Join(client.LeaveUpload(t.Context(), "a"), client.Delete(t.Context(), "a"), client.Delete(t.Context(), "a")))
		if !slices.Equal(got, strings.Fields(denied)) {
			t.Errorf("without %q: reported %q", denied, got)
		}
	}
}

// byName returns a client without a configured style. One handler serves the endpoint's own name,
// and the other the name with the bucket. A name without a handler doesn't exist.
func byName(t *testing.T, server *objstoretest.S3, plain, withBucket http.HandlerFunc) *objstore.S3 {
	hosts := map[string]string{}
	for name, handler := range map[string]http.HandlerFunc{"store.test": plain, "bucket.store.test": withBucket} {
		if handler != nil {
			front := httptest.NewServer(handler)
			t.Cleanup(front.Close)
			hosts[name] = front.Listener.Addr().String()
		}
	}
	opt := server.ClientOptions()
	opt.Endpoint.Host = "store.test"
	client, err := objstore.NewS3(opt)
	must.Succeed(t, err)
	client.SetHosts(hosts)
	return client
}

func TestS3FindsTheStyle(t *testing.T) {
	server, _ := start(t, objstoretest.S3Options{})
	unused := func(http.ResponseWriter, *http.Request) { t.Error("the host name was tried although the path works") }
	objstore.CheckContract(t, byName(t, server, server.ServeHTTP, unused))
	objstore.CheckContract(t, byName(t, server, nil, server.ServeHTTP))
	objstore.CheckContract(t, byName(t, server, http.NotFound, server.ServeHTTP))

	server, _ = start(t, objstoretest.S3Options{HostStyleOnly: true})
	server.Deny("s3:ListBucket") // so the server never answers NoSuchKey
	must.Succeed(t, byName(t, server, server.ServeHTTP, server.ServeHTTP).Put(t.Context(), "a", twoParts()))
}

// The server ignores host names, and the key begins with the name of a bucket.
func TestOneRefusalDoesNotMoveObjects(t *testing.T) {
	server, _ := start(t, objstoretest.S3Options{})
	var requests atomic.Int32
	pathOnly := func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			objstore.Refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
		r.Host = "store.test"
		server.ServeHTTP(w, r)
	}
	client := byName(t, server, pathOnly, pathOnly)
	unknown(t, client.Put(t.Context(), "bucket/a", twoParts()), "AccessDenied")
	must.Succeed(t, client.Put(t.Context(), "bucket/a", twoParts()))
	if got := server.Contents().Keys; !slices.Equal(got, []string{"bucket/a"}) {
		t.Errorf("the bucket has %q", got)
	}
}
