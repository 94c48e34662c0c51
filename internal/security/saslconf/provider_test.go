package saslconf

import (
	"crypto/ecdsa"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

func keySetAt(t *testing.T, url string, log *slog.Logger) *keySet {
	t.Helper()
	keys, err := properties(oauth, keysKey+"="+url, "sasl.oauthbearer.jwks.endpoint.refresh.ms=3600000").keySet(t.Context(), log)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func serve(t *testing.T, handle http.HandlerFunc) string {
	provider := httptest.NewServer(handle)
	t.Cleanup(provider.Close)
	return provider.URL
}

const oneKey = `{"keys":[{"kty":"RSA","kid":"1","n":"AQAB","e":"AQAB"}]}`

// TestIrregularKeys uses keys that break the RFCs, but that providers publish and Java accepts.
func TestIrregularKeys(t *testing.T) {
	f := func(fields, want string) {
		t.Helper()
		var log strings.Builder
		keys := keySetAt(t, "file:"+file(t, `{"keys":[{"kid":"1",`+fields+`}]}`), slog.New(slog.NewTextHandler(&log, nil)))
		found := keys.find(t.Context(), time.Now(), "1")
		if len(found) == 1 {
			contains(t, want, "usable with [", found[0].Algorithm, "]", log.String())
		} else {
			contains(t, want, log.String())
			contains(t, "no usable key", log.String())
		}
	}
	const rsa = `"kty":"RSA","e":"AQAB",`
	f(rsa+`"n":"AQE=","alg":"RS256"`, "usable with [RS256]")
	f(rsa+`"n":"+/+/","alg":"SHA256withRSA"`, "usable with []")
	f(rsa+`"n":"AQAB","alg":"RSA-OAEP"`, "usable with [RSA-OAEP]")
	f(rsa+`"n":"AQAB","x5c":["AAAA"],"x5t":"3A:B4","x5t#S256":"a=","x5u":":","exp":1`, "usable with []")
	f(rsa+`"n":"!"`, `keyID=1 reason="n is not base64"`)
	f(`"kty":"oct","k":"hunter2"`, "is not a type of public key")

	// A coordinate may lack its leading zeros, or have one more.
	ca := tlstest.Authority(t, "ca").Cert
	point, _ := ca.PublicKey.(*ecdsa.PublicKey).Bytes()
	encode := base64.StdEncoding.EncodeToString
	ec := fmt.Sprintf(`"kty":"EC","crv":"P-256","x":%q,"y":%q`, encode(append([]byte{0}, point[1:33]...)), encode(point[33:]))
	f(ec+`,"x5c":["`+encode(ca.Raw)+`"]`, "usable with []")
	f(ec+`,"x5c":["`+encode(tlstest.Authority(t, "ca").Cert.Raw)+`"]`, "x5c has another key")
}

func TestChangedKeyFile(t *testing.T) {
	path := file(t, oneKey)
	keys := keySetAt(t, "file:"+path, discard)
	f := func(content string, want int) {
		t.Helper()
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := len(keys.find(t.Context(), time.Now(), "1")); got != want {
			t.Errorf("%s: %d keys, want %d", content, got, want)
		}
	}
	f(oneKey[:20], 1) // still being written
	f(strings.Replace(oneKey, `"1"`, `"2"`, 1), 0)
	f(oneKey, 1)
	f(`{"keys":[]}`, 0)
}

func TestRedirects(t *testing.T) {
	other := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, oneKey) })
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, map[string]string{"/keys": "/moved", "/moved": other, "/loop": "/loop", "/file": "file:///keys"}[r.URL.Path], http.StatusFound)
	})
	f := func(path string, form map[string][]string, want string) {
		t.Helper()
		e, err := properties(oauth, keysKey+"="+url+path).endpoint(keysKey)
		if err != nil {
			t.Fatal(err)
		}
		data, err := e.read(t.Context(), form, "a", "hunter2")
		contains(t, want, string(data), err)
	}
	f("/keys", nil, oneKey)
	f("/loop", nil, "redirects to "+url+"/loop")
	f("/file", nil, "redirects to file:///keys")
	f("/moved", map[string][]string{}, "redirects to "+other) // the secret must not follow
}

func TestTokenEndpointFails(t *testing.T) {
	f := func(status int, body, want string) {
		t.Helper()
		var requests atomic.Int32
		url := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) > 1 {
				fmt.Fprint(w, `{"access_token":"second"}`)
				return
			}
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
		source, err := properties(oauth, tokenKey+"="+url).providerTokens(map[string]string{"clientId": "a", "clientSecret": "hunter2"})
		if err != nil {
			t.Fatal(err)
		}
		defer source.stop()
		token, err := source.token(t.Context())
		contains(t, want, token, err)
	}
	f(503, "", "second")
	f(429, "", "second")
	f(400, `{"error":"invalid_scope","error_description":"add /.default"}`, `status 400: "invalid_scope: add /.default"`)
	f(401, `{"errorCode":"E1","errorSummary":"hunter2 is wrong"}`, `"E1: [secret] is wrong"`)
	f(404, "<html>hunter2", "status 404")
}

func TestTrustInProvider(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	pair, err := tls.LoadX509KeyPair(ca.File, ca.File)
	if err != nil {
		t.Fatal(err)
	}
	provider := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, len(r.TLS.PeerCertificates), " client certificates")
	}))
	provider.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	provider.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	provider.StartTLS()
	defer provider.Close()
	f := func(options, want string) {
		t.Helper()
		t.Setenv("KAFKA_OPTS", options)
		e, err := properties(oauth, keysKey+"="+provider.URL).endpoint(keysKey)
		if err != nil {
			t.Fatal(err)
		}
		data, err := e.read(t.Context(), nil, "", "")
		contains(t, want, string(data), err)
	}
	f("", "options of the JAAS entry in listener.name.outside.oauthbearer.sasl.jaas.config")
	f("-Djavax.net.ssl.trustStore="+ca.File, "0 client certificates")
	f("-Djavax.net.ssl.trustStore="+ca.File+" -Djavax.net.ssl.keyStore="+ca.File, "1 client certificates")
}
