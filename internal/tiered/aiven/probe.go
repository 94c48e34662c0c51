package aiven

import (
	"context"
	"crypto/rand"
	"log/slog"

	"github.com/highwater/highwater/internal/objstore"
)

// Probe tries each kind of request below the prefix.
func (s *Store) Probe(ctx context.Context) objstore.ProbeResult {
	result := objstore.Probe(ctx, s.bucket, s.opt.Prefix+"highwater-probe-"+rand.Text())
	for i, f := range result.Failures {
		result.Failures[i].Err = s.masked(f.Err)
	}
	return result
}

// Access says how the bucket is reached. It returns nil for a directory.
func (s *Store) Access(ctx context.Context) (*objstore.Access, error) {
	return objstore.AccessOf(ctx, s.bucket)
}

// WarnTo names the log for problems that fail no call, and for the origin of the credentials. Call
// it before the store is used.
func (s *Store) WarnTo(log *slog.Logger) {
	if bucket, ok := s.bucket.(*objstore.S3); ok {
		bucket.LogAccess(log)
		bucket.OnPartsLeft(func(permission string, err error) {
			log.Warn("could not clean up multipart uploads; the parts of interrupted uploads stay in the bucket unless a lifecycle rule aborts them",
				"missingPermission", permission, "error", s.masked(err))
		})
	}
}
