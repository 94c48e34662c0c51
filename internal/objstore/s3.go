package objstore

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// S3Options says how to reach a bucket.
type S3Options struct {
	Bucket, Region string
	Endpoint       *url.URL // nil for that of AWS's profile, or else for AWS
	PathStyle      *bool    // nil finds out what the server takes
	Credentials    Credentials
	SkipVerify     bool                // accept any certificate
	Authorities    []*x509.Certificate // trusted besides the system's, also for STS
	StorageClass   string
	PartSize       int64
	// Parts limits the uploads that hold more than SmallPart in memory. 0 means 1.
	Parts int
	// TryCRC sends CRC-32C with whole objects, unless the server refuses or ignores it. MD5 takes
	// as much CPU time as all the rest of an upload.
	TryCRC bool

	CallTimeout    time.Duration // for a request with its repetitions; 0 means none
	AttemptTimeout time.Duration // for one of them; 0 means none
	StallTimeout   time.Duration // for one without progress; 0 means 30 s, as in AWS's Java client
}

// S3 is a Bucket on a server with Amazon S3's API.
type S3 struct {
	opt         S3Options
	keys        keyring
	credentials *credentials.Credentials // the library's view of keys
	transport   *http.Transport
	buffers     chan struct{} // has a value for each upload that holds a part in memory
	spare       sync.Pool     // of *[]byte with PartSize bytes

	endpoint       *url.URL
	byPath, byHost *minio.Core                // they differ in where a request names the bucket
	client         atomic.Pointer[minio.Core] // one of the two, or nil while the style is unknown
	lacksCRC       atomic.Bool

	access atomic.Pointer[Access] // nil until the first key is loaded
	log    *slog.Logger           // may be nil
	loaded bool                   // the last load has succeeded; only loadAndWarn uses it

	partsLeft     func(permission string, err error)
	partsReported atomic.Pointer[time.Time]
}

// idleConnections is meant to be no limit. The callers bound their requests, and each connection
// that is closed costs a later one a handshake.
const idleConnections = 4096

// StorageClasses has S3's classes whose objects can be read without restoring them first.
var StorageClasses = []string{"STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "REDUCED_REDUNDANCY", "EXPRESS_ONEZONE", "OUTPOSTS", "SNOW"}

// ParseEndpoint reports false unless the text is the URL of a server, without a user or a path.
func ParseEndpoint(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, false
	}
	return u, u.Hostname() != "" && u.User == nil && u.RequestURI() == "/"
}

// CheckBucketName returns an error for a name that S3 doesn't allow.
func CheckBucketName(name string) error { return s3utils.CheckValidBucketName(name) }

// NewS3 returns a client for a bucket, without connecting.
func NewS3(opt S3Options) (*S3, error) {
	opt.StallTimeout = cmp.Or(opt.StallTimeout, 30*time.Second)
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConns, transport.MaxIdleConnsPerHost = idleConnections, idleConnections
	transport.ResponseHeaderTimeout = 0 // attempt has a watchdog
	transport.TLSClientConfig.InsecureSkipVerify = opt.SkipVerify
	if len(opt.Authorities) > 0 {
		transport.TLSClientConfig.RootCAs = withAuthorities(transport.TLSClientConfig.RootCAs, opt.Authorities)
	}
	s := &S3{opt: opt, transport: transport, buffers: make(chan struct{}, max(opt.Parts, 1))}
	s.keys.load, s.credentials = s.loadAndWarn, credentials.New(&s.keys)
	if err := s.setEndpoint(opt.Endpoint); err != nil {
		return nil, err
	}
	return s, nil
}

// setEndpoint makes the clients; nil stands for AWS. It must not be called after the first request.
func (s *S3) setEndpoint(endpoint *url.URL) error {
	endpoint, err := s.server(endpoint)
	if err != nil {
		return err
	}
	byPath, err := s.newClient(endpoint, minio.BucketLookupPath, watchedTransport{next: s.transport})
	if err != nil {
		return err
	}
	byHost, err := s.newClient(endpoint, minio.BucketLookupDNS, watchedTransport{next: s.transport})
	if err != nil {
		return err
	}
	s.endpoint, s.byPath, s.byHost = endpoint, byPath, byHost
	s.client.Store(s.knownStyle())
	return nil
}

func (s *S3) newClient(endpoint *url.URL, style minio.BucketLookupType, next watchedTransport) (client *minio.Core, err error) {
	host, transport := s.keepHost(endpoint, style, next, func() *minio.Core { return client })
	client, err = minio.NewCore(host, &minio.Options{
		Creds: s.credentials, Secure: endpoint.Scheme == "https", Transport: transport,
		Region: s.opt.Region, BucketLookup: style,
		MaxRetries: 1, // call repeats requests, also after a stall or half a response
	})
	if err != nil {
		return nil, err
	}
	// Firewalls and private endpoints that were set up for Kafka expect the plain host name.
	client.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack."))
	return client, nil
}

