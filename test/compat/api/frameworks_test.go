//go:build integration

package api

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestFrameworks runs a Kafka Streams application with exactly-once processing between a Spring
// Kafka producer and listener.
func TestFrameworks(t *testing.T) {
	t.Parallel()
	n := peer.Started(t, peer.Options{Software: software()})
	c, err := peer.JavaWithSpring(filepath.Join("java", "Frameworks.java"), n.Addr(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.CombinedOutput()
	for _, want := range []string{"a planned failure", "[60, 60, 60, 60, 60], surplus 0, committed true"} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("ended with %v and printed\n%s\nwant %s", err, out, want)
		}
	}
}

// TestStreamsProtocol runs two instances of an application whose tasks the broker assigns.
func TestStreamsProtocol(t *testing.T) {
	t.Parallel()
	n := peer.Started(t, peer.Options{Software: software(), Properties: []string{
		"group.streams.num.standby.replicas=1", "group.streams.initial.rebalance.delay.ms=100", "group.streams.assignment.interval.ms=100",
		"group.streams.min.heartbeat.interval.ms=200", "group.streams.heartbeat.interval.ms=200",
	}})
	c, err := peer.Java(filepath.Join("java", "StreamsProtocol.java"), n.Addr(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "all counts are right") {
		t.Fatalf("ended with %v and printed\n%s", err, out)
	}
}
