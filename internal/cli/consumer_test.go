package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// A consumer should name the topics that don't exist, because it waits for them indefinitely.
func TestMissingTopicIsNamed(t *testing.T) {
	v := startTestNode(t, "auto.create.topics.enable=false")
	v.create("there")
	f := func(topic string, want bool) {
		t.Helper()
		_, out := v.tool(t.Context(), runConsoleConsumer, nil, "--topic", topic, "--timeout-ms", "200")
		if got := strings.Contains(out, "Waiting for topics that do not exist: {"+topic+"=UNKNOWN_TOPIC_OR_PARTITION}"); got != want {
			t.Errorf("%s: warned %t, want %t\n%s", topic, got, want, out)
		}
	}
	f("there", false)
	f("mistyped", true)
}

// A consumer that has never found its coordinator should not keep looking when it is closed.
func TestCloseWithoutCoordinator(t *testing.T) {
	v := startTestNode(t, "offsets.topic.replication.factor=3")
	v.create("a")
	for _, protocol := range []string{"classic", "consumer"} {
		props := []Property{{"bootstrap.servers", v.addr}, {"group.id", "g"}, {"group.protocol", protocol}}
		c, err := newConsumer(t.Context(), io.Discard, props, subscription{topics: []string{"a"}})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.poll(t.Context(), 100*time.Millisecond); !errors.Is(err, errTimeout) {
			t.Errorf("%s: poll: %v", protocol, err)
		}
		c.closeWithin(time.Hour)
		if err := context.Cause(c.client.Context()); !errors.Is(err, errNoCoordinator) {
			t.Errorf("%s: the client ended with %v", protocol, err)
		}
	}
}
