package strimzioauth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/security/sasl"
)

// Rules judges the claims that an identity provider has vouched for.
type Rules struct {
	// Signed is set if the claims come from a JWT, and not from introspection.
	Signed bool
	// Keys are fetched again after Refresh, and are no longer used after Expiry.
	Refresh, Expiry time.Duration

	o      Options
	names  []nameClaim // in the order in which they are tried
	check  filter      // may be nil, like groups
	groups path
}

// nameClaim is a place where the user's name may be.
type nameClaim struct {
	path   path
	prefix string
	trim   bool
}

// NewRules returns the rules of a listener.
func NewRules(o Options) (*Rules, error) {
	r := &Rules{o: o, Signed: o.Has("jwks.endpoint.uri"),
		Refresh: duration.Of(o.Number("jwks.refresh.seconds", 300), time.Second),
		Expiry:  duration.Of(o.Number("jwks.expiry.seconds", 360), time.Second),
	}
	err := cmp.Or(r.checkOptions(), r.parseNames())
	if err != nil {
		return nil, err
	}
	if text, ok := o["custom.claim.check"]; ok {
		if r.check, err = parseFilter(text); err != nil {
			return nil, fmt.Errorf("oauth.custom.claim.check: %w. Write the same check in another way, or keep this node on Kafka; without it, more tokens log in", err)
		}
	}
	if text, ok := o["groups.claim"]; ok {
		if r.groups, err = parsePath(text); err != nil {
			return nil, fmt.Errorf("oauth.groups.claim: %w. Only an authorizer plug-in reads the groups, so you can remove the option", err)
		}
	}
	return r, nil
}

// checkOptions finds the combinations with which the library doesn't start either.
func (r *Rules) checkOptions() error {
	o := r.o
	for _, pair := range [][2]string{
		{"jwks.endpoint.uri", "introspection.endpoint.uri"}, {"client.id", "server.bearer.token"}, {"client.id", "server.bearer.token.location"},
		{"check.access.token.type", "validation.skip.type.check"}, {"access.token.is.jwt", "tokens.not.jwt"},
	} {
		if o.Has(pair[0]) && o.Has(pair[1]) {
			return fmt.Errorf("oauth.%s and oauth.%s can't both be set", pair[0], pair[1])
		}
	}
	for _, pair := range [][2]string{{"fallback.username.claim", "username.claim"}, {"fallback.username.prefix", "fallback.username.claim"}} {
		if o.Has(pair[0]) && !o.Has(pair[1]) {
			return fmt.Errorf("oauth.%s needs oauth.%s", pair[0], pair[1])
		}
	}
	switch {
	case !r.Signed && !o.Has("introspection.endpoint.uri"):
		return errors.New("tokens cannot be verified; set oauth.jwks.endpoint.uri or oauth.introspection.endpoint.uri in the JAAS entry")
	case !o.Has("valid.issuer.uri") && o.Flag("check.issuer", true):
		return errors.New("tokens from any issuer would be accepted; set oauth.valid.issuer.uri (oauth.check.issuer=false accepts them)")
	case o.Flag("check.audience", false) && !o.Has("client.id"):
		return errors.New("oauth.check.audience needs the audience in oauth.client.id")
	case r.Signed && !o.Flag("access.token.is.jwt", !o.Flag("tokens.not.jwt", false)):
		return errors.New("oauth.jwks.endpoint.uri can only verify JWTs; other tokens need oauth.introspection.endpoint.uri")
	case r.Signed && (r.Refresh <= 0 || r.Expiry < duration.Sum(r.Refresh, time.Minute)):
		return errors.New("oauth.jwks.refresh.seconds must be positive, and at least 60 less than oauth.jwks.expiry.seconds")
	}
	return nil
}

