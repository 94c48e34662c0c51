package sasl

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

func keysOf(keys ...jose.JSONWebKey) func(string) []jose.JSONWebKey {
	return func(string) []jose.JSONWebKey { return keys }
}

// token returns a JWT that is valid unless changes override its claims. Without a key, it has no
// signature.
func token(t *testing.T, algorithm jose.SignatureAlgorithm, key any, changes Claims) string {
	t.Helper()
	claims := Claims{"sub": "ann", "iss": "provider", "aud": []string{"mail", "kafka"}, "iat": start.Unix(), "exp": start.Unix() + 60, "scope": "read"}
	maps.Copy(claims, changes)
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	if key == nil {
		return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + base64.RawURLEncoding.EncodeToString(payload) + "."
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// bear logs in with a token and checks the identity or the error.
func bear(t *testing.T, v Validator, actAs, token, want string) {
	t.Helper()
	e := OAuth(v)
	_, id, err := e.Step(start, []byte("n,"+actAs+",\x01auth=Bearer "+token+"\x01trace=1\x01\x01"))
	if id == nil && err == nil {
		_, id, err = e.Step(start, []byte{1})
	}
	if got := fmt.Sprint(id, err); !strings.Contains(got, want) || strings.Contains(got, token) {
		t.Errorf("got %s, want %s", got, want)
	}
}

const accepted = "&{User:ann false 2027-01-15 08:01:00"

// TestSignedTokens covers the checks that Kafka once skipped (CVE-2026-33557).
func TestSignedTokens(t *testing.T) {
	shared := []byte(strings.Repeat("s", 32))
	key, other := ed25519.NewKeyFromSeed(make([]byte, 32)), ed25519.NewKeyFromSeed(shared)
	v := &SignedTokens{Keys: keysOf(jose.JSONWebKey{Key: shared}, jose.JSONWebKey{Key: key.Public()}, jose.JSONWebKey{Key: other.Public(), Use: "enc"}),
		Issuer: "provider", Audiences: []string{"kafka"}, Subject: "sub", Skew: 30 * time.Second}
	f := func(changes Claims, want string) {
		t.Helper()
		bear(t, v, "", token(t, jose.EdDSA, key, changes), want)
	}
	f(nil, accepted)
	f(Claims{"aud": "kafka", "nbf": start.Unix() + 30}, accepted)
	f(Claims{"nbf": start.Unix() + 31}, "synchronize the clocks")
	f(Claims{"exp": start.Unix() - 30}, "expired at")
	f(Claims{"exp": start.Unix() - 30}, "the client needs a new one")
	f(Claims{"exp": nil}, `no claim "exp"`)
	f(Claims{"iat": nil}, `no claim "iat"`)
	f(Claims{"sub": " "}, `no claim "sub"`)
	f(Claims{"iss": nil}, "expected.issuer")
	f(Claims{"aud": "mail"}, "expected.audience")
	bear(t, v, "a=ann", token(t, jose.EdDSA, key, nil), accepted)
	bear(t, v, "a=admin", token(t, jose.EdDSA, key, nil), "authorization id")
	bear(t, v, "", token(t, jose.EdDSA, other, nil), "no key from")
	bear(t, v, "", token(t, jose.HS256, shared, nil), "not a JWT with")
	bear(t, v, "", token(t, "", nil, nil), "not a JWT with")
}

func TestUnsignedTokens(t *testing.T) {
	v := &UnsignedTokens{Subject: "sub", Scope: "scope", Required: []string{"read"}}
	bear(t, v, "", token(t, "", nil, nil), accepted)
	bear(t, v, "", token(t, "", nil, Claims{"scope": []string{"write"}}), "lacks the scope")
	bear(t, v, "", token(t, "", nil, Claims{"iat": start.Unix() + 1}), "not valid before")
	bear(t, v, "", token(t, jose.HS256, make([]byte, 32), nil), "the token is signed")
	bear(t, v, "", "garbage", "not a JWT")
}
