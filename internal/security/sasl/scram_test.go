package sasl

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// users has one user and one delegation token.
func users(mechanism, name string, token bool) (c Credential, id Identity, err error) {
	switch {
	case token && name == "id":
		c, err = TokenCredential(mechanism, "key", name)
		return c, Identity{Principal: "User:owner", Token: true}, err
	case !token && name == "a=b,c":
		c, err = newCredential(mechanism, "pässword", []byte("salt"))
		return c, Identity{Principal: "User:" + name}, err
	}
	return c, id, errors.New("unknown user")
}

// TestScram lets another implementation log in.
func TestScram(t *testing.T) {
	f := func(auth scram.Auth, nonceSeen, want string) {
		t.Helper()
		for _, name := range []string{ScramSHA256, ScramSHA512} {
			m := auth.AsSha256Mechanism()
			if name == ScramSHA512 {
				m = auth.AsSha512Mechanism()
			}
			server := Scram(name, users, "NONCE")
			client, message, err := m.Authenticate(t.Context(), "")
			var id *Identity
			for err == nil && id == nil {
				if message, id, err = server.Step(start, message); err == nil {
					_, message, err = client.Challenge([]byte(strings.Replace(string(message), "NONCE", nonceSeen, 1)))
				}
			}
			if got := fmt.Sprint(err, id); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
	hmac := base64.StdEncoding.EncodeToString(TokenHMAC("key", "id"))
	f(scram.Auth{User: "a=b,c", Pass: "pässword"}, "NONCE", "<nil> &{User:a=b,c false")
	f(scram.Auth{User: "id", Pass: hmac, IsToken: true}, "NONCE", "<nil> &{User:owner true")
	f(scram.Auth{User: "id", Pass: hmac}, "NONCE", "unknown user <nil>")
	f(scram.Auth{User: "a=b,c", Pass: "password"}, "NONCE", "wrong password")
	f(scram.Auth{User: "a=b,c", Pass: "pässword", Zid: "admin"}, "NONCE", "authorization id") // CVE-2017-12610
	f(scram.Auth{User: "a=b,c", Pass: "pässword"}, "OLD", "wrong nonce")                      // CVE-2024-56128
}

// FuzzExchange checks that no exchange panics or accepts a client that has no secret.
func FuzzExchange(f *testing.F) {
	f.Add("n,,n=ann,r=x,tokenauth=true", "c=biws,r=xNONCE,p=AAAA")
	f.Add("n,a=ann,\x01auth=Bearer e30.e30.\x01\x01", "\x01")
	f.Add("\x00ann\x00", "")
	anyone := func(string, string, bool) (Credential, Identity, error) {
		return Credential{StoredKey: make([]byte, 32), Iterations: minIterations}, Identity{}, nil
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, e := range []Exchange{Plain{}, Scram(ScramSHA256, anyone, "NONCE"), OAuth(&SignedTokens{Keys: keysOf()})} {
			_, id, err := e.Step(start, []byte(first))
			if err == nil && id == nil {
				_, id, _ = e.Step(start, []byte(second))
			}
			if id != nil {
				t.Errorf("%T accepted the client", e)
			}
		}
	})
}
