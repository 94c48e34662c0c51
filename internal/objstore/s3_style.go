package objstore

// A request names its bucket in the path, or in the host name. If the options don't say which,
// Aiven's plug-in uses the host name, but many servers other than AWS only know the path. Both
// kinds must work, so requests use the path until the server refuses one.
//
// It would be wrong to simply repeat that request with the host name. A server that ignores host
// names takes the beginning of the key for the bucket. It could then store the object in another
// bucket, or report it as missing. So the style changes only with one of two proofs:
//
//  1. The refusal says that the style is wrong.
//  2. The server answers NoSuchKey for a path that can't be a bucket's name.

import (
	"context"
	"errors"
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// knownStyle returns the client that the options call for, or nil if the server has to show it.
func (s *S3) knownStyle() *minio.Core {
	pathStyle := s.opt.PathStyle
	switch {
	case pathStyle == nil && s3utils.IsVirtualHostSupported(*s.endpoint, s.opt.Bucket):
		return s.byHost
	case !fitsHostName(s.opt.Bucket, s.endpoint):
		return s.byPath
	case pathStyle == nil:
		return nil
	case *pathStyle:
		return s.byPath
	}
	return s.byHost
}

// fitsHostName reports whether a bucket's name can stand before the endpoint's. A certificate's
// wildcard covers no dots.
func fitsHostName(bucket string, endpoint *url.URL) bool {
	return net.ParseIP(endpoint.Hostname()) == nil && s3utils.CheckValidBucketNameStrict(bucket) == nil &&
		(endpoint.Scheme == "http" || !strings.Contains(bucket, "."))
}

// attemptInRightStyle is attempt with the client that the server understands.
func (s *S3) attemptInRightStyle(ctx context.Context, op operation, r request) error {
	if s.client.Load() == nil {
		err := s.attempt(ctx, s.byPath, op, r)
		if err == nil || isNoSuchKey(err) {
			s.client.CompareAndSwap(nil, s.byPath)
			return err
		}
		if !s.wantsHostStyle(ctx, err) {
			return err
		}
		s.client.CompareAndSwap(nil, s.byHost)
	}
	return s.attempt(ctx, s.client.Load(), op, r)
}

var namesStyle = regexp.MustCompile(`(?i)PathStyle|VirtualHost`)

// wantsHostStyle looks for a proof, after a request with the bucket in its path has failed.
func (s *S3) wantsHostStyle(ctx context.Context, failure error) bool {
	if !isFinal(failure) && !errors.As(failure, new(*net.DNSError)) {
		return false
	}
	if namesStyle.MatchString(answer(failure).Code) {
		return true
	}
	return isNoSuchKey(s.attempt(ctx, s.byHost, getObject, func(ctx context.Context, client *minio.Core) error {
		body, _, _, err := client.GetObject(ctx, s.opt.Bucket, "_Highwater_no_such_key_", minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		return body.Close()
	}))
}
