package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	franz "github.com/twmb/franz-go/pkg/sasl"
)

// TestSilentKDC checks that a login ends with its context while the KDC doesn't answer.
func TestSilentKDC(t *testing.T) {
	kdc, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer kdc.Close()
	keys, dir := keytab.New(), t.TempDir()
	if err := keys.AddEntry("ann", "HOME", "one", time.Now(), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	data, err := keys.Marshal()
	login := Login{Config: filepath.Join(dir, "krb5.conf"), Keytab: filepath.Join(dir, "keytab"), Principal: "ann@HOME"}
	conf := fmt.Appendf(nil, "[libdefaults]\nudp_preference_limit = 1\n[realms]\nHOME = {\nkdc = %s\n}\n", kdc.Addr())
	if err := errors.Join(err, os.WriteFile(login.Keytab, data, 0o600), os.WriteFile(login.Config, conf, 0o600)); err != nil {
		t.Fatal(err)
	}
	m, err := login.Client("kafka")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		if c, err := kdc.Accept(); err == nil {
			cancel()
			<-t.Context().Done()
			c.Close()
		}
	}()
	if _, _, err := m.Authenticate(ctx, "localhost:9092"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}

// logIn runs a whole exchange, and returns the client's principal or the error.
func logIn(t *testing.T, m franz.Mechanism, s *Service, host string) string {
	t.Helper()
	session, message, err := m.Authenticate(t.Context(), host+":9092")
	for e := s.Begin(); err == nil; {
		reply, id, stepErr := e.Step(time.Now(), message)
		if id != nil {
			return id.Principal
		}
		if err = stepErr; err == nil {
			_, message, err = session.Challenge(reply)
		}
	}
	return err.Error()
}

func newParties(t *testing.T, conf, clientKeytab, serviceKeytab string) (franz.Mechanism, *Service, error) {
	m, err := Login{Config: conf, Keytab: clientKeytab, Principal: "ann"}.Client("kafka")
	s, serviceErr := NewService(Login{Config: conf, Keytab: serviceKeytab, Principal: "kafka/localhost@HOME"}, []string{"DEFAULT"})
	return m, s, errors.Join(err, serviceErr)
}

var ann, broker = testKey{"ann", 1, 1, aes256}, testKey{"kafka/localhost", 2, 1, aes256}

// TestRenewedKey renews the key of a running client, as ktadd does.
func TestRenewedKey(t *testing.T) {
	kdc, dir := startKDC(t), t.TempDir()
	keys := writeKeytab(t, dir+"/keytab", ann, broker)
	m, s, err := newParties(t, write(t, dir+"/conf", kdc.config()), keys, keys)
	check(t, err)
	f := func(when string) {
		t.Helper()
		if got := logIn(t, m, s, "localhost"); got != "User:ann" {
			t.Fatalf("%s: %s", when, got)
		}
	}
	kdc.set(-time.Second, ann, broker) // tickets expire at once, but the service allows for clock skew
	f("with the first key")
	renewed := testKey{"ann", 3, 2, aes256}
	writeKeytab(t, keys, ann, broker, renewed)
	kdc.set(time.Hour, renewed, broker)
	f("with the renewed key")
	before := kdc.set(time.Hour)
	f("with the cached ticket")
	if after := kdc.set(time.Hour, renewed, broker); after != before {
		t.Errorf("%d requests to the KDC despite a valid ticket", after-before)
	}

	// A login that got no answer must not discard the ticket while the KDC refuses.
	kdc.set(time.Hour)
	_, _, err = m.Authenticate(t.Context(), "localhost:9092")
	check(t, err)
	f("without the KDC")

	// The broker's new keytab can't open the cached ticket. Only one login may fail.
	replaced := testKey{"kafka/localhost", 4, 2, aes256}
	writeKeytab(t, keys, renewed, replaced)
	kdc.set(time.Hour, renewed, replaced)
	logIn(t, m, s, "localhost")
	f("after the broker's key was replaced")
}

// TestKeytabs uses keytabs and host names that work with Java, and some that don't.
func TestKeytabs(t *testing.T) {
	kdc, dir := startKDC(t), t.TempDir()
	conf := write(t, dir+"/conf", kdc.config())
	f := func(want, host string, client, service testKey) {
		t.Helper()
		m, s, err := newParties(t, conf, writeKeytab(t, dir+"/client", client), writeKeytab(t, dir+"/service", service))
		got := fmt.Sprint(err)
		if err == nil {
			got = logIn(t, m, s, host)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s, %v, %v: got %s, want %s", host, client, service, got, want)
		}
	}
	kdc.set(time.Hour, ann, testKey{"ann", 1, 1, aes128}, broker)
	f("User:ann", "localhost", ann, broker)
	f("User:ann", "localhost", testKey{"ann", 1, 1, aes128}, broker)
	f("User:ann", "localhost", testKey{"ann", 1, 300, aes256}, broker)
	f("User:ann", "localhost", testKey{"ANN", 1, 1, aes256}, broker)
	f("User:ann", "localhost", ann, testKey{"kafka/localhost", 2, 7, aes256})
	f("User:ann", "localhost", ann, testKey{"kafka/LOCALHOST", 2, 1, aes256})
	f("User:ann", "LocalHost", ann, broker)
	f("has the current key of kafka/localhost", "localhost", ann, testKey{"kafka/localhost", 5, 1, aes256})
	f("has the current key of kafka/localhost", "localhost", ann, testKey{"kafka/localhost", 2, 1, aes128})
	f("has the current key of ann", "localhost", testKey{"ann", 5, 1, aes256}, broker)
	kdc.set(time.Hour, ann)
	f("KDC_ERR_S_PRINCIPAL_UNKNOWN", "localhost", ann, broker)
}

// The KDC's key need not have the highest version in the keytab. A replica of the KDC may lag
// behind ktadd, and a principal that was created again begins at version 1.
func TestKeyWithLowerVersion(t *testing.T) {
	f := func(unversioned bool, entries ...testKey) {
		t.Helper()
		kdc, dir := startKDC(t), t.TempDir()
		kdc.mu.Lock()
		kdc.unversioned = unversioned
		kdc.mu.Unlock()
		kdc.set(time.Hour, ann, broker)
		keys := newKeytab(entries...)
		keys.Entries[len(entries)-1].Timestamp = time.Unix(2e9, 0)
		data, err := keys.Marshal()
		check(t, err)
		m, s, err := newParties(t, write(t, dir+"/conf", kdc.config()), write(t, dir+"/client", string(data)), writeKeytab(t, dir+"/service", broker))
		check(t, err)
		if got := logIn(t, m, s, "localhost"); got != "User:ann" {
			t.Errorf("%v: %s", entries, got)
		}
	}
	higher := testKey{"ann", 7, 5, aes256}
	f(false, ann, higher)
	f(false, higher, ann)
	f(true, higher, ann)
}

// A KDC only refers to another realm if the request allows it. The login must not allow it, because
// gokrb5 refuses a reply with another name of the client.
func TestCanonicalize(t *testing.T) {
	kdc, dir := startKDC(t), t.TempDir()
	kdc.set(time.Hour, ann, broker)
	keys := writeKeytab(t, dir+"/keytab", ann, broker)
	m, s, err := newParties(t, write(t, dir+"/conf", kdc.config()+"[libdefaults]\ncanonicalize = true"), keys, keys)
	check(t, err)
	user := logIn(t, m, s, "localhost")
	kdc.mu.Lock()
	defer kdc.mu.Unlock()
	if got := fmt.Sprint(user, kdc.referrals); got != "User:ann[false true]" {
		t.Error(got)
	}
}

// hosts maps names to an address, and addresses to a name.
type hosts map[string][]string

func (h hosts) LookupHost(_ context.Context, name string) ([]string, error) { return h[name], nil }

func (h hosts) LookupAddr(_ context.Context, addr string) ([]string, error) { return h[addr], nil }

func TestFullName(t *testing.T) {
	dns := hosts{"Kafka": {"1"}, "alias": {"1"}, "1": {"kafka.Example.test."}, "kafka.example.test": {"1"}, "forged": {"2"}, "2": {"forged.evil.test."}}
	f := func(host string, complete bool, want string) {
		t.Helper()
		if got := fullName(t.Context(), dns, host, complete); got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
	f("Kafka", true, "kafka.example.test")
	f("Kafka", false, "kafka")
	f("alias", true, "alias")
	f("forged", true, "forged")
	f("Unknown.Test.", true, "unknown.test")
}

func TestCacheThatIsNoFile(t *testing.T) {
	m, err := Login{Config: write(t, t.TempDir()+"/conf", ""), Cache: "KEYRING:persistent:1000"}.Client("kafka")
	check(t, err)
	if _, _, err := m.Authenticate(t.Context(), "localhost:9092"); !strings.Contains(fmt.Sprint(err), "is not a file") {
		t.Error(err)
	}
}
