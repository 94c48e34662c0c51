package awsconf

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Source is a place where AWS's libraries look for credentials.
type Source string

// The sources.
const (
	JavaOptions Source = "Java options"
	Environment Source = "environment"
	WebIdentity Source = "web identity"
	Profile     Source = "profile"
	Container   Source = "container"
	Instance    Source = "instance"
)

// DefaultSources has all sources, in the order of AWS's Java client.
var DefaultSources = []Source{JavaOptions, Environment, WebIdentity, Profile, Container, Instance}

// Chain takes credentials from the first source that is configured, and then stays with that
// source. Its methods must not be called concurrently.
type Chain struct {
	region  string // the bucket's
	sources []Source
	chosen  Source // "" until Load has found one
}

// NewChain returns a chain, without reading anything.
func NewChain(region string, sources ...Source) *Chain {
	return &Chain{region: region, sources: sources}
}

// Key is an access key, with the time for which it may be used.
type Key struct {
	ID, Secret string
	Token      string // only temporary keys have one
	Origin     string // where it came from, for people
	RenewAt    time.Time
	Expires    time.Time // not before RenewAt

	// Lasting is set for the instance's key. If its renewal fails with ErrOutage, it may be used
	// until the server refuses it. It lasts hours longer than Expires says, and AWS extends it
	// during an outage of the metadata service.
	Lasting bool
}

// ErrOutage is in the error of a Load for which the instance's metadata service gave no key.
var ErrOutage = errors.New("ask the metadata service")

// Lease returns the key with its times, counted from now.
func (k Key) Lease(renewal, expiry time.Duration) Key {
	now := time.Now()
	k.RenewAt, k.Expires = now.Add(renewal), now.Add(expiry)
	return k
}

// until leaves a fifth of a key's life for its renewal, so that it outlasts a short outage of its
// source. A program or service that names no expiry is asked again now and then, in case its key
// was replaced. The times for that are guesses.
func (k Key) until(expires time.Time) Key {
	if expires.IsZero() {
		return k.Lease(15*time.Minute, time.Hour)
	}
	life := max(0, time.Until(expires))
	return k.Lease(life-life/5, life)
}

// Identity is a way to get a key.
type Identity struct {
	Source Source
	Origin string

	fetch func(context.Context, *x509.CertPool) (Key, error)
}

// errAbsent means that nobody has asked for a source.
var errAbsent = errors.New("not configured")

// Choose returns the identity that Load would use. It only reads variables and files.
func (c *Chain) Choose() (Identity, error) {
	if err := checkOptions(); err != nil {
		return Identity{}, fmt.Errorf("no AWS credentials: %w", err)
	}
	sources := c.sources
	if c.chosen != "" {
		sources = []Source{c.chosen}
	}
	var absent []string
	for _, source := range sources {
		id, err := c.identity(source)
		if errors.Is(err, errAbsent) {
			absent = append(absent, fmt.Sprintf("%s: %v", source, err))
			continue
		}
		id.Source = source
		if err != nil {
			return id, fmt.Errorf("no AWS credentials: %w", err)
		}
		if _, from := namedProfile(); from != "" && source != Profile && c.precedesProfile(source) {
			id.Origin += ", not from " + from + ", which comes later in the order"
		}
		return id, nil
	}
	if c.chosen != "" {
		return Identity{}, fmt.Errorf("no AWS credentials: the %s no longer has any; restore them, or restart to use another source", c.chosen)
	}
	return Identity{}, fmt.Errorf("no AWS credentials (%s)", strings.Join(absent, "; "))
}

func (c *Chain) precedesProfile(source Source) bool {
	return slices.Index(c.sources, source) < slices.Index(c.sources, Profile)
}

