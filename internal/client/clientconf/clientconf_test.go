package clientconf

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestKeys compares names and defaults with the tables.
func TestKeys(t *testing.T) {
	for _, kind := range []Kind{Producer, Consumer, Admin} {
		rows := fixture.Table(t, "tables/configs-"+string(kind)+".tsv")
		keys := kind.keys()
		if len(keys) != len(rows) {
			t.Fatalf("%s: %d keys, %d in the table: run gentables", kind, len(keys), len(rows))
		}
		for i, k := range keys {
			r := rows[i]
			if k.def == `""` {
				k.def = "" // the table's reader removes the quotes
			}
			if k != (property{r["name"], r["type"], r["default"], r["valid"]}) {
				t.Errorf("%s: %v, in the table %v: run gentables", kind, k, r)
			}
		}
	}
}

func TestDuration(t *testing.T) {
	if d, ok := isoDuration("P1DT2H3M4.5S"); !ok || d != 26*time.Hour+3*time.Minute+4500*time.Millisecond {
		t.Errorf("%v %v", d, ok)
	}
}

// TestIdempotence checks when the producer is idempotent, and which settings contradict each other.
func TestIdempotence(t *testing.T) {
	f := func(want string, pairs ...string) {
		t.Helper()
		props := make(map[string]string)
		for i := 0; i < len(pairs); i += 2 {
			props[pairs[i]] = pairs[i+1]
		}
		c, err := New(Producer, props)
		if err != nil {
			t.Fatal(err)
		}
		got := "no"
		if on, err := c.Idempotent(); err != nil {
			got = err.Error()
		} else if on {
			got = "yes"
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%v: %s, want %s", props, got, want)
		}
	}
	f("yes")
	f("yes", "acks", "-1")
	f("no", "acks", "1")
	f("no", "retries", "0")
	f("no", "max.in.flight.requests.per.connection", "6")
	f("no", "enable.idempotence", "false")
	f("Must set acks to all", "acks", "1", "enable.idempotence", "true")
	f("Must set max.in.flight", "max.in.flight.requests.per.connection", "6", "transactional.id", "x")
	f("Cannot set a transactional.id", "enable.idempotence", "false", "transactional.id", "x")
}

func TestClientID(t *testing.T) {
	f := func(kind Kind, want string, props map[string]string) {
		t.Helper()
		c, err := New(kind, props)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.ClientID(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f(Consumer, "consumer-g-1", map[string]string{"group.id": "g"})
	f(Consumer, "consumer-g-i", map[string]string{"group.id": "g", "group.instance.id": "i"})
	f(Consumer, "mine", map[string]string{"group.id": "g", "client.id": "mine"})
	f(Producer, "producer-1", nil)
	f(Producer, "producer-t", map[string]string{"transactional.id": "t"})
}

func TestGroupProtocol(t *testing.T) {
	f := func(want string, props map[string]string) {
		t.Helper()
		c, err := New(Consumer, props)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if err := c.CheckGroupProtocol(); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("", map[string]string{"session.timeout.ms": "10000"})
	f("", map[string]string{"group.protocol": "consumer", "group.remote.assignor": "range"})
	f("group.remote.assignor cannot be set when group.protocol=CLASSIC", map[string]string{"group.remote.assignor": "range"})
	f("heartbeat.interval.ms, session.timeout.ms cannot be set when group.protocol=CONSUMER", map[string]string{"group.protocol": "Consumer", "session.timeout.ms": "10000", "heartbeat.interval.ms": "3000"})
}

// TestLargestValues gives each number its largest value, which franz-go must accept.
func TestLargestValues(t *testing.T) {
	largest := map[string]string{"SHORT": "32767", "INT": "2147483647", "LONG": "9223372036854775807"}
	for _, kind := range []Kind{Producer, Consumer, Admin} {
		for _, k := range kind.keys() {
			if largest[k.kind] == "" || k.check(largest[k.kind]) != "" {
				continue // Kafka has a lower limit
			}
			c, err := New(kind, map[string]string{"bootstrap.servers": "localhost:1", "enable.idempotence": "false", k.name: largest[k.kind]})
			if err != nil {
				t.Fatal(err)
			}
			opts, err := c.Options(nil)
			switch kind {
			case Producer:
				opts, err = c.ProducerOptions(1 << 20)
				if delivery, _ := c.DeliveryTimeout(); delivery < c.Duration("linger.ms") {
					t.Errorf("%s: the delivery timeout is %v", k.name, delivery)
				}
			case Consumer:
				opts, err = c.ConsumerOptions()
			}
			if err := errors.Join(err, kgo.ValidateOpts(opts...)); err != nil {
				t.Errorf("%s of a %s: %v", k.name, kind, err)
			}
		}
	}
}

func TestRetryBackoff(t *testing.T) {
	f := func(ms string, first, tenth time.Duration) {
		t.Helper()
		c, err := New(Consumer, map[string]string{"bootstrap.servers": "h:1", "retry.backoff.ms": ms})
		if err != nil {
			t.Fatal(err)
		}
		if pause := c.RetryBackoff(); pause == nil || pause(1) != first || pause(10) != tenth {
			t.Errorf("retry.backoff.ms=%s doesn't give pauses from %v to %v", ms, first, tenth)
		}
	}
	f("100", 100*time.Millisecond, time.Second)
	f("2000", 2*time.Second, 2*time.Second)
	f("0", 10*time.Millisecond, time.Second)
}
