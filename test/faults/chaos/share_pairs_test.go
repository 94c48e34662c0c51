//go:build integration

package chaos

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// newQueue starts one node, whose share group workers has accepted the first record of jobs.
func newQueue(t *testing.T, configs ...string) *peer.Cluster {
	properties := slices.Concat(peer.QuickShares, []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "log.cleaner.backoff.ms=100"})
	c := peer.NewCluster(t, 1, peer.Options{Software: peer.Highwater, Properties: properties})
	c.Start()
	c.Create("jobs", 1, configs...)
	c.Produce("jobs", 0, "first")
	c.BeginShared("workers", "jobs", "first")
	return c
}

func TestShareGroupOfUndeletedTopic(t *testing.T) {
	t.Parallel()
	c := newQueue(t)
	c.Run("configs --alter --broker-defaults --add-config highwater.deleted.topics.retention.ms=86400000", 0)
	c.Produce("jobs", 0, "waiting")
	c.Run("topics --delete --topic jobs", 0)
	c.Stop(c.Nodes...)
	c.Start()
	c.Run("undelete --topic jobs --yes", 0)
	c.Produce("jobs", 0, "new")
	c.ExpectShared("workers", "jobs", "waiting", "new")
}

// The cleaner removes records that the group has yet to get.
func TestShareGroupOfCompactedTopic(t *testing.T) {
	t.Parallel()
	c := newQueue(t, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "internal.segment.bytes=100")
	producer := c.Client(kgo.DefaultProduceTopic("jobs"))
	for _, job := range []string{"a1", "b1", "a2", "a3", "last"} {
		must.Succeed(t, producer.ProduceSync(c.Patient(), kgo.KeyStringRecord(job[:1], job)).FirstErr())
	}
	wait.Equal(t, "first b1 a3 last", func() string { return strings.Join(c.Values("jobs"), " ") })
	c.ExpectShared("workers", "jobs", "b1", "a3", "last")
	if out := c.Run("share-groups --describe --group workers", 0); !strings.HasSuffix(strings.TrimSpace(out), " 0") {
		t.Errorf("the gaps count as lag:\n%s", out)
	}
}

func TestShareGroupReadsCommitted(t *testing.T) {
	t.Parallel()
	c := newQueue(t)
	c.Run("configs --alter --group workers --add-config share.isolation.level=read_committed", 0)
	c.Settle()
	producer := c.Client(kgo.DefaultProduceTopic("jobs"), kgo.TransactionalID("shop"), kgo.TransactionTimeout(wait.Patience))
	write := func(job string) {
		must.Succeed(t, producer.BeginTransaction())
		must.Succeed(t, producer.ProduceSync(c.Patient(), kgo.StringRecord(job)).FirstErr())
	}
	write("aborted")
	must.Succeed(t, producer.EndTransaction(c.Patient(), kgo.TryAbort))
	write("committed")
	must.Succeed(t, producer.EndTransaction(c.Patient(), kgo.TryCommit))
	write("open")
	c.ExpectShared("workers", "jobs", "committed")
	must.Succeed(t, producer.EndTransaction(c.Patient(), kgo.TryCommit))
	c.ExpectShared("workers", "jobs", "open")
}