// Load returns a new key. It verifies the services with roots; nil stands for the system's.
func (c *Chain) Load(ctx context.Context, roots *x509.CertPool) (Key, error) {
	id, err := c.Choose()
	// The instance is only a guess until it has answered.
	isGuess := id.Source == Instance && c.chosen == "" && len(c.sources) > 1
	// A file that can't be read may turn out to have no credentials.
	if id.Source != "" && !isGuess && !errors.Is(err, errFiles) {
		c.chosen = id.Source
	}
	if err != nil {
		return Key{}, err
	}
	key, err := id.load(ctx, roots)
	switch {
	case err != nil && isGuess:
		return Key{}, fmt.Errorf("no AWS credentials in variables, a profile or the container, and none from %w", err)
	case err != nil:
		return Key{}, fmt.Errorf("no AWS credentials from %w", err)
	}
	c.chosen = id.Source
	return key, nil
}

// load returns errors that begin with the origin.
func (id Identity) load(ctx context.Context, roots *x509.CertPool) (Key, error) {
	key, err := id.fetch(ctx, roots)
	if err == nil && (key.ID == "" || key.Secret == "") {
		err = errors.New("the answer lacks AccessKeyId or SecretAccessKey")
	}
	if err != nil {
		return Key{}, fmt.Errorf("%s: %w", id.Origin, err)
	}
	key.Origin = id.Origin
	return key, nil
}

func (c *Chain) identity(source Source) (Identity, error) {
	switch source {
	case JavaOptions:
		return fromJavaOptions()
	case Environment:
		return fromEnvironment()
	case WebIdentity:
		return c.fromWebIdentity()
	case Profile:
		return c.fromProfile()
	case Container:
		return fromContainer()
	}
	return fromInstance()
}

func fromJavaOptions() (Identity, error) {
	const id, secret = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
	return fromPair(optionName(id), optionName(secret), Key{ID: option(id), Secret: option(secret), Token: option("AWS_SESSION_TOKEN")})
}

func fromEnvironment() (Identity, error) {
	return fromPair("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", Key{
		ID:     cmp.Or(variable("AWS_ACCESS_KEY_ID"), variable("AWS_ACCESS_KEY")),
		Secret: cmp.Or(variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SECRET_KEY")),
		Token:  variable("AWS_SESSION_TOKEN"),
	})
}

func fromPair(idName, secretName string, key Key) (Identity, error) {
	const half = "%s is set, but %s is not; set both or neither"
	switch {
	case key.ID == "" && key.Secret == "":
		return Identity{}, errAbsent
	case key.ID == "":
		return Identity{}, fmt.Errorf(half, secretName, idName)
	case key.Secret == "":
		return Identity{}, fmt.Errorf(half, idName, secretName)
	}
	return fixed(idName+" and "+secretName, key.Lease(math.MaxInt64, math.MaxInt64)), nil
}

func fixed(origin string, key Key) Identity {
	return Identity{Origin: origin, fetch: func(context.Context, *x509.CertPool) (Key, error) { return key, nil }}
}

// fromWebIdentity accepts a token without a role, because MinIO needs none.
func (c *Chain) fromWebIdentity() (Identity, error) {
	file, fileFrom := setting("AWS_WEB_IDENTITY_TOKEN_FILE")
	arn, arnFrom := setting("AWS_ROLE_ARN")
	_, profileFrom := namedProfile()
	switch {
	case file == "" && arn != "" && profileFrom == "":
		return Identity{}, fmt.Errorf("%s is set, but %s is not; set both or neither, or use a profile with role_arn", arnFrom, fileFrom)
	case file == "":
		return Identity{}, errAbsent
	}
	// As in AWS's CLI, the role of a named profile comes before the one that EKS gives to a pod,
	// unless it has a web identity too. A profile that can't be read may have a role.
	if profileFrom != "" && c.chosen == "" && c.precedesProfile(WebIdentity) {
		_, _, p, err := selected()
		bothHaveRoles := arn != "" && p["web_identity_token_file"] != ""
		if err != nil || (p["role_arn"] != "" && !bothHaveRoles) {
			return Identity{}, errAbsent
		}
	}
	r := role{arn: arn, session: value("AWS_ROLE_SESSION_NAME"), region: cmp.Or(value("AWS_REGION"), c.region)}
	id, err := r.withToken(file)
	id.Origin = "the web identity in " + fileFrom
	if arn != "" {
		id.Origin = "the role " + arn + ", with " + id.Origin
	}
	return id, err
}