func (r *Rules) parseNames() (err error) {
	o := r.o
	if trim(o["username.claim"]) == "" && (o.Has("username.prefix") || o.Has("fallback.username.claim")) {
		return errors.New("with a prefix or a fallback, no token has a user unless oauth.username.claim is set")
	}
	for _, option := range []string{"username", "fallback.username"} {
		text := trim(o[option+".claim"])
		if text == "" {
			break
		}
		n := nameClaim{path{text}, o[option+".prefix"], text[0] == '[' || o.Flag("force.jsonpath.username.extraction", false)}
		if n.trim {
			if n.path, err = parsePath(text); err != nil {
				return fmt.Errorf("oauth.%s.claim: %w. Let the provider put the same name into one claim, or keep this node on Kafka", option, err)
			}
		}
		r.names = append(r.names, n)
	}
	return nil
}

// NeedsUserInfo reports whether the user info endpoint must be asked for the name.
func (r *Rules) NeedsUserInfo(c Claims) bool {
	return !r.Signed && r.o.Has("userinfo.endpoint.uri") && c["active"] == true && (r.names == nil || r.user(c) == "")
}

// Identity returns who logs in with these claims. userInfo is nil unless NeedsUserInfo is true.
func (r *Rules) Identity(now time.Time, c, userInfo Claims) (sasl.Identity, error) {
	user, expires := cmp.Or(r.user(userInfo), r.user(c)), c.expiry()
	switch {
	case !r.Signed && c["active"] != true:
		return sasl.Identity{}, errors.New("oauth.introspection.endpoint.uri doesn't report the token as active")
	case user == "":
		return sasl.Identity{}, errors.New("the token has no name for its user; check oauth.username.claim and oauth.fallback.username.claim")
	case now.After(expires):
		return sasl.Identity{}, fmt.Errorf("the token of %.100q has expired, or has no claim \"exp\"", user)
	}
	if why := r.refusal(c); why != "" {
		return sasl.Identity{}, fmt.Errorf("the token of %.100q %s", user, why)
	}
	return sasl.Identity{Principal: "User:" + user, Expires: expires}, nil
}

// user returns the user's name, or "".
func (r *Rules) user(c Claims) string {
	if r.names == nil {
		return c.text("sub")
	}
	for _, n := range r.names {
		value, found := n.path.find(c)
		name := asText(value)
		if n.trim {
			name, found = trim(name), value != nil
		}
		if found && name != "" {
			return n.prefix + name
		}
	}
	return ""
}

// refusal returns the check that the claims fail, or "".
func (r *Rules) refusal(c Claims) string {
	o := r.o
	differs := func(claim, option string) bool {
		_, found := c[claim]
		return o.Has(option) && (!found || c.text(claim) != o[option])
	}
	kind := c.text("token_type")
	if _, found := c["typ"]; found {
		kind = c.text("typ")
	}
	switch groups, _ := r.groups.find(c); {
	case differs("iss", "valid.issuer.uri"):
		return fmt.Sprintf("has the issuer %.200q, which differs from oauth.valid.issuer.uri", c.text("iss"))
	case r.Signed && kind != "Bearer" && o.Flag("check.access.token.type", !o.Flag("validation.skip.type.check", false)):
		return fmt.Sprintf("has the type %.100q, but oauth.check.access.token.type requires Bearer", kind)
	case !r.Signed && differs("token_type", "valid.token.type"):
		return fmt.Sprintf("has the type %.100q, which differs from oauth.valid.token.type", c.text("token_type"))
	case o.Flag("check.audience", false) && !slices.Contains(asList(c["aud"]), o["client.id"]):
		return "doesn't have oauth.client.id in its audience"
	case r.check != nil && r.check(c) != yes:
		return "fails oauth.custom.claim.check"
	case r.groups != nil && groups != nil && asList(groups) == nil:
		return "has neither a string nor a list in oauth.groups.claim"
	case !r.validScope(c):
		return "has a malformed or repeated scope"
	}
	return ""
}

func (r *Rules) validScope(c Claims) bool {
	text := c.text("scope")
	if value, found := c["scope"]; found && !r.Signed {
		if asList(value) == nil {
			return false
		}
		text = strings.Join(asList(value), " ")
	}
	scopes := slices.Sorted(strings.SplitSeq(strings.TrimRight(text, " "), " "))
	return len(slices.Compact(scopes)) == len(scopes)
}
