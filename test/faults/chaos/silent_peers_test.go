//go:build integration

package chaos

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// With endlessRequests, only new metadata ends a node's wait for a frozen one.
var endlessRequests = []string{"request.timeout.ms=3600000", "controller.socket.timeout.ms=3600000", "socket.connection.setup.timeout.ms=3600000"}

// TestTransactionLeavesFrozenBroker freezes broker 1 just before broker 2 sends it a request, on an
// open connection or on a new one.
func TestTransactionLeavesFrozenBroker(t *testing.T) {
	t.Parallel()
	t.Run("verification", func(t *testing.T) {
		p := newTransactor(t, []int32{1, 3, 2}, []int32{2, 3, 1})
		p.write()
		p.commit()
		p.Freeze(p.Nodes[0])
		p.write()
		p.commit()
	})
	t.Run("marker", func(t *testing.T) {
		p := newTransactor(t, []int32{2, 3, 1}, []int32{1, 3, 2})
		p.write()
		p.Freeze(p.Nodes[0])
		p.commit()
		p.write() // waits for the marker
		p.commit()
	})
}

// transactor is a cluster with a transactional producer.
type transactor struct {
	*mixture
	ctx    context.Context
	client *kgo.Client
}

func newTransactor(t *testing.T, coordinators, replicas []int32) *transactor {
	t.Helper()
	l := brokersAndController()
	l.properties = slices.Concat(l.properties, endlessRequests, []string{"transaction.state.log.num.partitions=1"})
	m := l.startServing(t)
	state := peer.NewTopic("__transaction_state", -1, -1, "min.insync.replicas=2")
	state.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: coordinators}}
	a, err := call(m.Nodes[0].Addr(), peer.CreateTopics(state), 4)
	m.must(err)
	m.must(kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
	m.assign("out", 2, replicas...)

	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	t.Cleanup(cancel)
	// The producer never gives up a write, which would hide that its leader waits.
	client := m.Client(kgo.WithContext(ctx), kgo.SeedBrokers(m.Nodes[1].Addr()), kgo.TransactionalID("x"),
		kgo.TransactionTimeout(10*time.Minute), kgo.ProduceRequestTimeout(time.Hour), kgo.RetryTimeout(time.Hour),
		kgo.RequestTimeoutOverhead(2*time.Second), kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(time.Second))
	return &transactor{m, ctx, client}
}

func (p *transactor) write() {
	p.t.Helper()
	p.must(p.client.BeginTransaction())
	result := make(chan error, 1)
	p.client.Produce(p.ctx, &kgo.Record{Topic: "out"}, func(_ *kgo.Record, err error) { result <- err })
	wait.Until(p.t, "the write", func() bool { return len(result) > 0 })
	p.must(<-result)
}

func (p *transactor) commit() {
	p.t.Helper()
	p.must(p.client.EndTransaction(p.ctx, kgo.TryCommit))
}

// TestAutoCreationLeavesFrozenController names a new topic just after the active controller has
// frozen. A broker has only one request for each topic under way.
func TestAutoCreationLeavesFrozenController(t *testing.T) {
	t.Parallel()
	c := newCluster(t, endlessRequests...)
	var active peer.Node
	wait.Until(t, "an active controller", func() bool {
		active = c.activeController()
		return active != nil
	})
	survivor := c.Nodes[active.ID()%3]
	create := func(name string) {
		q := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
		wait.Until(t, "the topic "+name, func() bool {
			a, err := call(survivor.Addr(), q, 12)
			return err == nil && len(a.(*kmsg.MetadataResponse).Topics[0].Partitions) > 0
		})
	}
	create("before")
	c.Freeze(active)
	create("after")
}
