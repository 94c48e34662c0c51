package zkclient

import (
	"fmt"
	"testing"
)

func TestOptionsOf(t *testing.T) {
	f := func(want, connect string, more ...string) {
		t.Helper()
		o, err := OptionsOf(propertiesOf(append(more, "zookeeper.connect", connect)...))
		if err != nil {
			wantError(t, err, want)
		} else if got := fmt.Sprintf("%v%s %v %v tls=%v", o.Servers, o.Chroot, o.SessionTimeout, o.ConnectionTimeout, o.TLS != nil); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("[a:2181] 18s 18s tls=false", "a/")
	f("[a:1 [::1]:2 [fe80::1]:2181 [::1]:3]/k/l 6s 6s tls=false", "a:1, [::1]:2,[fe80::1],::1:3/k/l", "zookeeper.session.timeout.ms", "6000")
	f("[a:1] 18s 1s tls=true", "a:1", "zookeeper.connection.timeout.ms", "1000", "zookeeper.ssl.client.enable", "TRUE")

	f("zookeeper.connect names no server", "")
	f(`"a:x" is not a host and a port`, "a:x")
	f(`":1" is not a host and a port`, ":1")
	f(`"::1" is not a host and a port`, "::1")
	f("invalid chroot", "a:1/k/")
	f("invalid chroot", "a:1/k,b:1/k")
	f("zookeeper.session.timeout.ms=0 is invalid", "a", "zookeeper.session.timeout.ms", "0")
	f("zookeeper.set.acl=yes is invalid", "a", "zookeeper.set.acl", "yes")
	f("zookeeper.set.acl=true needs the brokers' identity", "a", "zookeeper.set.acl", "true")

	// A refused login suggests this option. It must not leave new nodes without their ACLs.
	t.Setenv("KAFKA_OPTS", "-Dzookeeper.sasl.client=false")
	f("zookeeper.set.acl=true needs the brokers' identity", "a", "zookeeper.set.acl", "true")

	t.Setenv("KAFKA_OPTS", "-Dzookeeper.client.secure=true")
	f("[a:1] 18s 18s tls=true", "a:1")
	f("[a:1] 18s 18s tls=false", "a:1", "zookeeper.ssl.client.enable", "false")
	f("zookeeper.ssl.crl.enable=true is not supported", "a", "zookeeper.ssl.crl.enable", "true")
	f("a server with a revoked certificate is then trusted", "a", "zookeeper.ssl.ocsp.enable", "true")
	f("zookeeper.ssl.keystore.location=/no/ssl.jks: no such file", "a", "zookeeper.ssl.keystore.location", "/no/ssl.jks")
	f("zookeeper.ssl.enabled.protocols must contain", "a", "zookeeper.ssl.enabled.protocols", "TLSv1")

	if !Known("zookeeper.clientCnxnSocket") || Known("zookeeper.ssl.key.password") {
		t.Error("Known differs from Kafka's keys")
	}
}
