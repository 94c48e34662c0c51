package sasl

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

var start = time.Unix(1_800_000_000, 0)

// converse sends requests to a new session and compares the outcomes. A step is "request: outcome",
// or a duration to wait. A login with PLAIN lasts for 2 s.
func converse(t *testing.T, steps ...string) {
	t.Helper()
	begin := func() Exchange { return Plain{"ann": "a", "bob": "b"} }
	s, now := NewSession([]Mechanism{{Name: "PLAIN", Begin: begin, MaxSession: 2 * time.Second}, {Name: "ENDLESS", Begin: begin}}), start
	for i, step := range steps {
		if d, err := time.ParseDuration(step); err == nil {
			now = now.Add(d)
			continue
		}
		request, want, _ := strings.Cut(step, ": ")
		if got := outcome(s, now, request); got != want {
			t.Errorf("step %d, %s: got %q, want %q", i, request, got, want)
		}
	}
}

func outcome(s *Session, now time.Time, request string) string {
	verb, arg, _ := strings.Cut(request, " ")
	token := []byte(strings.ReplaceAll(arg, "/", "\x00"))
	if s.ExpectsRawToken() {
		_, err := s.Token(now, token)
		return fmt.Sprint("bare ", err == nil)
	}
	req := map[string]kmsg.Request{
		"versions": &kmsg.ApiVersionsRequest{}, "produce": &kmsg.ProduceRequest{Version: 3}, "groups": &kmsg.ListGroupsRequest{},
		"handshake": &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: arg}, "handshake0": &kmsg.SASLHandshakeRequest{Mechanism: arg},
		"login": &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: token},
	}[verb]
	if s.Admits(now, req.Key()) {
		s.VersionsSent()
		return "admitted"
	}
	r := s.Handle(now, req.Key(), req.GetVersion(), req.AppendTo(nil))
	var words []string
	if r.Rejected {
		words = append(words, "delay")
	}
	if r.Response != nil {
		words = append(words, fmt.Sprint(schema.ErrorCode(r.Response)))
	}
	if a, ok := r.Response.(*kmsg.SASLAuthenticateResponse); ok && a.SessionLifetimeMillis != 0 {
		words = append(words, fmt.Sprint("for ", a.SessionLifetimeMillis))
	}
	if r.Err != nil {
		words = append(words, "close")
	}
	return strings.Join(words, " ")
}

// A step of the wall clock must not change the session lifetime that the client has received.
func TestSessionEndIsMonotonic(t *testing.T) {
	now, s := time.Now(), &Session{mechanism: new(Mechanism)}
	if err := s.logIn(now, &Identity{Expires: now.Add(time.Hour).Round(0)}); err != nil || s.ends != now.Add(time.Hour) {
		t.Errorf("the session ends at %v; %v", s.ends, err)
	}
}

func TestOrderOfRequests(t *testing.T) {
	converse(t, "versions: admitted", "handshake ENDLESS: 0", "login /ann/a: 0", "1000h", "versions: admitted", "produce: admitted")
	converse(t, "handshake0 PLAIN: 0", "login ann/ann/a: bare true", "produce: admitted")
	converse(t, "handshake0 PLAIN: 0", "login /ann/b: bare false", "produce: close")
	converse(t, "produce: close")
	converse(t, "login /ann/a: close")
	converse(t, "versions: admitted", "versions: close")
	converse(t, "handshake NOPE: delay 33 close", "handshake PLAIN: close")
	converse(t, "handshake PLAIN: 0", "groups: delay 34 close")
	converse(t, "handshake PLAIN: 0", "produce: delay close")
	// The last one would impersonate another user (CVE-2017-12610).
	for _, bad := range []string{"/ann/b", "/eve/a", "/eve/", "//a", "ann", "/ann/a/", "bob/ann/a"} {
		converse(t, "handshake PLAIN: 0", "login "+bad+": delay 58 close", "login /ann/a: close")
	}
}

func TestReauthentication(t *testing.T) {
	f := func(steps ...string) {
		t.Helper()
		converse(t, append([]string{"handshake PLAIN: 0", "login /ann/a: 0 for 2000"}, steps...)...)
	}
	f("1s", "produce: admitted", "1s", "produce: close")
	f("1.5s", "handshake PLAIN: 0", "login /ann/a: 0 for 2000", "1.5s", "produce: admitted")
	f("1h", "handshake PLAIN: 0", "login /ann/a: 0 for 2000", "handshake PLAIN: admitted")
	f("handshake PLAIN: 0", "produce: delay close")
	f("handshake PLAIN: 0", "login /bob/b: delay 58 close", "produce: close")
	f("handshake PLAIN: 0", "login /ann/b: delay 58 close", "produce: close")
	f("handshake ENDLESS: 0", "login /ann/a: delay close")
	f("handshake0 ENDLESS: 0", "login /ann/a: bare false")
	converse(t, "handshake0 PLAIN: 0", "login /ann/a: bare true", "2s", "produce: close")
}

func TestTokenWithoutHandshake(t *testing.T) {
	token := []byte("\x60\x00\x60\x00a") // PLAIN stands in for GSSAPI, with a user of that first byte
	session := func(allowed bool) *Session {
		return NewSession([]Mechanism{{Begin: func() Exchange { return Plain{"\x60": "a"} }, WithoutHandshake: allowed}})
	}
	s := session(true)
	if session(false).SkipHandshake(token) || s.SkipHandshake(nil) || s.SkipHandshake([]byte{0, 18}) || !s.SkipHandshake(token) || s.LoggedIn() {
		t.Fatal("only a token may begin the exchange, and only if the mechanism allows it")
	}
	if _, err := s.Token(start, token); err != nil || s.Identity().Outdated == "" || s.SkipHandshake(token) {
		t.Errorf("%+v, %v", s.Identity(), err)
	}
}
