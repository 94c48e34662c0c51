package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestHTTP(t *testing.T) {
	f := func(listener, more, want string) {
		t.Helper()
		p, err := ParseProperties([]byte("process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=2@c:1\n" +
			"highwater.http.listener=" + listener + "\n" + more))
		if err != nil {
			t.Fatal(err)
		}
		got := "off"
		if b, err := NewBroker(p); err != nil {
			got = err.Error()
		} else if h, _ := b.HTTP(); h != nil {
			got = fmt.Sprintf("<%s> %d", h.Host, h.Port)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "sesame") {
			t.Errorf("%s with %q: got %q, want %q", listener, more, got, want)
		}
	}
	const users, certificates = "highwater.http.users=a:sesame, b:x:y", "listener.name.http.ssl.client.auth=required"
	f("", "", "off")
	f("http://:1", "", "<127.0.0.1> 1")
	f("http://localhost:1", "", "<127.0.0.1> 1")
	f("http://[::1]:1", "", "<::1> 1")
	f("http://:1", users, "<127.0.0.1> 1")
	f("https://:1", "", "<127.0.0.1> 1")
	f("https://:1", certificates, "<127.0.0.1> 1")
	f("https://:1", certificates+"\nssl.truststore.location=x", "<> 1")
	f("https://:1", users, "<> 1")
	f("https://node:1", users, "<node> 1")
	f("http://0.0.0.0:1", users, "highwater.http.listener: only a loopback address")
	f("https://node:1", "", "only a loopback address")
	f("http://:1", "highwater.http.open=true", "<> 1")
	f("http://10.0.0.1:1", "highwater.http.open=TRUE", "<10.0.0.1> 1")
	f("http://:1", "highwater.http.open=false", "<127.0.0.1> 1")
	f("http://:1", "highwater.http.open=yes", "highwater.http.open")
	f("http://:1", "highwater.http.open=true\n"+users, "highwater.http.open: an open listener asks for no password")
	f("", "highwater.http.open=true", "off")
	for _, bad := range []string{"9404", ":9404", "http://1", "ftp://:1", "http://:65536", "http://:1/metrics", "https://a:sesame@node:1"} {
		f(bad, "", "highwater.http.listener: write http://HOST:PORT")
	}
	for _, bad := range []string{"sesame", ":sesame", "sesame:", "a:sesame,a:x", "a:x,sesame"} {
		f("http://:1", "highwater.http.users="+bad, "highwater.http.users: entry")
	}
}
