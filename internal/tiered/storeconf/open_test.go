package storeconf

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/tiered/aiven"
)

const (
	node = "process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER " +
		"remote.log.storage.system.enable=true remote.log.storage.manager.class.name=" + managerClass + " *chunk.size=1024 "
	inDir = "*storage.backend.class=" + dirClass + " *storage.root=DIR/absent "
	inS3  = "*storage.backend.class=" + s3Class + " *storage.s3.bucket.name=bucket *storage.s3.region=test *storage.s3.endpoint.url=http://127.0.0.1:1 "
	login = "*storage.aws.access.key.id=me *storage.aws.secret.access.key=geheim "
	pair  = "*encryption.enabled=true *encryption.key.pair.id=a *encryption.key.pairs=a " +
		"*encryption.key.pairs.a.public.key.file=DIR/keys/test-public.pem *encryption.key.pairs.a.private.key.file=DIR/keys/test-private.pem "
)

// open opens the store of a node with more lines, in which * stands for the plug-in's prefix.
func open(t *testing.T, dir, lines string) (*aiven.Store, error) {
	t.Helper()
	return OpenObjects(parse(t, dir, lines))
}

func parse(t *testing.T, dir, lines string) *config.Broker {
	t.Helper()
	p, err := config.ParseProperties([]byte(strings.NewReplacer(" ", "\n", "*", "rsm.config.", "DIR", dir).Replace(node + lines)))
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.NewBroker(p)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestRefusals(t *testing.T) {
	dir := fixture.Unpack(t, "tiered-aiven-4.3")
	f := func(lines, want string) {
		t.Helper()
		_, err := open(t, dir, lines)
		got := "accepted"
		if e, ok := errors.AsType[*config.RefuseError](err); ok {
			got = e.Text + ". " + e.Hint
		}
		if !strings.Contains(got, want) || strings.Contains(got, "geheim") {
			t.Errorf("%s:\ngot  %s\nwant %s", lines, got, want)
		}
	}
	f(inDir+pair+"*fetch.chunk.cache.size=5 *segment.format=kafka *compression.enabled=TRUE", "accepted")
	f(inDir+pair+"*encryption.enabled=false", "accepted")
	f(inS3+login, "accepted")
	f("remote.log.storage.system.enable=false *what=ever", "accepted")
	f("", "rsm.config.storage.backend.class is not set")
	f("remote.log.storage.manager.class.name=com.acme.Store", "com.acme.Store, which")
	f("remote.log.metadata.manager.class.name=com.acme.Catalog", "keep this broker on Kafka")
	f("*storage.backend.class=io.aiven.kafka.tieredstorage.storage.gcs.GcsStorage", "GcsStorage, which")
	f(inDir+"*segment.format=iceberg *iceberg.namespace=a", "iceberg, which")
	f(inDir+"*encryption.enable=true", "Did you mean rsm.config.encryption.enabled?")
	f(inDir+"*encryption.enabled=", "true or false")
	f(inDir+"*encryption.enabled=true", "names none")
	f(inDir+"log.dirs=DIR", "is in the log directory")
	f(inDir+"log.dirs=DIR/abs", "accepted")
	f(inDir+"*chunk.size=4M", "Use a number")
	f(inDir+"*key.prefix=../", "plain path")
	f(inDir+"*custom.metadata.fields.include=SIZE", "unknown field SIZE")
	f(inDir+pair+"*chunk.size=1000000000", "128 MiB")
	f(inDir+pair+"*encryption.key.pairs.a.private.key.file=DIR/keys/test-public.pem", "no RSA key")
	f(inDir+pair+"*encryption.key.pairs.a.private.key.file=-----BEGINgeheim", "instead of a path")
	f(inDir+pair+"*encryption.key.pairs.a.public.key.file=DIR/keys/test-private.pem", "public half")
	f(inS3+login+"*storage.proxy.host=127.0.0.1", "storage.proxy.host is unknown")
	f(inS3+login+"*storage.s3.bucket.name=s3://a/b", "only the name")
	f(inS3+login+"*storage.s3.storage.class=GLACIER", "consumers can read")
	f(inS3+login+"*storage.s3.endpoint.url=http://me:geheim@127.0.0.1:1", "without a user")
	f(inS3+login+"*storage.s3.endpoint.url=", "not the URL")
	f(inS3+login+"*storage.aws.credentials.file=DIR", "can't be combined")
	f(inS3+"*storage.aws.secret.access.key=geheim", "access.key.id is not set")
	f(inS3+"*storage.aws.credentials.provider.class=com.acme.Keys", "com.acme.Keys")
	if _, err := open(t, dir, inS3+"*storage.aws.credentials.file=DIR/absent"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestKeysReachTheRequest(t *testing.T) {
	requests := make(chan string, 10)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.URL.Path + r.Header.Get("Authorization") + r.Header.Get("X-Amz-Storage-Class") + r.Header.Get("X-Amz-Security-Token")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/login", []byte("\ufeffaws.access.key.id=me\r\nrsm.config.storage.aws.secret.access.key=s\r\naws.session.token=ticket"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, check := range []string{"true", "false"} {
		s, err := open(t, dir, inS3+"*storage.aws.credentials.file=DIR/login *key.prefix=p/ *storage.s3.storage.class=STANDARD_IA "+
			"*storage.s3.endpoint.url="+server.URL+" *storage.aws.certificate.check.enabled="+check)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Probe(t.Context()).Failures; err == nil || (len(requests) == 1) != (check == "false") {
			t.Fatalf("certificate check %s: %d requests, %v", check, len(requests), err)
		}
	}
	got := <-requests
	for _, want := range []string{"/bucket/p/highwater-probe-", "Credential=me/", "/test/s3/", "STANDARD_IA", "ticket"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestEndpointFromVariables(t *testing.T) {
	f := func(values map[string]string, forS3, forAll, want string) {
		t.Helper()
		t.Setenv("AWS_ENDPOINT_URL_S3", forS3)
		t.Setenv("AWS_ENDPOINT_URL", forAll)
		k, got := &keys{values: values}, "none"
		u := k.endpoint()
		if k.err != nil {
			got = k.err.Error()
		} else if u != nil {
			got = u.String()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	const a, b = "http://127.0.0.1:1", "http://127.0.0.1:2"
	f(nil, "", "", "none")
	f(nil, "", b, b)
	f(nil, a, b, a)
	f(map[string]string{endpointKey: a}, b, b, a)
	f(nil, "localhost", b, "AWS_ENDPOINT_URL_S3 is not the URL")
}

func TestUploadMemory(t *testing.T) {
	f := func(lines string, buffers, part int64) {
		t.Helper()
		want := budget.Upload{Buffers: buffers, Part: part}
		if got := UploadMemory(parse(t, "/keys", lines+" *chunk.size=4194304")); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	f(inS3, 0, 0)
	f(inDir+pair, 8<<20, 0)
	f(inS3+pair, 9<<20, 25<<20)
	f(inS3+"*compression.enabled=true", 9<<20, 25<<20)
	f(inS3+"*upload.rate.limit.bytes.per.second=2000000 *storage.s3.multipart.upload.part.size=8388608", 1<<20, 8<<20)
}

// The store answers no upload until as many as the budget allows have arrived.
func TestUploadsGrowWithTheMemory(t *testing.T) {
	f := func(memory int64, want int) {
		t.Helper()
		var arrived atomic.Int64
		answer := make(chan struct{})
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				arrived.Add(1)
				<-answer
			}
			_, _ = io.Copy(io.Discard, r.Body)
		}))
		defer server.Close()
		cfg := parse(t, "", inS3+login+"*storage.s3.path.style.access.enabled=true *storage.s3.endpoint.url="+server.URL)
		k := &keys{values: cfg.RemoteStoreKeys()}
		bucket := k.s3(budget.Of(budget.Machine{Memory: memory}, cfg))
		var uploads sync.WaitGroup
		defer uploads.Wait()
		defer close(answer)
		for range want + 1 {
			uploads.Go(func() {
				if err := bucket.Put(t.Context(), "a", bytes.NewBuffer(make([]byte, 1<<20+1))); err != nil {
					t.Error(err)
				}
			})
		}
		wait.Equal(t, int64(want), arrived.Load)
	}
	f(512<<20, 4)
	f(4<<30, 10)
	f(8<<30, 20)
}
