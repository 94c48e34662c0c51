//go:build integration

package peer

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestClient reads a topic with an aborted transaction, an open one, and an empty partition.
func TestClient(t *testing.T) {
	c := NewCluster(t, 1, Options{Software: Highwater, Properties: []string{"transaction.state.log.num.partitions=1"}})
	c.Configure(c.Nodes[0], "log.retention.ms=1234567", "log.retention.ms=7654321")
	c.Start()
	c.Create("orders", 3, "segment.ms=98765432")
	c.Create("orders", 3)
	c.Await("configs --describe --all --topic orders", 0, " retention.ms=7654321", " segment.ms=98765432")
	c.Run("topics --create --topic orders", 1, "already exists")

	c.Produce("orders", 1, "c")
	c.Produce("orders", 0, "a", "b")
	producer := c.Client(kgo.TransactionalID("shop"), kgo.TransactionTimeout(wait.Patience), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	begin := func(partition int32, value string) {
		must.Succeed(t, producer.BeginTransaction())
		must.Succeed(t, producer.ProduceSync(c.Patient(), &kgo.Record{Topic: "orders", Partition: partition, Value: []byte(value)}).FirstErr())
	}
	begin(0, "aborted")
	must.Succeed(t, producer.EndTransaction(c.Patient(), kgo.TryAbort))
	begin(1, "open")
	c.Produce("orders", 1, "behind the open one")
	wait.Until(t, "the marker", func() bool { return slices.Equal(c.StableOffsets("orders"), []int64{4, 1, 0}) })
	if got, want := c.Values("orders"), []string{"a", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("got the values %q, want %q", got, want)
	}
}

func TestClientOptions(t *testing.T) {
	c := NewCluster(t, 1, Options{Software: Highwater, Unformatted: true})
	c.ClientOptions = []kgo.Opt{kgo.ClientID("suite"), kgo.Rack("suite")}
	client := c.Client(kgo.Rack("test"))
	if id, rack := client.OptValue(kgo.ClientID), client.OptValue(kgo.Rack); id != "suite" || rack != "test" {
		t.Errorf("got the client ID %v and the rack %v, want suite and test", id, rack)
	}
}

func TestCheck(t *testing.T) {
	f := func(passes bool, status int, texts ...string) {
		t.Helper()
		if _, err := Check(exec.Command("sh", "-c", "echo out; echo err >&2; exit 2"), status, texts...); (err == nil) != passes {
			t.Errorf("status %d and %q: got %v", status, texts, err)
		}
	}
	f(true, 2)
	f(true, 2, "out", "err")
	f(false, 0, "out")
	f(false, 2, "out", "missing")
}
