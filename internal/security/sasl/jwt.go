package sasl

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// MaxToken limits the size of a JWT, which is parsed before its sender is known. Identity providers
// keep tokens below the 8 to 16 KB that HTTP servers allow for headers.
const MaxToken = 64 << 10

var errNoJWT = errors.New("the token is not a JWT")

// Claims is the payload of a JWT.
type Claims map[string]any

// ParseClaims returns the claims of a JWT without verifying anything.
func ParseClaims(token string) (Claims, error) { return parsePart(token, 1) }

func parsePart(token string, part int) (Claims, error) {
	if len(token) > MaxToken || strings.Count(token, ".") != 2 {
		return nil, errNoJWT
	}
	var c Claims
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[part], "="))
	if err != nil || json.Unmarshal(b, &c) != nil {
		return nil, errNoJWT
	}
	return c, nil
}

// Time returns a claim that counts seconds since 1970.
func (c Claims) Time(name string) (time.Time, bool) {
	seconds, ok := c[name].(float64)
	return time.UnixMilli(int64(min(max(seconds, 0), 1e12) * 1000)).UTC(), ok
}

// list returns a claim that is a string or a list of strings.
func (c Claims) list(name string) (out []string) {
	values, ok := c[name].([]any)
	if !ok {
		values = []any{c[name]}
	}
	for _, v := range values {
		if s, ok := v.(string); ok {
			out = append(out, s)
		}
	}
	return out
}

// identity returns the token's subject, if the token is valid now. Its validity begins at the time
// in the claim named from. skewKey is the setting that skew comes from.
func (c Claims) identity(now time.Time, subject, from string, skew time.Duration, skewKey string) (Identity, error) {
	user, _ := c[subject].(string)
	expires, limited := c.Time("exp")
	begins, _ := c.Time(from)
	switch {
	case strings.TrimSpace(user) == "":
		return Identity{}, fmt.Errorf("the token has no claim %q with the name of its user", subject)
	case !limited:
		return Identity{}, fmt.Errorf("the token of %.100q has no claim \"exp\"", user)
	case !now.Before(expires.Add(skew)):
		return Identity{}, fmt.Errorf("the token of %.100q expired at %s; the client needs a new one, or the clocks differ by more than %s",
			user, expires.Format(time.RFC3339), skewKey)
	case now.Add(skew).Before(begins):
		return Identity{}, fmt.Errorf("the token of %.100q is not valid before %s; synchronize the clocks, or raise %s", user, begins.Format(time.RFC3339), skewKey)
	}
	return Identity{Principal: "User:" + strings.TrimSpace(user), Expires: expires}, nil
}

// SignedTokens validates the JWTs of an identity provider.
type SignedTokens struct {
	// Keys returns the provider's keys with the given ID, or all keys if the ID is empty.
	Keys      func(id string) []jose.JSONWebKey
	Issuer    string   // "" accepts any
	Audiences []string // empty accepts any
	Subject   string   // the claim with the user's name
	Skew      time.Duration
}

// signatures lists the accepted algorithms. It has no HMAC, because anyone who can read the
// provider's key set could forge such a signature.
var signatures = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// Validate implements Validator.
func (v *SignedTokens) Validate(now time.Time, token string) (Identity, error) {
	claims, err := v.verify(token)
	if err != nil {
		return Identity{}, err
	}
	if issuer, _ := claims["iss"].(string); v.Issuer != "" && issuer != v.Issuer {
		return Identity{}, fmt.Errorf("the token's issuer %.200q differs from sasl.oauthbearer.expected.issuer", issuer)
	}
	audiences := claims.list("aud")
	if len(v.Audiences) > 0 && !slices.ContainsFunc(audiences, func(a string) bool { return slices.Contains(v.Audiences, a) }) {
		return Identity{}, fmt.Errorf("the token's audience %.200q is not in sasl.oauthbearer.expected.audience", strings.Join(audiences, ","))
	}
	if _, ok := claims.Time("iat"); !ok {
		return Identity{}, errors.New(`the token has no claim "iat"`)
	}
	return claims.identity(now, v.Subject, "nbf", v.Skew, "sasl.oauthbearer.clock.skew.seconds")
}

// ParseSigned parses a JWT that has one signature by a private key. It verifies nothing.
func ParseSigned(token string) (*jose.JSONWebSignature, error) {
	if len(token) > MaxToken {
		return nil, errNoJWT
	}
	signed, err := jose.ParseSignedCompact(token, signatures)
	if err != nil {
		return nil, errors.New("the token is not a JWT with an RSA, ECDSA or EdDSA signature")
	}
	return signed, nil
}

// verify returns the claims of a token that the provider has signed.
func (v *SignedTokens) verify(token string) (Claims, error) {
	signed, err := ParseSigned(token)
	if err != nil {
		return nil, err
	}
	header := signed.Signatures[0].Header
	for _, key := range v.Keys(header.KeyID) {
		if key.Use == "enc" || (key.Algorithm != "" && key.Algorithm != header.Algorithm) {
			continue
		}
		if _, err := signed.Verify(key.Public()); err == nil {
			return ParseClaims(token)
		}
	}
	return nil, fmt.Errorf("no key from sasl.oauthbearer.jwks.endpoint.url verifies the token's signature (key ID %.100q)", header.KeyID)
}

// UnsignedTokens accepts JWTs without a signature, so any client can claim to be any user. It is
// Kafka's default, and is meant for development.
type UnsignedTokens struct {
	Subject, Scope string   // the claims with the user's name and the scopes
	Required       []string // scopes that a token must have
	Skew           time.Duration
}

// Validate implements Validator.
func (v *UnsignedTokens) Validate(now time.Time, token string) (Identity, error) {
	header, err := parsePart(token, 0)
	if err != nil {
		return Identity{}, err
	}
	if header["alg"] != "none" || !strings.HasSuffix(token, ".") {
		return Identity{}, errors.New("the token is signed, but the listener has no sasl.oauthbearer.jwks.endpoint.url to verify it")
	}
	claims, err := ParseClaims(token)
	if err != nil {
		return Identity{}, err
	}
	for _, scope := range v.Required {
		if !slices.Contains(claims.list(v.Scope), scope) {
			return Identity{}, &failure{fmt.Sprintf(`{"status":"insufficient_scope", "scope":"[%s]"}`, strings.Join(v.Required, ", ")),
				fmt.Errorf("the token lacks the scope %q from unsecuredValidatorRequiredScope", scope)}
		}
	}
	return claims.identity(now, v.Subject, "iat", v.Skew, "unsecuredValidatorAllowableClockSkewMs")
}
