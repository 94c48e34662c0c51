package shareloop

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// TestQueue tests that a group can only write to topics that are meant for dead letters.
func TestQueue(t *testing.T) {
	f := func(name, prefix, accepts, want string) {
		t.Helper()
		c, err := config.NewBroker(config.NewProperties(map[string]string{
			"process.roles": "broker", "node.id": "1", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "9@127.0.0.1:9093",
			"errors.deadletterqueue.topic.name.prefix": prefix,
		}))
		if err != nil {
			t.Fatal(err)
		}
		image := clusterImage(t,
			&schema.ConfigRecord{ResourceType: int8(metadata.ResourceGroup), ResourceName: "g", Name: "errors.deadletterqueue.topic.name", Value: &name},
			&schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: name, Name: acceptsDeadLetters, Value: &accepts})
		if _, err := new(DeadLetters).queue(c, image, "g"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
	f("a", "", "true", "<nil>")
	f("a", "", "false", "does not have")
	f("a", "dlq.", "true", "must begin")
	f("b", "", "true", "does not exist")
	f(kafka.ShareGroupStateTopic, "", "true", "two underscores")
}
