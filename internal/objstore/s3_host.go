package objstore

// The S3 library replaces the host of an endpoint at AWS with one from its own table of regions,
// and takes us-east-1 for a region that it doesn't know, or no host at all for a directory bucket.
// It has no option against that.

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/highwater/highwater/internal/objstore/awsconf"
)

// server returns AWS's server for the bucket in place of none, and of AWS's global name. That name
// would only redirect requests for most regions.
func (s *S3) server(endpoint *url.URL) (*url.URL, error) {
	regional := awsconf.S3Host(s.opt.Region)
	host := regional
	if s3utils.IsS3ExpressBucket(s.opt.Bucket) { // NAME--ZONE--x-s3
		parts := strings.Split(s.opt.Bucket, "--")
		host = "s3express-" + parts[len(parts)-2] + strings.TrimPrefix(regional, "s3")
	}
	switch {
	case endpoint == nil:
		return &url.URL{Scheme: "https", Host: host}, nil
	case endpoint.Hostname() == "s3.amazonaws.com":
		return &url.URL{Scheme: endpoint.Scheme, Host: host}, nil
	case host != regional && (endpoint.Hostname() == regional || s3utils.IsAmazonExpressRegionalEndpoint(*endpoint)):
		return nil, fmt.Errorf("%s doesn't serve the objects of a directory bucket; name its zone, as in https://%s", endpoint.Hostname(), host)
	}
	return endpoint, nil
}

// keepHost returns the host for the library, and a transport that leads to the endpoint. client
// returns the library's client that uses this transport.
func (s *S3) keepHost(endpoint *url.URL, style minio.BucketLookupType, next http.RoundTripper, client func() *minio.Core) (string, http.RoundTripper) {
	if !s3utils.IsAmazonEndpoint(*endpoint) {
		return endpoint.Host, next
	}
	host := strings.TrimSuffix(endpoint.Host, map[string]string{"http": ":80", "https": ":443"}[endpoint.Scheme])
	if style == minio.BucketLookupDNS {
		host = s.opt.Bucket + "." + host
	}
	keeper := hostKeeper{s, host, next, client}
	if s3utils.IsS3ExpressBucket(s.opt.Bucket) { // the library signs for S3 Express only with this host
		return "s3express-control." + s.opt.Region + ".amazonaws.com", keeper
	}
	return endpoint.Host, keeper
}

// hostKeeper restores a host, and signs again. That is enough because no body has signatures.
type hostKeeper struct {
	s      *S3
	host   string
	next   http.RoundTripper
	client func() *minio.Core
}

func (k hostKeeper) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == k.host {
		return k.next.RoundTrip(r)
	}
	key, opt := k.s.keys.current(), &k.s.opt
	r.URL.Host = k.host // in the library's request too, whose URL an error quotes
	r = r.Clone(r.Context())
	r.Host = k.host
	r.Header.Del("X-Amz-Security-Token") // the key may have been renewed since
	switch {
	case !s3utils.IsS3ExpressBucket(opt.Bucket):
		return k.next.RoundTrip(signer.SignV4(*r, key.ID, key.Secret, key.Token, opt.Region))
	case r.URL.Query().Has("session"): // the login
		return k.next.RoundTrip(signer.SignV4Express(*r, key.ID, key.Secret, key.Token, opt.Region))
	}
	session, err := k.client().CreateSession(r.Context(), opt.Bucket, minio.SessionReadWrite) // cached
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	r.Header.Set("X-Amz-S3session-Token", session.SessionToken)
	return k.next.RoundTrip(signer.SignV4Express(*r, session.AccessKeyID, session.SecretAccessKey, "", opt.Region))
}
