package client

import (
	"testing"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestClientConfig verifies which properties are rejected. The messages are Kafka's.
func TestClientConfig(t *testing.T) {
	f := func(kind clientconf.Kind, key, value, want string) {
		t.Helper()
		_, err := newConfig(kind, []Property{{key, value}})
		got := ""
		if err != nil {
			got = JavaLine(err)
		}
		if want != "" {
			want = "org.apache.kafka.common.config.ConfigException: Invalid value " + value + " for configuration " + key + ": " + want
		}
		if got != want {
			t.Errorf("%s %s=%s: %q, want %q", kind, key, value, got, want)
		}
	}
	f(clientconf.Producer, "no.such.key", "x", "")
	f(clientconf.Producer, "linger.ms", "soon", "Not a number of type LONG")
	f(clientconf.Producer, "linger.ms", "-1", "Value must be at least 0")
	f(clientconf.Producer, "batch.size", "99999999999", "Not a number of type INT")
	f(clientconf.Producer, "acks", "7", "String must be one of: all, -1, 0, 1")
	f(clientconf.Producer, "compression.type", "rar", "String must be one of: none, gzip, snappy, lz4, zstd")
	f(clientconf.Producer, "compression.gzip.level", "-1", "")
	f(clientconf.Producer, "compression.gzip.level", "10", "Value must be no more than 9")
	f(clientconf.Producer, "enable.idempotence", "yes", "Expected value to be either true or false")
	f(clientconf.Producer, "security.protocol", "tls", "String must be one of (case insensitive): SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT")
	f(clientconf.Consumer, "isolation.level", "serial", "String must be one of: read_committed, read_uncommitted")
	f(clientconf.Consumer, "auto.offset.reset", "by_duration:PT1H30M", "")
	f(clientconf.Consumer, "auto.offset.reset", "LATEST", "")
	for _, r := range fixture.Table(t, "tables/errors.tsv") {
		if r["code"] == "41" && classOf(41) != r["exception"] {
			t.Errorf("41 is %s, not %s: run gentables", classOf(41), r["exception"])
		}
	}
}

func TestEmptyDefaults(t *testing.T) {
	if c, err := newConfig(clientconf.Consumer, nil); err != nil || c.Get("client.rack") != "" || c.ClientID() != "consumer-null-1" {
		t.Errorf("empty defaults: %q %q %v", c.Get("client.rack"), c.ClientID(), err)
	}
}

// TestRefusalEnds verifies that a consumer doesn't end because of a login that has since succeeded.
func TestRefusalEnds(t *testing.T) {
	var h connectionHook
	f := func(host string, err error, refused bool) {
		t.Helper()
		h.OnBrokerConnect(kgo.BrokerMetadata{Host: host}, 0, nil, err)
		if (h.refusal() != nil) != refused {
			t.Errorf("got %v", h.refusal())
		}
	}
	f("a", fkerr.SaslAuthenticationFailed, true)
	f("b", nil, true)
	f("a", nil, false)
}
