package objstore

// The S3 library replaces the host of an endpoint at AWS with one from its own table of regions,
// and takes us-east-1 for a region that it doesn't know. It has no option against that.

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/highwater/highwater/internal/objstore/awsconf"
)

// regional returns the region's server in place of none, and of AWS's global name. That name would
// only redirect requests for most regions.
func regional(endpoint *url.URL, region string) *url.URL {
	if endpoint == nil {
		return &url.URL{Scheme: "https", Host: awsconf.S3Host(region)}
	}
	if endpoint.Hostname() == "s3.amazonaws.com" {
		return &url.URL{Scheme: endpoint.Scheme, Host: awsconf.S3Host(region)}
	}
	return endpoint
}

// keepHost returns the host for the library, and a transport that leads to the endpoint.
func (s *S3) keepHost(endpoint *url.URL, style minio.BucketLookupType, next http.RoundTripper) (string, http.RoundTripper) {
	switch {
	case !s3utils.IsAmazonEndpoint(*endpoint):
		return endpoint.Host, next
	case s.isDirectoryBucket():
		// The library signs for S3 Express only with this host. The bucket's name has the zone.
		return "s3express-control." + s.opt.Region + ".amazonaws.com", next
	}
	host := strings.TrimSuffix(endpoint.Host, map[string]string{"http": ":80", "https": ":443"}[endpoint.Scheme])
	if style == minio.BucketLookupDNS {
		host = s.opt.Bucket + "." + host
	}
	return endpoint.Host, hostKeeper{s, host, next}
}

// hostKeeper restores a host, and signs again. That is enough because no body has signatures.
type hostKeeper struct {
	s    *S3
	host string
	next http.RoundTripper
}

func (k hostKeeper) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == k.host {
		return k.next.RoundTrip(r)
	}
	key := k.s.keys.current()
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = k.host, k.host
	r.Header.Del("X-Amz-Security-Token") // the key may have been renewed since
	return k.next.RoundTrip(signer.SignV4(*r, key.ID, key.Secret, key.Token, k.s.opt.Region))
}
