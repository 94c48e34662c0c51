package sasl

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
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
			server := Scram(name, users, "NONCE", true)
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
	f.Add("n,,n=ann,r=x", "c=biws,r=xxNONCE,p="+base64.StdEncoding.EncodeToString(make([]byte, 32)))
	f.Add("\x00ann\x00", "")
	anyone := func(string, string, bool) (Credential, Identity, error) {
		return Credential{StoredKey: make([]byte, 32), Iterations: minIterations}, Identity{}, nil
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, e := range []Exchange{Plain{}, Scram(ScramSHA256, anyone, "NONCE", true), OAuth(&SignedTokens{Keys: keysOf()})} {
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

// TestScramNonces has the client's nonce C and the server's nonce S.
func TestScramNonces(t *testing.T) {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	salted, err := pbkdf2.Key(sha256.New, "pässword", []byte("salt"), minIterations, sha256.Size)
	if err != nil {
		t.Fatal(err)
	}
	const first = "n=a=3Db=2Cc,r=C"
	f := func(oldClients bool, serverNonce, signed, sent, want string) {
		t.Helper()
		transcript := first + ",r=CS,s=c2FsdA==,i=4096,c=biws,r=" + signed
		proof := mac(salted, "Client Key")
		stored := sha256.Sum256(proof)
		subtle.XORBytes(proof, proof, mac(stored[:], transcript))
		e := Scram(ScramSHA256, users, serverNonce, oldClients)
		if _, _, err := e.Step(start, []byte("n,,"+first)); err != nil {
			t.Fatal(err)
		}
		reply, id, err := e.Step(start, []byte("c=biws,r="+sent+",p="+base64.StdEncoding.EncodeToString(proof)))
		got := fmt.Sprint(err)
		if id != nil && string(reply) == "v="+base64.StdEncoding.EncodeToString(mac(mac(salted, "Server Key"), transcript)) {
			got = fmt.Sprint("accepted, outdated ", id.Outdated != "")
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", sent, got, want)
		}
	}
	f(true, "S", "CS", "CS", "accepted, outdated false")
	f(true, "S", "CS,x=1", "CS,x=1", "accepted, outdated false")
	f(true, "S", "CCS", "CCS", "accepted, outdated true")
	f(false, "S", "CS", "CS", "accepted, outdated false")
	f(false, "S", "CCS", "CCS", "highwater.old.clients.enable")
	for _, nonce := range []string{"", "C", "CC", "S", "XCS", "CCCS", "CSCS", "CSC"} {
		f(true, "S", nonce, nonce, "has a wrong nonce")
	}
	f(true, "S", "CS", "CCS", "wrong password")     // the proof is of another message
	f(true, "T", "CCS", "CCS", "has a wrong nonce") // a recorded login
	f(true, "T", "CCS", "CCT", "wrong password")    // the same, with the new nonce
}
