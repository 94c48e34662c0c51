package objstoretest

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/objstore"
	_ "github.com/highwater/highwater/internal/objstore/awsconf/awstest" // keeps tests from the real metadata service
)

// S3 is a server on 127.0.0.1 with one bucket and one user. It begins without latency and faults,
// and allows everything. It checks the id of the access key, but no signature: the tests with real
// servers do that. Its methods may be called concurrently.
type S3 struct {
	opt    S3Options
	server *httptest.Server
	sent   atomic.Int64

	mu                     sync.Mutex
	minLatency, maxLatency time.Duration
	decide                 func(Call) S3Fault
	policy                 *policy // nil allows everything
	calls                  map[Operation]int
	objects                map[string]object
	uploads                map[string]*upload // by id
	oldVersions            int
	lastID                 int // of an upload or a version
}

// S3Options describes a server and its bucket.
type S3Options struct {
	// Bucket is "bucket" by default. A name that ends with "--x-s3" gives a directory bucket, which
	// refuses Content-MD5, lists only whole directories, and doesn't sort its listings.
	Bucket           string
	PrivateAuthority bool   // HTTPS, with a certificate that no system trusts
	HostStyleOnly    bool   // refuse requests that have the bucket in their path
	Versioned        bool   // keep what is deleted or replaced
	IgnoreChecksums  bool   // for Java's client, which sends a kind that the server doesn't know
	ExpiryRule       string // the id of a lifecycle rule that will expire the objects
	KMSKey           string // the ARN of the key for SSE-KMS, which the policy must then allow
	PageSize         int    // entries in a page of a listing; 0 means 3
	MinPartSize      int    // of all parts but the last; 0 means S3's 5 MiB
	// Completion is how long CompleteMultipartUpload takes. Meanwhile it sends white space.
	Completion time.Duration
}

// The keys of the server's user.
const (
	AccessKeyID = "test"
	SecretKey   = "not-a-real-secret"
)

// Operation is the name of a call in S3's API.
type Operation string

// The operations that the server knows.
const (
	PutObject               Operation = "PutObject"
	GetObject               Operation = "GetObject"
	DeleteObject            Operation = "DeleteObject"
	ListObjectsV2           Operation = "ListObjectsV2"
	CreateMultipartUpload   Operation = "CreateMultipartUpload"
	UploadPart              Operation = "UploadPart"
	CompleteMultipartUpload Operation = "CompleteMultipartUpload"
	AbortMultipartUpload    Operation = "AbortMultipartUpload"
	ListMultipartUploads    Operation = "ListMultipartUploads"
)

// Call describes a request. A listing has no key.
type Call struct {
	Operation Operation
	Key       string
}

// S3Fault is what goes wrong with a request.
type S3Fault int

// The faults of the server.
const (
	Healthy  S3Fault = iota
	SlowDown         // 503, without an effect
	// InternalError has no effect. Its status is 500, but 200 for CompleteMultipartUpload.
	InternalError
	ResetRequest  // the connection breaks in the middle of the request's body, without an effect
	ResetResponse // the request takes effect, and the connection breaks in the middle of the answer
)

// StartS3 starts a server. The caller must close it.
func StartS3(opt S3Options) *S3 {
	opt.Bucket = cmp.Or(opt.Bucket, "bucket")
	opt.PageSize = cmp.Or(opt.PageSize, 3)
	opt.MinPartSize = cmp.Or(opt.MinPartSize, 5<<20)
	s := &S3{opt: opt, calls: map[Operation]int{}, objects: map[string]object{}, uploads: map[string]*upload{}}
	s.server = httptest.NewUnstartedServer(s)
	s.server.Config.ErrorLog = log.New(io.Discard, "", 0) // tests break handshakes on purpose
	if opt.PrivateAuthority {
		s.server.StartTLS()
	} else {
		s.server.Start()
	}
	return s
}

// Close stops the server, and waits for its requests.
func (s *S3) Close() {
	s.server.CloseClientConnections()
	s.server.Close()
}

// URL returns the server's endpoint.
func (s *S3) URL() string { return s.server.URL }

// Authority returns the certificate to trust with PrivateAuthority, as PEM.
func (s *S3) Authority() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.server.Certificate().Raw})
}

// Properties returns the lines with which a broker finds the bucket and logs in.
func (s *S3) Properties() []string {
	return []string{
		"rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage",
		"rsm.config.storage.s3.bucket.name=" + s.opt.Bucket,
		"rsm.config.storage.s3.region=us-east-1",
		"rsm.config.storage.s3.endpoint.url=" + s.URL(),
		"rsm.config.storage.aws.access.key.id=" + AccessKeyID,
		"rsm.config.storage.aws.secret.access.key=" + SecretKey,
	}
}

// ClientOptions returns the options for objstore.NewS3.
func (s *S3) ClientOptions() objstore.S3Options {
	endpoint, _ := url.Parse(s.URL()) // valid
	key := func() (objstore.AccessKey, error) { return objstore.AccessKey{ID: AccessKeyID, Secret: SecretKey}, nil }
	opt := objstore.S3Options{
		Bucket: s.opt.Bucket, Region: "us-east-1", Endpoint: endpoint,
		Credentials: objstore.Reloaded("a test", key, time.Hour), PartSize: int64(s.opt.MinPartSize),
	}
	if s.opt.PrivateAuthority {
		opt.Authorities = []*x509.Certificate{s.server.Certificate()}
	}
	return opt
}

// SetLatency makes each request wait for a random time between two limits.
func (s *S3) SetLatency(least, most time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.minLatency, s.maxLatency = least, most
}

// SetFaults lets decide choose the fault of each request. It is called concurrently, and may block
// to hold a request. nil ends the faults.
func (s *S3) SetFaults(decide func(Call) S3Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.decide = decide
}

// EveryNth returns a function for SetFaults that spoils the first and then every nth request of
// each operation, with each fault in turn.
func EveryNth(n int) func(Call) S3Fault {
	faults := []S3Fault{ResetResponse, InternalError, SlowDown, ResetRequest}
	var mu sync.Mutex
	counts := map[Operation]int{}
	return func(c Call) S3Fault {
		mu.Lock()
		defer mu.Unlock()
		earlier := counts[c.Operation]
		counts[c.Operation]++
		if earlier%n != 0 {
			return Healthy
		}
		return faults[earlier/n%len(faults)]
	}
}

// admit counts a request, and returns its latency and the function that chooses its fault.
func (s *S3) admit(c Call) (time.Duration, func(Call) S3Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[c.Operation]++
	return s.minLatency + rand.N(s.maxLatency-s.minLatency+1), s.decide
}

// Sent returns how many bytes of objects the server has sent, or is sending.
func (s *S3) Sent() int64 { return s.sent.Load() }

// Calls returns how many requests have arrived for each operation.
func (s *S3) Calls() map[Operation]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.calls)
}

// Contents is what a bucket holds.
type Contents struct {
	Keys              []string // sorted
	Bytes             int64    // in the objects with these keys
	UnfinishedUploads int
	OldVersions       int
}

// Contents returns what the bucket holds now.
func (s *S3) Contents() Contents {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := Contents{Keys: slices.Sorted(maps.Keys(s.objects)), UnfinishedUploads: len(s.uploads), OldVersions: s.oldVersions}
	for _, o := range s.objects {
		c.Bytes += int64(len(o.content))
	}
	return c
}

// Lose removes an object behind the client's back.
func (s *S3) Lose(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
}