// withAuthorities adds certificates to a pool. nil stands for the system's.
func withAuthorities(pool *x509.CertPool, more []*x509.Certificate) *x509.CertPool {
	system, _ := x509.SystemCertPool() // a container may have none
	pool = cmp.Or(pool, system, x509.NewCertPool())
	for _, c := range more {
		pool.AddCert(c)
	}
	return pool
}

// isDirectoryBucket relies on the suffix that S3 reserves for such buckets.
func (s *S3) isDirectoryBucket() bool { return strings.HasSuffix(s.opt.Bucket, "--x-s3") }

// Close closes the idle connections, and ends a renewal of the credentials.
func (s *S3) Close() error {
	s.keys.stop()
	s.transport.CloseIdleConnections()
	return nil
}

// Read implements Bucket.
func (s *S3) Read(ctx context.Context, key string, position int64, into []byte) error {
	if len(into) == 0 {
		return nil
	}
	_, err := s.readRange(ctx, key, position, into)
	return err
}

// readRange also returns the header of the last response. After a broken connection, it asks for
// the whole range again, because the object may have been replaced meanwhile.
func (s *S3) readRange(ctx context.Context, key string, position int64, into []byte) (header http.Header, err error) {
	var opt minio.GetObjectOptions
	if err := opt.SetRange(position, position+int64(len(into))-1); err != nil {
		return nil, err
	}
	err = s.call(ctx, getObject, func(ctx context.Context, client *minio.Core) error {
		body, info, h, err := client.GetObject(ctx, s.opt.Bucket, key, opt)
		if err != nil {
			return err
		}
		defer body.Close()
		header = h
		if got := cmp.Or(h.Get("Content-Range"), "bytes 0-"); !strings.HasPrefix(got, fmt.Sprintf("bytes %d-", position)) {
			return errRangeIgnored
		}
		if lengthKnown := info.Size >= 0; lengthKnown && info.Size < int64(len(into)) {
			return errShort
		}
		_, err = io.ReadFull(body, into)
		return err
	})
	return header, err
}

// ReadAll implements Bucket.
func (s *S3) ReadAll(ctx context.Context, key string, limit int64) (content []byte, err error) {
	err = s.call(ctx, getObject, func(ctx context.Context, client *minio.Core) error {
		body, info, _, err := client.GetObject(ctx, s.opt.Bucket, key, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		content, err = readAtMost(body, info.Size, limit)
		return err
	})
	return content, err
}

// Delete implements Bucket. If it can't abort unfinished uploads, it only warns. A policy that was
// written for Kafka need not allow listing them, and that must not block deletions.
func (s *S3) Delete(ctx context.Context, key string) error {
	err := s.call(ctx, deleteObject, func(ctx context.Context, client *minio.Core) error {
		return client.RemoveObject(ctx, s.opt.Bucket, key, minio.RemoveObjectOptions{})
	})
	if err != nil && !errors.Is(err, ErrMissing) {
		return err
	}
	err = s.abortAll(ctx, key)
	if errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	if err != nil {
		s.reportPartsLeft(err)
	}
	return nil
}

// List implements Bucket.
func (s *S3) List(ctx context.Context, prefix string, each func(Object)) error {
	for token := ""; ; {
		page, err := s.listPage(ctx, s.listable(prefix), token)
		if err != nil {
			return err
		}
		for _, o := range page.Contents {
			if strings.HasPrefix(o.Key, prefix) {
				each(Object{o.Key, o.Size, o.LastModified})
			}
		}
		if !page.IsTruncated {
			return ctx.Err()
		}
		if page.NextContinuationToken == token {
			return errEndlessListing
		}
		token = page.NextContinuationToken
	}
}

// listPage exists because the library's iterator can't repeat a page. The library's call for one
// page takes no context, so it gets a client whose transport supplies that.
func (s *S3) listPage(ctx context.Context, prefix, token string) (page minio.ListBucketV2Result, err error) {
	err = s.call(ctx, listObjects, func(ctx context.Context, shared *minio.Core) error {
		style := minio.BucketLookupPath
		if shared == s.byHost {
			style = minio.BucketLookupDNS
		}
		client, err := s.newClient(s.endpoint, style, watchedTransport{s.transport, ctx})
		if err == nil {
			page, err = client.ListObjectsV2(s.opt.Bucket, prefix, "", token, "", 0)
		}
		return err
	})
	return page, err
}

// listable shortens a prefix to its directory, if the bucket can't list less than that.
func (s *S3) listable(prefix string) string {
	if s.isDirectoryBucket() {
		return prefix[:strings.LastIndex(prefix, "/")+1]
	}
	return prefix
}
