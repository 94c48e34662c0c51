package objstore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/url"

	"github.com/highwater/highwater/internal/objstore/awsconf"
)

// Access says how a bucket is reached. It has no secrets.
type Access struct {
	Credentials    string `json:"credentials"`              // where they come from
	Endpoint       string `json:"endpoint,omitempty"`       // only if it comes from a profile
	EndpointOrigin string `json:"endpointOrigin,omitempty"` // likewise
}

// String returns whole sentences.
func (a Access) String() string {
	text := "The credentials come from " + a.Credentials + "."
	if a.Endpoint != "" {
		text += " The server is " + a.Endpoint + ", from " + a.EndpointOrigin + "."
	}
	return text
}

// AccessOf gets a bucket's credentials if it has none yet, and says where they came from. It
// returns nil for a bucket that needs none.
func AccessOf(ctx context.Context, b Bucket) (*Access, error) {
	s, ok := b.(*S3)
	if !ok {
		return nil, nil
	}
	if err := s.keys.await(ctx); err != nil {
		return nil, s.explain(operation{}, err)
	}
	return s.access.Load(), nil
}

// LogAccess names the log for the first Access, for each change, and for a renewal that fails.
// Call it before other methods.
func (s *S3) LogAccess(log *slog.Logger) { s.log = log }

// loadAndWarn warns once when the renewals begin to fail. Requests fail only when the key expires.
func (s *S3) loadAndWarn(ctx context.Context) (awsconf.Key, error) {
	key, err := s.load(ctx)
	if err != nil && s.loaded && ctx.Err() == nil && s.log != nil {
		s.log.Warn("could not renew the credentials for S3; the last key is used until it expires", "error", err)
	}
	s.loaded = err == nil
	return key, err
}

// load gets a key, and also the endpoint if the options have none. A profile may have both, and it
// may be repaired while the node runs. No request is sent before load has succeeded once.
func (s *S3) load(ctx context.Context) (awsconf.Key, error) {
	key, err := s.opt.Credentials.Load(ctx, s.transport.TLSClientConfig.RootCAs)
	if err != nil {
		return key, err
	}
	access, last := Access{Credentials: key.Origin}, s.access.Load()
	endpoint := s.opt.Endpoint
	if endpoint == nil {
		if endpoint, access.EndpointOrigin, err = ProfileEndpoint(); err != nil {
			return key, err
		} else if endpoint != nil {
			access.Endpoint = endpoint.String()
		}
	}
	switch {
	case last == nil && access.Endpoint != "":
		if err := s.setEndpoint(endpoint); err != nil {
			return key, fmt.Errorf("%s: %w", access.EndpointOrigin, err)
		}
	case last != nil && access.Endpoint != last.Endpoint:
		// The objects so far are on the old server, and the new key may be for the new one.
		return key, fmt.Errorf("the endpoint in the AWS profile has changed from %s to %s; change it back, or restart to use the new one",
			cmp.Or(last.Endpoint, "none"), cmp.Or(access.Endpoint, "none"))
	}
	s.access.Store(&access)
	if changed := last == nil || access != *last; changed && s.log != nil {
		s.log.Info("got credentials for S3", "from", access.Credentials, "endpoint", s.endpoint.String())
	}
	return key, nil
}

// ProfileEndpoint returns the server that AWS's profile names for S3, or nil if it names none.
func ProfileEndpoint() (_ *url.URL, origin string, _ error) {
	e, err := awsconf.ProfileEndpoint("s3")
	if e.URL == "" {
		return nil, "", err
	}
	u, ok := ParseEndpoint(e.URL)
	if !ok {
		return nil, "", fmt.Errorf("%s must be https://HOST or https://HOST:PORT, without a user or a path", e.Origin)
	}
	return u, e.Origin, nil
}
