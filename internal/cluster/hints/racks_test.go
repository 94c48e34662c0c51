package hints

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// connectionOf takes a client such as "apache-kafka-java 3.9.0", and what it has sent.
func connectionOf(client, sent string, v *Verdict) *Connection {
	software, version, _ := strings.Cut(client, " ")
	c := NewConnection(software, version, 5, v)
	switch sent {
	case "a rack":
		c.NoteRack("east")
	case "no rack":
		c.NoteRack("")
	case "a batch":
		c.NoteNoConsumer()
	}
	return c
}

const (
	oldJava, newJava = "apache-kafka-java 3.9.0", "apache-kafka-java 4.4.0"
	oldLibrdkafka    = "librdkafka 2.10.0"
)

func TestNeedsRackOf(t *testing.T) {
	calm, round := &Verdict{}, &Verdict{Silent: []kafka.BrokerID{1}, Round: 70}
	hidden, fenced := &metadata.Broker{ID: 1, Rack: new("west")}, &metadata.Broker{ID: 1, Rack: new("west"), Fenced: true}
	// want has the cases in which the broker is listed. "silent" is fenced, and named in a round
	// that began after the connection. "earlier" is the same, but the round began before.
	f := func(client, sent, want string) {
		t.Helper()
		var got []string
		note := func(name string, b *metadata.Broker, opened, now *Verdict) {
			if connectionOf(client, sent, opened).NeedsRackOf(b, now) {
				got = append(got, name)
			}
		}
		note("rackless", &metadata.Broker{ID: 1}, calm, round)
		note("hidden", hidden, calm, calm)
		note("fenced", fenced, calm, calm)
		note("silent", fenced, calm, round)
		note("earlier", fenced, round, round)
		if got := strings.Join(got, " "); got != want {
			t.Errorf("%s after %s: got %q, want %q", client, sent, got, want)
		}
	}
	for _, java := range []string{oldJava, "apache-kafka-java 3.5.0", "apache-kafka-java 4.3.1", "apache-kafka-java 7.9.0-ccs"} {
		f(java, "a rack", "hidden silent earlier")
		f(java, "nothing", "hidden silent")
		f(java, "no rack", "")
		f(java, "a batch", "")
	}
	f(newJava, "a rack", "")
	f(oldLibrdkafka, "a rack", "")
	f("librdkafka 2.8.0", "a rack", "hidden")
	f("librdkafka 2.3.0", "nothing", "hidden")
	f("librdkafka 2.3.0", "a batch", "")
	f("kgo v1.22.0", "a rack", "")
}

func TestHintsWithRacks(t *testing.T) {
	f := func(client, sent string, silentRack, want bool) {
		t.Helper()
		v := &Verdict{Silent: []kafka.BrokerID{1}, Round: 70, silentRack: silentRack}
		c, now := connectionOf(client, sent, &Verdict{}), time.Unix(1, 0)
		alias, refresh := c.Fetches(now, v, fetchWithEndpoints)
		if omits := c.AsksMetadata(now, v, true); (alias || refresh) != want || omits != want {
			t.Errorf("%s after %s: alias %v, refresh %v, omitted %v, want %v", client, sent, alias, refresh, omits, want)
		}
	}
	f(oldJava, "a rack", true, false)
	f(oldJava, "a rack", false, true)
	f(oldJava, "no rack", true, true)
	f(newJava, "a rack", true, true)
	f(oldLibrdkafka, "a rack", true, true)
	f("kgo v1.22.0", "a rack", true, true)
}
