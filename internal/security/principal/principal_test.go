package principal

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

func check(t *testing.T, got string, err error, want string) {
	t.Helper()
	if text, wantErr := strings.CutPrefix(want, "error: "); wantErr != (err != nil) || (wantErr && !strings.Contains(err.Error(), text)) || (!wantErr && got != want) {
		t.Errorf("got %q, %v; want %s", got, err, want)
	}
}

// Package tlsconf compares a complete name with Java's.
func TestDistinguishedNameEscapes(t *testing.T) {
	f := func(commonName, want string) {
		t.Helper()
		raw, err := asn1.Marshal(pkix.Name{CommonName: commonName}.ToRDNSequence())
		if err != nil {
			t.Fatal(err)
		}
		got, err := DistinguishedName(raw)
		check(t, got, err, want)
	}
	f("admin,OU=ops", `CN=admin\,OU\=ops`)
	f(" a b  ", `CN=\ a b\ \ `)
	f("admin\x00x", `CN=admin\00x`)
	f("*.example.org", "CN=*.example.org")
}

func TestCertificateRules(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		var user string
		rules, err := ParseCertificateRules(text)
		if err == nil {
			user, err = rules.User("CN=Ann,OU=a/b,O=Acme")
		}
		check(t, user, err, want)
	}
	f("DEFAULT", "CN=Ann,OU=a/b,O=Acme")
	f("RULE:^CN=(.*?),OU=.*$/$1/", "Ann")
	f("RULE:^CN=(.*?),OU=x.*$/$1/, RULE:^CN=(.*?),.*O=(.*)$/$1_at_$2/L ,DEFAULT", "ann_at_acme")
	f(`RULE:^CN=(.*),OU=a\/b,.*$/\$\/$10$7/U`, "$/ANN0$7")
	f("RULE:CN=Ann/admin/", "error: no rule matches") // a rule must match the whole name
	f("RULE://", "error: no rule matches")
	f("RULE:(?=a)/b/", "error: not supported")
	f("default", "error: neither DEFAULT nor RULE")
}

func TestKerberosRules(t *testing.T) {
	f := func(name, want string, entries ...string) {
		t.Helper()
		var user string
		rules, err := ParseKerberosRules("HOME", entries)
		if err == nil {
			name, realm, _ := strings.Cut(name, "@")
			user, err = rules.User(strings.Split(name, "/"), realm)
		}
		check(t, user, err, want)
	}
	f("kafka/host@HOME", "kafka", "DEFAULT")
	f("ann@AWAY", "error: no rule matches", "DEFAULT")
	f("Ann@AWAY", "ann", "RULE:[2:$1]", "RULE:[1:$1@$0](.*@AWAY)s/@.*///L", "DEFAULT")
	f("anna/box@AWAY", "box-Xnna", "RULE:[2:$2-$1]s/a/X/")
	f("anna@AWAY", "XNNX", "RULE:[1:$1]s/a/x/g/U")
	f("ann@AWAY", "error: must not contain", "RULE:[1:$1@$0]")
	f("a/b/c@HOME", "error: one or two components", "DEFAULT")
	f("ann@HOME", "error: neither DEFAULT nor RULE", "RULE:ann")
}
