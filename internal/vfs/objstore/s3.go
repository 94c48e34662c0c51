package objstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// S3Options says how to reach a bucket.
type S3Options struct {
	Bucket, Region string
	Endpoint       *url.URL // nil for AWS
	PathStyle      *bool    // nil chooses by the endpoint
	Credentials    Credentials
	SkipVerify     bool                // accept any certificate
	Authorities    []*x509.Certificate // trusted besides the system's, also for STS
	StorageClass   string
	PartSize       int64

	CallTimeout    time.Duration // for a request with its repetitions; 0 means none
	AttemptTimeout time.Duration // for one of them; 0 means none
	StallTimeout   time.Duration // for one without progress; 0 means 30 s, as in AWS's Java client
}

// S3 is a Bucket on a server with Amazon S3's API.
type S3 struct {
	opt       S3Options
	client    *minio.Core
	transport *http.Transport
	buffers   chan struct{} // has a value for each upload that holds a part in memory
}

const (
	attempts = 3
	backoff  = 50 * time.Millisecond
	// uploadMemory bounds the parts in memory, unless a single one is larger.
	uploadMemory = 100 << 20
)

// CheckBucketName returns an error for a name that S3 doesn't allow.
func CheckBucketName(name string) error { return s3utils.CheckValidBucketName(name) }

// NewS3 returns a client for a bucket, without connecting.
func NewS3(opt S3Options) (*S3, error) {
	opt.StallTimeout = cmp.Or(opt.StallTimeout, 30*time.Second)
	endpoint := cmp.Or(opt.Endpoint, &url.URL{Scheme: "https", Host: "s3." + opt.Region + ".amazonaws.com"})
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	transport.TLSClientConfig.InsecureSkipVerify = opt.SkipVerify
	if len(opt.Authorities) > 0 {
		roots := withAuthorities(transport.TLSClientConfig.RootCAs, opt.Authorities)
		transport.TLSClientConfig.RootCAs = roots
		if c, ok := opt.Credentials.(*chain); ok {
			c.transport.TLSClientConfig = &tls.Config{RootCAs: roots}
		}
	}
	lookup := minio.BucketLookupAuto
	if opt.PathStyle != nil {
		if lookup = minio.BucketLookupDNS; *opt.PathStyle || !fitsHostName(opt.Bucket, endpoint) {
			lookup = minio.BucketLookupPath
		}
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.New(opt.Credentials), Secure: endpoint.Scheme == "https", Transport: transport,
		Region: opt.Region, BucketLookup: lookup,
		MaxRetries: 1, // call repeats requests, also after a stall or half a response
	})
	if err != nil {
		return nil, err
	}
	// Firewalls and private endpoints that were set up for Kafka expect the plain host name.
	client.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack."))
	return &S3{opt, client, transport, make(chan struct{}, max(1, uploadMemory/opt.PartSize))}, nil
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

// fitsHostName reports whether a bucket's name can stand before the endpoint's. A certificate's
// wildcard covers no dots.
func fitsHostName(bucket string, endpoint *url.URL) bool {
	return net.ParseIP(endpoint.Hostname()) == nil && s3utils.CheckValidBucketNameStrict(bucket) == nil &&
		(endpoint.Scheme == "http" || !strings.Contains(bucket, "."))
}

// Close closes the idle connections.
func (s *S3) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// request sends one request. It calls alive whenever bytes have moved.
type request func(ctx context.Context, alive func()) error

// call runs a request, and repeats it unless the server has refused it for good.
func (s *S3) call(ctx context.Context, r request) error {
	ctx, cancel := within(ctx, s.opt.CallTimeout)
	defer cancel()
	for n := 1; ; n++ {
		attempt, cancel := within(ctx, s.opt.AttemptTimeout)
		err := s.watch(attempt, r)
		cancel()
		if err == nil || n == attempts || refused(err) {
			return explain(err)
		}
		select {
		case <-ctx.Done():
			return explain(err)
		case <-time.After(backoff << n):
		}
	}
}

func within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}

// watch runs a request, and ends it if it makes no progress.
func (s *S3) watch(ctx context.Context, r request) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := s.opt.StallTimeout
	watchdog := time.AfterFunc(limit, func() { cancel(fmt.Errorf("the request made no progress for %v", limit)) })
	defer watchdog.Stop()
	if err := r(ctx, func() { watchdog.Reset(limit) }); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func refused(err error) bool {
	e := minio.ToErrorResponse(err)
	return e.StatusCode/100 == 4 && e.StatusCode != http.StatusTooManyRequests && e.Code != "RequestTimeout"
}

func explain(err error) error {
	e := minio.ToErrorResponse(err)
	switch {
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return fmt.Errorf("%w; name a trust store with the server's authority in -Djavax.net.ssl.trustStore in KAFKA_OPTS", err)
	case e.StatusCode == 0:
		return err
	case e.XMLName.Local == "": // the library has made up the code, for example for a proxy's page
		return fmt.Errorf("the server answered HTTP %d without an S3 error", e.StatusCode)
	case e.Code == minio.NoSuchKey:
		return ErrMissing
	}
	return fmt.Errorf("%s (HTTP %d): %w", e.Code, e.StatusCode, err)
}

// watched is a reader that reports its progress.
type watched struct {
	r     io.Reader
	alive func()
}

func (w watched) Read(b []byte) (int, error) {
	w.alive()
	return w.r.Read(b)
}

// Read implements Bucket.
func (s *S3) Read(ctx context.Context, key string, position int64, into []byte) error {
	if len(into) == 0 {
		return nil
	}
	var opt minio.GetObjectOptions
	if err := opt.SetRange(position, position+int64(len(into))-1); err != nil {
		return err
	}
	return s.call(ctx, func(ctx context.Context, alive func()) error {
		body, _, header, err := s.client.GetObject(ctx, s.opt.Bucket, key, opt)
		if err != nil {
			return err
		}
		defer body.Close()
		if got := cmp.Or(header.Get("Content-Range"), "bytes 0-"); !strings.HasPrefix(got, fmt.Sprintf("bytes %d-", position)) {
			return errors.New("the server ignored the requested range")
		}
		_, err = io.ReadFull(watched{body, alive}, into)
		return err
	})
}

// ReadAll implements Bucket.
func (s *S3) ReadAll(ctx context.Context, key string, limit int64) (content []byte, err error) {
	err = s.call(ctx, func(ctx context.Context, alive func()) error {
		body, _, _, err := s.client.GetObject(ctx, s.opt.Bucket, key, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		content, err = readAtMost(watched{body, alive}, limit)
		return err
	})
	return content, err
}

// Delete implements Bucket.
func (s *S3) Delete(ctx context.Context, key string) error {
	err := s.call(ctx, func(ctx context.Context, _ func()) error {
		return s.client.RemoveObject(ctx, s.opt.Bucket, key, minio.RemoveObjectOptions{})
	})
	if err != nil && !errors.Is(err, ErrMissing) {
		return err
	}
	s.abortAll(ctx, key)
	return nil
}

// List implements Bucket.
func (s *S3) List(ctx context.Context, prefix string, each func(Object)) error {
	return explain(s.watch(ctx, func(ctx context.Context, alive func()) error {
		for o := range s.client.ListObjectsIter(ctx, s.opt.Bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
			if o.Err != nil {
				return o.Err
			}
			alive()
			each(Object{o.Key, o.Size, o.LastModified})
		}
		return ctx.Err()
	}))
}
