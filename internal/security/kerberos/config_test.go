package kerberos

import (
	"fmt"
	"strings"
	"testing"
)

// TestConfig reads files as distributions ship them and as people edit them.
func TestConfig(t *testing.T) {
	dir := t.TempDir()
	describe := func(l Login) string {
		c, err := l.config()
		if err != nil {
			return err.Error()
		}
		d, kdcs := c.LibDefaults, map[string][]string{}
		for _, r := range c.Realms {
			kdcs[r.Realm] = r.KDC
		}
		return fmt.Sprintf("realm=%s skew=%v life=%v dns=%v,%v types=%v kdcs=%v host=%s.", d.DefaultRealm, d.Clockskew, d.TicketLifetime,
			d.DNSLookupKDC, d.DNSCanonicalizeHostname, d.DefaultTktEnctypeIDs, kdcs, c.ResolveRealm("a.b.test"))
	}
	f := func(text, want string) {
		t.Helper()
		if got := describe(Login{Config: write(t, dir+"/krb5.conf", text)}); !strings.Contains(got, want) {
			t.Errorf("%q:\ngot  %s\nwant %s", text, got, want)
		}
	}
	const defaults = "[libdefaults]\n"
	f("", "realm= skew=5m0s life=24h0m0s dns=true,true types=[18 17 20 19 16 23] kdcs=map[] host=.")
	f(defaults+"dns_canonicalize_hostname = fallback\nrdns = on\nrenew_lifetime = forever\nspake_preauth_groups = edwards25519\nnonsense\ndefault_realm = A", "realm=A ")
	f(defaults+"dns_canonicalize_hostname = False\ndns_fallback = no", "dns=false,false")
	f(defaults+"clockskew = 10\nticket_lifetime = 1d 2h\nudp_preference_limit = 65535", "skew=10s life=26h0m0s")
	f(defaults+"clockskew = soon", "skew=5m0s")
	f(defaults+"default_realm = A # J\xf6rg", "realm=A ")
	f(defaults+"default_realm = \xd6", "realm=Ö ")
	f("J\xf6rg's file\n[appdefaults]\nbanner = Gr\xfc\xdfe\n"+defaults+"default_realm = Ö", "realm=Ö ")
	f("include "+write(t, dir+"/wide.conf", "[\x00a\x00]\x00"), "/wide.conf: line 1: the text has zero bytes")
	f("\ufeff[ LibDefaults ]\r\n; one\r\n\tdefault_realm\t=\t\"A\" # two\r\ndefault_realm = B\r\n", "realm=A ")
	f(defaults+"B = {\ndefault_realm = B\n}\n[appdefaults]\npam = {\ndebug = false\n}\n"+defaults+"default_realm = A", "realm=A ")

	f(defaults+"default_tkt_enctypes = aes128-cts-hmac-sha1-96,AES256-CTS, camellia256-cts-cmac", "types=[18 17]")
	f(defaults+"permitted_enctypes = aes256-cts-hmac-sha384-192 17", "types=[17 20]")
	f(defaults+"default_tkt_enctypes = DEFAULT -rc4 -des3\npermitted_enctypes = 17", "types=[18 17 20 19]")

	f("[realms]\nA =\n{\nkdc = a b:1,[::1]\nkdc = tcp/c*\nkdc = https://d/KdcProxy\nauth_to_local = RULE:[1:$1](^.{3}$)s/a/b/\nauth_to_local_names = {\nkdc = x\n}\nkdc = e\n}\n"+
		"[realms]\nB = {\nkdc = f\n}", "kdcs=map[A:[a:88 b:1 [::1]:88 c:88 e:88] B:[f:88]]")
	f("[domain_realm]\n.B.test = A\n.b.test = B", "host=A.")
	f("[domain_realm]\ntest = A", "host=A.")

	write(t, dir+"/d/10-realm.conf", "include "+dir+"/krb5.conf\n"+defaults+"default_realm = A")
	write(t, dir+"/d/0.conf.rpmsave", defaults+"default_realm = OLD")
	write(t, dir+"/d/crypto-policies", defaults+"permitted_enctypes = aes-sha2")
	f("includedir "+dir+"/d/\nincludedir "+dir+"/missing\n"+defaults+"default_realm = B", "realm=A ")
	f(defaults+"include "+dir+"/d/crypto-policies\nclockskew = 7", "skew=7s life=24h0m0s dns=true,true types=[20 19]")

	t.Setenv("KRB5_CONFIG", dir+"/missing:"+dir+"/d/10-realm.conf")
	for l, want := range map[Login]string{{}: "realm=A ", {Realm: "B", KDC: "x:y"}: "kdcs=map[B:[x:88 y:88]]", {Config: dir + "/missing"}: "no such file"} {
		if got := describe(l); !strings.Contains(got, want) {
			t.Errorf("%+v: got %s, want %s", l, got, want)
		}
	}
}

func FuzzConfig(f *testing.F) {
	f.Add("[libdefaults]\nclockskew = 10\nticket_lifetime = 1d 2h\nudp_preference_limit = 1\ncanonicalize = yes\npermitted_enctypes = DEFAULT -rc4,17")
	f.Add("[realms]\nA =\n{\nkdc = a b:1,[::1] tcp/c*\nx = {\n}\n}\n[domain_realm]\n.a = A\nb = A")
	path := f.TempDir() + "/krb5.conf"
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(strings.ReplaceAll(text, "\x00", ""), "include") { // also in UTF-16
			return // an include could name any file of this machine
		}
		if c, err := (Login{Config: write(t, path, text)}).config(); err != nil || c == nil {
			t.Fatal(err)
		}
	})
}
