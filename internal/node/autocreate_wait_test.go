package node

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

func TestWaitsForNewTopics(t *testing.T) {
	n := &Node{shared: &shared{log: slog.New(slog.DiscardHandler)}, broker: new(brokerSide)}
	n.image.Store(metadata.Empty())
	delta := metadatatest.NewDelta(t)
	create := func(number int, name string) {
		metadatatest.Replay(t, delta, metadatatest.Topic(number, name), metadatatest.Partition(number, 0, 1))
		image, _ := delta.Apply()
		n.image.Store(image)
		n.broker.creation.arrived(&update{image: image})
	}
	var ended []string
	await := func(names string) func() {
		return n.awaitTopics(strings.Fields(names), func() { ended = append(ended, names) })
	}
	f := func(want ...string) {
		t.Helper()
		if !slices.Equal(ended, want) {
			t.Errorf("the waits for %q have ended, want %q", ended, want)
		}
		ended = nil
	}
	await("a b")
	await("a")
	await("a c")()
	n.autoCreated("a", nil) // the image may be later than the controller's response
	f()
	create(1, "a")
	f("a")
	n.autoCreated("b", errors.New("too few brokers"))
	f("a b")
	await("a")
	f("a")
	if left := n.broker.creation.waits; len(left) > 0 {
		t.Errorf("waits are left: %v", left)
	}
}
