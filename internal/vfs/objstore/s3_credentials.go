package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Credentials supplies the keys with which requests are signed.
type Credentials = credentials.Provider

// AccessKey is a key of an S3 user. Only temporary keys have a token.
type AccessKey struct{ ID, Secret, Token string }

// Reloaded returns credentials that call load again when their key is older than maxAge. If that
// fails, the last key stays in use, because a file may be in the middle of its rotation.
func Reloaded(load func() (AccessKey, error), maxAge time.Duration) Credentials {
	return &reloaded{load: load, maxAge: maxAge}
}

// The library holds a lock while it calls the methods of reloaded and chain.
type reloaded struct {
	load   func() (AccessKey, error)
	maxAge time.Duration
	key    AccessKey
	loaded time.Time
}

func (r *reloaded) IsExpired() bool { return time.Since(r.loaded) >= r.maxAge }

func (r *reloaded) Retrieve() (credentials.Value, error) { return r.RetrieveWithCredContext(nil) }

func (r *reloaded) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	if key, err := r.load(); err == nil {
		r.key, r.loaded = key, time.Now()
	} else if r.loaded.IsZero() {
		return credentials.Value{}, err
	}
	return credentials.Value{AccessKeyID: r.key.ID, SecretAccessKey: r.key.Secret, SessionToken: r.key.Token, SignerType: credentials.SignatureV4}, nil
}

// Source is a place where AWS's libraries look for credentials.
type Source string

// The sources.
const (
	Environment Source = "environment"
	WebIdentity Source = "web identity"
	Profile     Source = "profile"
	Container   Source = "container"
	Instance    Source = "instance"
)

// DefaultChain has all sources, in the order of AWS's Java client.
var DefaultChain = []Source{Environment, WebIdentity, Profile, Container, Instance}

// Chain returns the credentials of the first source that has any. Unlike the library's chain, it
// never falls back to anonymous requests, and says why each source failed.
func Chain(region string, sources ...Source) Credentials {
	transport := &http.Transport{DisableKeepAlives: true}
	if role() == WebIdentity { // the other services are on this machine
		transport.Proxy = http.ProxyFromEnvironment
	}
	return &chain{region: region, sources: sources, transport: transport, client: &http.Client{Transport: transport, Timeout: 5 * time.Second}}
}

type chain struct {
	region    string
	sources   []Source
	client    *http.Client
	transport *http.Transport // of client
	current   Credentials
	key       credentials.Value // the last one from current
	failed    time.Time         // when its renewal last failed
}

// renewalPause is a guess. It keeps most requests from waiting for a service that is down.
const renewalPause = 30 * time.Second

func (c *chain) IsExpired() bool {
	return c.current == nil || c.current.IsExpired() && time.Since(c.failed) >= renewalPause
}

func (c *chain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *chain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	// A temporary key is renewed early, so it outlasts a short outage of its source.
	if time.Until(c.key.Expiration) > renewalPause {
		if v, err := c.current.RetrieveWithCredContext(cc); err == nil && complete(v) {
			c.key = v
		} else {
			c.failed = time.Now()
		}
		return c.key, nil
	}
	var reasons []string
	for _, source := range c.sources {
		why := errors.New("not configured")
		if p := c.provider(source); p != nil {
			v, err := p.RetrieveWithCredContext(cc)
			if err == nil && complete(v) {
				c.current, c.key = p, v
				return v, nil
			}
			if err != nil && source == Profile { // the parser quotes lines of the file
				err = errors.New("no usable file or profile")
			}
			why = cmp.Or(err, why)
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", source, why))
	}
	return credentials.Value{}, fmt.Errorf("no AWS credentials (%s)", strings.Join(reasons, "; "))
}

func complete(v credentials.Value) bool { return v.AccessKeyID != "" && v.SecretAccessKey != "" }

// provider returns nil if the environment rules the source out.
func (c *chain) provider(source Source) Credentials {
	iam := &credentials.IAM{Client: c.client, Region: c.region}
	switch {
	case source == Environment:
		return &credentials.EnvAWS{}
	case source == Profile:
		return &credentials.FileAWSCredentials{}
	case source != role():
		return nil
	case source == WebIdentity:
		iam.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
	case source == Instance:
		iam.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	return iam
}

// role returns the service that credentials.IAM would ask, or "" if it must ask none.
func role() Source {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return WebIdentity
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return Container
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		return ""
	}
	return Instance
}
