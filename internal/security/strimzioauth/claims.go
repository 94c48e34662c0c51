package strimzioauth

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/security/sasl"
)

// Claims is a JSON object of an identity provider. Its numbers are of type json.Number, because two
// long user IDs can be the same float64.
type Claims map[string]any

// ParseClaims parses a JSON object.
func ParseClaims(data []byte) (c Claims, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if d.Decode(&c) != nil {
		return nil, errors.New("the identity provider has not written a JSON object")
	}
	return c, nil
}

// Verify returns the claims of a JWT that the provider has signed. keys returns at least the
// provider's keys with an ID.
func (r *Rules) Verify(token string, keys func(id string) []jose.JSONWebKey) (Claims, error) {
	signed, err := sasl.ParseSigned(token)
	if err != nil || signed.Signatures[0].Header.Algorithm == string(jose.EdDSA) {
		return nil, errors.New("the token is not a JWT with an RSA or ECDSA signature")
	}
	id := signed.Signatures[0].Header.KeyID
	for _, key := range slices.Backward(keys(id)) { // the last key with an ID hides the others
		if key.KeyID != id || (key.Use != "sig" && !r.o.Flag("jwks.ignore.key.use", false)) {
			continue
		}
		payload, err := signed.Verify(key.Public())
		if err != nil {
			return nil, fmt.Errorf("the token's signature is not that of the key %.100q", id)
		}
		return ParseClaims(payload)
	}
	return nil, fmt.Errorf("oauth.jwks.endpoint.uri has not listed the key %.100q with the use \"sig\" within oauth.jwks.expiry.seconds", id)
}

// text returns a claim as text, or "" if it is missing.
func (c Claims) text(name string) string {
	if value, found := c[name]; found {
		return asText(value)
	}
	return ""
}

// expiry returns the time in the claim exp, or else one in 1970.
func (c Claims) expiry() time.Time {
	if seconds, err := strconv.ParseFloat(c.text("exp"), 64); err == nil && seconds > 0 {
		return time.Unix(int64(min(seconds, 1e12)), 0)
	}
	return time.Unix(0, 0)
}

// asText converts a value like Java's Jackson: a list or an object is "", and null is "null".
func asText(value any) string {
	switch v := value.(type) {
	case nil:
		return "null"
	case []any, map[string]any:
		return ""
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(string(v), ".eE") {
			return java.FormatDouble(f)
		}
	}
	return fmt.Sprint(value)
}

// asList returns the elements of a list, or the words of a string. For other values, it is nil.
func asList(value any) []string {
	switch v := value.(type) {
	case string:
		return strings.Split(v, " ")
	case []any:
		list := make([]string, len(v))
		for i := range v {
			list[i] = asText(v[i])
		}
		return list
	}
	return nil
}

// trim is Java's, which keeps Unicode's other spaces. Removing those would merge two users.
func trim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }
