package saslconf

import (
	"strings"
	"testing"
)

// The exchange is the first example of RFC 2831.
func TestDigest(t *testing.T) {
	f := func(verdict string, want bool) {
		t.Helper()
		s := digestSession{digest: digest{"chris", "secret", "imap/elwood.innosoft.com"}, clientNonce: "OA6MHXh6VqTrRk"}
		done, reply, err := s.Challenge([]byte(`realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",qop="auth",algorithm=md5-sess,charset=utf-8`))
		if done || err != nil || !strings.Contains(string(reply), ",response=d388dad90d4bbd760a152321f2143af7,") {
			t.Fatalf("got %v, %s, %v", done, reply, err)
		}
		if done, _, err = s.Challenge([]byte(verdict)); done != want || (err == nil) != want {
			t.Errorf("after %q: %v, %v", verdict, done, err)
		}
	}
	f("rspauth=ea40f60335c427b5527b84dbabcdfffd", true)
	f("rspauth=ea40f60335c427b5527b84dbabcdfffe", false)
	f("", false)
	if _, _, err := new(digestSession).Challenge([]byte(`nonce="n",qop="auth-conf"`)); err == nil {
		t.Error("a server that wants a security layer was answered")
	}
}
