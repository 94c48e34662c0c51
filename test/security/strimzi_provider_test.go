//go:build integration

package security

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
)

// issuer is an identity provider for Strimzi's library.
type issuer struct {
	*testing.T
	private map[string]any // by algorithm
	public  jose.JSONWebKeySet
	// places replaces {HTTP}, {HTTPS}, {MISNAMED} (a certificate for another host), {CA},
	// {OTHER_CA} and {TOKEN_FILE}.
	places *strings.Replacer
}

func startIssuer(t *testing.T) *issuer {
	r, err := rsa.GenerateKey(rand.Reader, 2048)
	must.Succeed(t, err)
	e, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must.Succeed(t, err)
	forged, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must.Succeed(t, err)
	ed := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	i := &issuer{T: t, private: map[string]any{"RS256": r, "PS384": r, "ES256": e, "EdDSA": ed, "HS256": r.N.Bytes()}}
	i.public.Keys = []jose.JSONWebKey{
		{Key: r.Public(), KeyID: "rsa", Use: "sig", Algorithm: "RS256"}, {Key: e.Public(), KeyID: "ec", Use: "sig"}, {Key: ed.Public(), KeyID: "ed", Use: "sig"},
		{Key: forged.Public(), KeyID: "other", Use: "sig"}, {Key: r.Public(), KeyID: "enc", Use: "enc"}, {Key: r.Public(), KeyID: "nouse"},
	}
	ca, tokenFile := tlstest.Authority(t, "provider"), t.TempDir()+"/token"
	must.Succeed(t, os.WriteFile(tokenFile, []byte("broker"), 0o600))
	misnamed := ca.Issue(t, "other", func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"other"} })
	i.places = strings.NewReplacer("{HTTP}", i.listen(nil), "{HTTPS}", i.listen(ca.Issue(t, "provider's server")), "{MISNAMED}", i.listen(misnamed),
		"{CA}", file(t, strings.TrimSpace(ca.CertPEM)), "{OTHER_CA}", file(t, strings.TrimSpace(tlstest.Authority(t, "other").CertPEM)), "{TOKEN_FILE}", tokenFile)
	return i
}

func (i *issuer) listen(pair *tlstest.Pair) (url string) {
	s := httptest.NewUnstartedServer(i)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	i.Cleanup(s.Close)
	if pair == nil {
		s.Start()
		return s.URL
	}
	cert, err := tls.LoadX509KeyPair(pair.File, pair.File)
	must.Succeed(i.T, err)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	s.StartTLS()
	return s.URL
}

// token returns the usual token with changes, which are members of a JSON object. "-" removes one.
// alg and kid go into the header.
func (i *issuer) token(changes string) string {
	var claims map[string]json.RawMessage
	for _, members := range []string{`"alg":"RS256","kid":"rsa","active":true,"iss":"i","sub":"s","name":"n","aud":"kafka","typ":"Bearer","exp":9999999999`, changes} {
		must.Succeed(i.T, json.Unmarshal([]byte("{"+members+"}"), &claims))
	}
	maps.DeleteFunc(claims, func(_ string, value json.RawMessage) bool { return string(value) == `"-"` })
	payload, err := json.Marshal(claims)
	must.Succeed(i.T, err)
	alg, kid := strings.Trim(string(claims["alg"]), `"`), strings.Trim(string(claims["kid"]), `"`)
	if alg == "none" {
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"none","kid":"rsa"}`)) + "." + encode(payload) + "."
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(alg), Key: jose.JSONWebKey{Key: i.private[alg], KeyID: kid}}, nil)
	must.Succeed(i.T, err)
	signed, err := signer.Sign(payload)
	must.Succeed(i.T, err)
	token, err := signed.CompactSerialize()
	must.Succeed(i.T, err)
	return token
}

// ServeHTTP answers an introspection with the claims of the token itself, and a request for user
// info with its claim "info". Paths below /private need the broker's login.
func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	payload := func(token string) []byte {
		data, _ := base64.RawURLEncoding.DecodeString(strings.Split(token+".", ".")[1])
		return data
	}
	id, secret, _ := r.BasicAuth()
	path, private := strings.CutPrefix(r.URL.Path, "/private")
	switch login := r.Header.Get("Authorization"); {
	case private && login != "Bearer broker" && (id != "kafka" || secret != "a+b"), path == "/token" && secret != "a%2Bb":
		w.WriteHeader(http.StatusForbidden)
	case path == "/keys":
		_ = json.NewEncoder(w).Encode(i.public)
	case path == "/token":
		fmt.Fprintf(w, `{"expires_in":60,"access_token":%q}`, i.token(fmt.Sprintf(`"sub":"account-%s%s%s"`, id, r.FormValue("scope"), r.FormValue("audience"))))
	case path == "/userinfo":
		claims := struct{ Info json.RawMessage }{[]byte("{}")}
		_ = json.Unmarshal(payload(login), &claims)
		_, _ = w.Write(claims.Info)
	default: // /introspect/PARAMETER
		_, _ = w.Write(payload(r.FormValue(strings.TrimPrefix(path, "/introspect/"))))
	}
}
