package saslconf

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var discard = slog.New(slog.DiscardHandler)

// properties returns the settings of the listener OUTSIDE, with a JAAS entry unless lines override
// it.
func properties(mechanism string, lines ...string) Properties {
	m := map[string]string{"sasl.jaas.config": loginModules[mechanism] + " required;"}
	for _, l := range lines {
		key, value, _ := strings.Cut(l, "=")
		m[key] = value
	}
	return Properties{Mechanism: mechanism, Listener: "OUTSIDE", Get: func(key string) string { return m[key] }}
}

func contains(t *testing.T, want string, values ...any) {
	t.Helper()
	if got := fmt.Sprint(values...); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
		t.Errorf("got %s, want %s and no secret", got, want)
	}
}

func file(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestParseEntry(t *testing.T) {
	m, err := parseEntry(` a.B Required /* x */ u = "a \"b\" \\;//" v='é' w=true user_a@b.c="" ; // end`)
	contains(t, `{a.B map[u:a "b" \;// user_a@b.c: v:é w:true] []} <nil>`, m, err)
	for text, want := range map[string]string{
		`a.B required p="hunter2"`:    "column 25: expected an option, or the ;",
		`a.B required p="hunter2;`:    "expected a value in quotes",
		`a.B required p=x hunter2;`:   "expected =",
		`a.B p="hunter2";`:            "expected the word required",
		`a.B required; a.C required;`: "nothing after the first",
	} {
		_, err := parseEntry(text)
		contains(t, want, err)
	}
}

func TestJAASFile(t *testing.T) {
	module := loginModules[plain] + " required "
	path := file(t, "\ufeff// saved by Windows\r\nKafkaServer {\r\n a.Other required;\r\n"+module+"n=all;\r\n};\r\n"+
		"outside.KafkaServer { "+module+`n="${name}"; }; KafkaClient { `+module+"n=tool; };")
	t.Setenv("KAFKA_OPTS", "-Xmx1G -Dname=own -Djava.security.auth.login.config="+path)
	p := properties(plain, "sasl.jaas.config=")
	for listener, want := range map[string]string{"OUTSIDE": "own", "INSIDE": "all", "": "tool"} {
		p.Listener = listener
		options, err := p.options()
		contains(t, "map[n:"+want+"] <nil>", options, err)
	}
	t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config="+path)
	_, err := p.options()
	contains(t, "expected KAFKA_OPTS to define", err)
}

func TestEncodingsOfJAASFile(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		path := file(t, text)
		t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config="+path)
		sections, _, err := readSections()
		contains(t, strings.ReplaceAll(want, "FILE", path), sections, err)
	}
	f("// J\xf6rg\n/* \xf6 */ A { B required p=\"ö\"; };", "map[p:ö]")
	f("\xc4 { B required p=\"\xf6\" q=\"ö\" \xfc=\"\\\xe4\"; };", "map[p:ö q:ö ü:ä] [p ü]")
	f("// old line ends\rA { B required p=x; };\r", "map[p:x]")
	wide := strings.Join(strings.Split("A { B required p=_; };", ""), "\x00") + "\x00"
	f("\xff\xfe"+strings.Replace(wide, "_", "\xf6", 1), "map[p:ö]")
	f(wide, "FILE: line 1: the text has zero bytes")
}

func TestRefusedSettings(t *testing.T) {
	t.Setenv("KAFKA_OPTS", "")
	f := func(want string, p Properties) {
		t.Helper()
		_, err := p.Server(t.Context(), nil, discard)
		contains(t, want, err)
	}
	f("Set listener.name.outside.plain.sasl.jaas.config", properties(plain, "sasl.jaas.config="))
	f("mechanism DIGEST-MD5 is not supported", properties("DIGEST-MD5"))
	f("com.acme.PlainServerCallbackHandler is not supported", properties(plain, "sasl.server.callback.handler.class=com.acme.PlainServerCallbackHandler"))
	// CVE-2023-25194
	f("JndiLoginModule is not supported", properties(plain, `sasl.jaas.config=com.sun.security.auth.module.JndiLoginModule required p="hunter2";`))

	// An incomplete configuration must not accept every token (CVE-2026-110985).
	keys, audience, issuer := keysKey+"=file:"+file(t, "hunter2"), "sasl.oauthbearer.expected.audience=a", "sasl.oauthbearer.expected.issuer=i"
	f("set "+keysKey, properties(oauth, "sasl.server.callback.handler.class="+oauthPackage+"OAuthBearerValidatorCallbackHandler"))
	f("set sasl.oauthbearer.expected.audience", properties(oauth, keys, issuer))
	f("set sasl.oauthbearer.expected.issuer", properties(oauth, keys, audience))

	// A config must not reveal other files (CVE-2025-27817).
	p := properties(oauth, keys, audience, issuer)
	f("is not a JSON Web Key Set", p)
	p.Trusted = func(string) bool { return false }
	f("is not allowed in a dynamic config", p)
	t.Setenv("KAFKA_OPTS", "-D"+allowedURLs+"=x,"+p.Get(keysKey))
	f("is not a JSON Web Key Set", p)
	m, err := properties(oauth, tokenKey+"="+p.Get(keysKey)).Client()
	if err != nil {
		t.Fatal(err)
	}
	_, message, err := m.Authenticate(t.Context(), "")
	contains(t, "not a JWT", string(message), err)
}

// TestKeyRotation uses a provider that has a new key for each request, and fails from the fourth.
func TestKeyRotation(t *testing.T) {
	var requests atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := requests.Add(1)
		if n > 3 {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprintf(w, `{"keys":[{"kty":"future"},{"kty":"RSA","kid":"%d","n":"AQAB","e":"AQAB"}]}`, n)
	}))
	defer provider.Close()
	keys, err := properties(oauth, keysKey+"="+provider.URL, "sasl.oauthbearer.jwks.endpoint.refresh.ms=3600000").keySet(t.Context(), discard)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	f := func(wait time.Duration, id, want string) {
		t.Helper()
		now = now.Add(wait)
		contains(t, want, len(keys.find(t.Context(), now, id)), " after ", requests.Load())
	}
	f(0, "1", "1 after 1")
	f(0, "2", "1 after 2")
	f(time.Second, "3", "0 after 2")
	f(time.Minute, "3", "1 after 3")
	f(0, "2", "0 after 3")
	f(time.Minute, "4", "0 after 4")
	f(time.Minute, "3", "1 after 4")
}

// TestProviderStartsLate checks that the first request for the keys is repeated.
func TestProviderStartsLate(t *testing.T) {
	var requests atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, `{"keys":[]}`)
	}))
	defer provider.Close()
	_, err := properties(oauth, keysKey+"="+provider.URL, "sasl.oauthbearer.jwks.endpoint.refresh.ms=3600000").keySet(t.Context(), discard)
	contains(t, "<nil> after 2", err, " after ", requests.Load())
}

// TestScramIterations checks that a server can't make a client compute for minutes
// (CVE-2026-10143). The limit is in franz-go.
func TestScramIterations(t *testing.T) {
	const mechanism = "SCRAM-SHA-256"
	m, err := properties(mechanism, "sasl.jaas.config="+loginModules[mechanism]+` required username="ann" password="hunter2";`).Client()
	if err != nil {
		t.Fatal(err)
	}
	session, first, err := m.Authenticate(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	_, nonce, _ := strings.Cut(string(first), ",r=")
	_, _, err = session.Challenge([]byte("r=" + nonce + "x,s=AAAA,i=2000000"))
	contains(t, "iterations 2000000", err)
}
