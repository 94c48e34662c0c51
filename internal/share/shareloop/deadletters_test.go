package shareloop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// The log must say which rule has refused the queue.
func TestRefusedQueueKeepsTheCause(t *testing.T) {
	d := &DeadLetters{life: t.Context()}
	d.opts.Ask = func(_ kmsg.Request, _ time.Time, done func(kmsg.Response, error)) {
		done(&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{ErrorCode: kerr.PolicyViolation.Code, ErrorMessage: new("against the rule")}}}, nil)
	}
	if err := d.create("dlq.a"); kerr.Code(err) != kerr.PolicyViolation.Code || !strings.Contains(err.Error(), "against the rule") {
		t.Error(err)
	}
}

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
