package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestSilentServer verifies that the admin client tries the next bootstrap server if the first one
// accepts connections but never responds.
func TestSilentServer(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: silent.Addr().String() + "," + v.Addr}, {Key: "default.api.timeout.ms", Value: "3000"}, {Key: "request.timeout.ms", Value: "3000"}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if _, err := a.ListGroups(nil, nil); err != nil {
		t.Errorf("list groups: %v", err)
	}
}

func TestProducerLogsInAgain(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	p, err := client.NewProducer(io.Discard, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}, {Key: "security.protocol", Value: "SASL_PLAINTEXT"},
		{Key: "sasl.mechanism", Value: "SCRAM-SHA-256"}, {Key: "sasl.jaas.config", Value: tooltest.PlainModule + "username=late password=p;"}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	defer p.Close(ctx)
	send := func() error {
		result := make(chan error, 1)
		p.Send(ctx, &kgo.Record{Topic: "t"}, func(_ *kgo.Record, err error) { result <- err })
		return <-result
	}
	if err := send(); !client.Denied(err) {
		t.Fatalf("before the user exists: %v", err)
	}
	v.Until("admin", admin.RunConfigs, "--alter --user late --add-config SCRAM-SHA-256=[password=p]", "Completed")
	wait.For(t, "a login", send)
	// Now the metadata is known, so no other request logs in.
	p.Hook().OnBrokerConnect(kgo.BrokerMetadata{}, 0, nil, fkerr.SaslAuthenticationFailed)
	wait.For(t, "another login", send)
}

// A consumer that has never found its coordinator should not keep looking when it is closed.
func TestCloseWithoutCoordinator(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.replication.factor=3")
	v.Create("a")
	for _, protocol := range []string{"classic", "consumer"} {
		props := []client.Property{{Key: "bootstrap.servers", Value: v.Addr}, {Key: "group.id", Value: "g"}, {Key: "group.protocol", Value: protocol}}
		c, err := client.NewConsumer(t.Context(), io.Discard, props, client.Subscription{Topics: []string{"a"}})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Poll(t.Context(), 100*time.Millisecond); !errors.Is(err, client.ErrTimeout) {
			t.Errorf("%s: poll: %v", protocol, err)
		}
		c.CloseWithin(time.Hour)
		if err := context.Cause(c.Client.Context()); !errors.Is(err, client.ErrNoCoordinator) {
			t.Errorf("%s: the client ended with %v", protocol, err)
		}
	}
}
