package clientconf

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

func TestLoginFollowsRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ca := tlstest.Authority(t, "ca")
		file := ca.Issue(t, "old").File
		c, err := New(Admin, map[string]string{"security.protocol": "ssl", "ssl.keystore.type": "PEM", "ssl.keystore.location": file})
		must(err)
		var log strings.Builder
		c.LogTo(slog.New(slog.NewTextHandler(&log, nil)))
		login, err := c.Login()
		must(err)
		first := login.TLS()
		f := func(state string, wantFirst bool, wantWarnings int) {
			t.Helper()
			time.Sleep(rereadTime)
			if got := login.TLS(); got == nil || got.SameStores(first) != wantFirst {
				t.Errorf("%s: got other certificates than expected", state)
			}
			if n := strings.Count(log.String(), "keeping the previous ones"); n != wantWarnings {
				t.Errorf("%s: %d warnings, want %d:\n%s", state, n, wantWarnings, log.String())
			}
		}

		must(os.Truncate(file, 0))
		f("empty", true, 1)
		must(os.Remove(file))
		f("missing", true, 1)
		must(os.Rename(ca.Issue(t, "new").File, file))
		f("renewed", false, 1)
		must(os.Remove(file))
		f("missing again", false, 2)

		if _, err := c.Login(); err == nil {
			t.Error("a new login needs no key store")
		}
	})
}

// Without its file, Java's option stands for the system's authorities. A rotation must not do that.
func TestLoginKeepsJavasTrustStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := tlstest.Authority(t, "ca").File
		t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore="+file)
		login, err := NewLogin("SSL", saslconf.Properties{Get: func(string) string { return "" }})
		if err != nil {
			t.Fatal(err)
		}
		first := login.TLS()
		for i, spoil := range []func() error{func() error { return os.Truncate(file, 0) }, func() error { return os.Remove(file) }} {
			if err := spoil(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rereadTime)
			if !login.TLS().SameStores(first) {
				t.Errorf("step %d has changed the trusted authorities", i)
			}
		}
	})
}
