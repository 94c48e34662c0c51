package peer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// S3 is a real server on 127.0.0.1 with one bucket, behind a proxy that misbehaves on request.
type S3 struct {
	// Reads counts the requests for ranges, and Spoiled those that met a fault.
	Reads, Spoiled atomic.Int64

	endpoint string
	key      s3Key
	proxy    httputil.ReverseProxy
	fault    atomic.Value // an S3Fault
}

// s3Key has the brokers' credentials, as STS returns them.
type s3Key struct {
	ID     string `xml:"AccessKeyId"`
	Secret string `xml:"SecretAccessKey"`
	Token  string `xml:"SessionToken"`
}

// S3Fault is what the proxy does to requests.
type S3Fault string

// The faults.
const (
	S3Healthy S3Fault = "healthy"
	S3Slow    S3Fault = "slow"    // longer than a fetch waits
	S3Down    S3Fault = "down"    // connections break
	S3Failing S3Fault = "failing" // errors, every second one after the request has taken effect
)

// S3Secret is the secret key of the server's only user.
const S3Secret = "not-a-real-secret"

// StartS3 starts SeaweedFS for the rest of the test. The proxy listens on host, or on 127.0.0.1.
func StartS3(t testing.TB, host string) *S3 {
	t.Helper()
	return startProxy(t, cmp.Or(host, loopback), startSeaweed(t), s3Key{ID: "test", Secret: S3Secret})
}

func startProxy(t testing.TB, host, server string, key s3Key) *S3 {
	l, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	s := &S3{endpoint: "http://" + l.Addr().String(), key: key, proxy: httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", server }, // Host is signed, and stays
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}}
	s.Set(S3Healthy)
	front := &http.Server{Handler: http.HandlerFunc(s.serve)}
	go front.Serve(l)
	t.Cleanup(func() { front.Close() })
	return s
}

// startSeaweed returns the address of the S3 API, once that can store objects.
func startSeaweed(t testing.TB) string {
	home := t.TempDir()
	weed, installErr := script("seaweedfs")
	ports, portErr := freeport.Find(8)
	users := `{"identities": [{"name": "test", "credentials": [{"accessKey": "test", "secretKey": "` + S3Secret + `"}], "actions": ["Read", "Write", "List"]}]}`
	if err := errors.Join(installErr, portErr, os.WriteFile(home+"/users.json", []byte(users), 0o644)); err != nil {
		t.Fatal(err)
	}
	command := []string{weed, "-logtostderr", "server", "-s3", "-dir=" + home, "-s3.config=" + home + "/users.json", "-ip=" + loopback, "-ip.bind=" + loopback,
		"-master.telemetry=false", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256", "-volume.max=100", "-master.peers=none",
		"-filer.localSocket=" + home + "/filer", "-s3.localSocket=" + home + "/s3"}
	for i, part := range []string{"s3", "filer", "master", "volume"} {
		command = append(command, fmt.Sprintf("-%s.port=%d", part, ports[i]), fmt.Sprintf("-%s.port.grpc=%d", part, ports[4+i]))
	}
	// A new master waits ten seconds before it adds a second volume.
	env := []string{"AWS_EC2_METADATA_DISABLED=true", "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	Adopt(t, Open(t, Existing{Software: "seaweedfs", Home: home, Command: command, Env: env})).Start()
	await := func(method string, port int, path, body string) {
		wait.For(t, "SeaweedFS", func() error {
			req, _ := http.NewRequest(method, fmt.Sprintf("http://%s:%d%s", loopback, port, path), strings.NewReader(body)) // valid
			resp, err := (&http.Client{Timeout: 10 * time.Second}).Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode/100 != 2 {
				return fmt.Errorf("%s: %s", path, resp.Status)
			}
			return nil
		})
	}
	await("GET", ports[2], "/vol/grow?collection=bucket&count=1", "")
	await("PUT", ports[1], "/buckets/bucket/first", "This creates the bucket.")
	await("GET", ports[0], "/status", "")
	return fmt.Sprint(loopback, ":", ports[0])
}

// Properties returns those of a cluster that uses the bucket.
func (s *S3) Properties(nodes int) []string {
	lines := append(TieredInS3(nodes), "rsm.config.key.prefix=cluster/", "rsm.config.storage.s3.bucket.name=bucket",
		"rsm.config.storage.s3.region=us-east-1", "rsm.config.storage.s3.endpoint.url="+s.endpoint,
		"rsm.config.storage.aws.access.key.id="+s.key.ID, "rsm.config.storage.aws.secret.access.key="+s.key.Secret)
	if s.key.Token != "" {
		lines = append(lines, "rsm.config.storage.aws.session.token="+s.key.Token)
	}
	return lines
}

// Set chooses what happens to the next requests.
func (s *S3) Set(f S3Fault) { s.fault.Store(f) }

func (s *S3) serve(w http.ResponseWriter, r *http.Request) {
	switch s.fault.Load() {
	case S3Down:
		s.Spoiled.Add(1)
		panic(http.ErrAbortHandler)
	case S3Failing:
		if s.Spoiled.Add(1)%2 == 0 {
			s.proxy.ServeHTTP(lostAnswer{io.Discard}, r)
		}
		http.Error(w, "<Error><Code>InternalError</Code></Error>", http.StatusInternalServerError)
		return
	case S3Slow:
		s.Spoiled.Add(1)
		<-time.After(600 * time.Millisecond)
	}
	if r.Header.Get("Range") != "" {
		s.Reads.Add(1)
	}
	s.proxy.ServeHTTP(w, r)
}

type lostAnswer struct{ io.Writer }

func (lostAnswer) Header() http.Header { return http.Header{} }
func (lostAnswer) WriteHeader(int)     {}
