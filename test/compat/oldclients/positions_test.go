//go:build integration

package oldclients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// reader is the only member of a group, with auto.offset.reset=latest.
type reader interface {
	Values() []string
	Leave()
	// without calls do while the member can't learn of new partitions.
	without(do func())
}

// TestNoRecordIsSkipped adds a partition while consumers run, and starts them again after an
// unclean election. Each library has a topic and a group of its name.
func TestNoRecordIsSkipped(t *testing.T) {
	if *useKafka {
		t.Skip("Kafka skips these records")
	}
	t.Parallel()
	c := start(t, peer.Highwater, 3, append(slices.Clone(peer.QuickShares), "share.coordinator.state.topic.num.partitions=1", "share.coordinator.state.topic.min.isr=1")...)
	libraries, readers := []string{"java", "kcat", "franz-go", "sarama"}, map[string]reader{}
	const jobs = "jobs"
	topics := append(slices.Clone(libraries), jobs)
	for _, topic := range topics {
		must.Succeed(t, peer.EnsureTopics(t.Context(), c.client(t), peer.NewTopicOn(topic, []int32{2, 3})))
		c.Produce(topic, 0, "kept")
	}
	for _, library := range libraries {
		var start kadm.Offsets
		start.AddOffset(library, 0, 0, -1)
		wait.For(t, "the first commit", func() error { return c.admin.CommitAllOffsets(t.Context(), library, start) })
		readers[library] = c.startReader(t, library)
	}
	c.BeginShared(jobs, jobs, "kept")

	for _, library := range libraries {
		awaitValues(t, library, readers[library], "kept")
		readers[library].without(func() {
			c.Run("topics --alter --partitions 2 --replica-assignment 2:3,1:3 --topic "+library, 0)
			c.Settle()
			c.Produce(library, 1, "first of the added partition")
		})
		awaitValues(t, library, readers[library], "first of the added partition")
	}

	c.Stop(c.Node(3))
	lost, written := []string{"lost 1", "lost 2"}, []string{"new 1", "new 2", "new 3"}
	for _, topic := range topics {
		c.Produce(topic, 0, lost...)
	}
	c.ExpectShared(jobs, jobs, lost...)
	for _, library := range libraries {
		awaitValues(t, library, readers[library], lost...)
		c.awaitCommit(t, library, 3)
		readers[library].Leave()
	}
	c.Stop(c.Node(2))
	c.Start(c.Node(3))
	for _, topic := range topics {
		c.Await("leader-election --election-type unclean --partition 0 --topic "+topic, 0)
		c.Produce(topic, 0, written...)
	}
	for _, library := range libraries {
		c.Await("lag --group "+library, 0, fmt.Sprintf("moved back from offset 3 to 1 of %s-0", library))
		readers[library] = c.startReader(t, library)
	}
	c.Await("lag --group "+jobs, 0, "moved back from offset 3 to 1 of jobs-0")
	c.ExpectShared(jobs, jobs, written...)
	for _, library := range libraries {
		awaitValues(t, library, readers[library], written...)
	}
}

func awaitValues(t *testing.T, library string, r reader, want ...string) {
	t.Helper()
	wait.For(t, "the values of "+library, func() error {
		if read := r.Values(); slices.ContainsFunc(want, func(v string) bool { return !slices.Contains(read, v) }) {
			return fmt.Errorf("it has read %q, and not all of %q", read, want)
		}
		return nil
	})
}

func (c *cluster) awaitCommit(t *testing.T, group string, want int64) {
	t.Helper()
	wait.For(t, "the commit of "+group, func() error {
		offsets, err := c.admin.FetchOffsets(t.Context(), group)
		if o, _ := offsets.Lookup(group, 0); err == nil && o.At != want {
			return fmt.Errorf("it is at %d, not %d", o.At, want)
		}
		return err
	})
}

func (c *cluster) startReader(t *testing.T, library string) reader {
	if library == "franz-go" {
		return c.startFranz(t)
	}
	brokers := c.Servers()
	if library == "kcat" {
		brokers = strings.Join(c.logins, ",")
	}
	cmd, err := peer.MemberCommand(library, brokers)
	must.Succeed(t, err)
	cmd.Env = append(cmd.Environ(), "MEMBER_RESET=latest")
	return program{peer.StartMember(t, cmd)}
}

type program struct{ *peer.Member }

func (p program) without(do func()) {
	p.Signal(syscall.SIGSTOP)
	defer p.Signal(syscall.SIGCONT)
	do()
}

// franz is a member in this process. It only polls in Values.
type franz struct {
	client *kgo.Client
	values []string
}

func (c *cluster) startFranz(t *testing.T) *franz {
	return &franz{client: c.client(t, kgo.ConsumerGroup("franz-go"), kgo.ConsumeTopics("franz-go"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.GreedyAutoCommit(), kgo.AutoCommitInterval(200*time.Millisecond), kgo.HeartbeatInterval(200*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))}
}

func (f *franz) Values() []string {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	f.client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { f.values = append(f.values, string(r.Value)) })
	return f.values
}

func (f *franz) Leave() { f.client.Close() }

// without relies on the client's five minutes between two requests for metadata.
func (f *franz) without(do func()) {
	do()
	f.client.ForceMetadataRefresh()
}
