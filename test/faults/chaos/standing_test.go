//go:build integration || system

package chaos

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// silence is the default of highwater.failure.detection.silence.ms.
const silence = 1250 * time.Millisecond

// endlessSessions takes Kafka's timeouts out of a test. Whatever still moves was moved by
// Highwater's own detection, so the test needs no stopwatch.
var endlessSessions = []string{"broker.session.timeout.ms=600000", "replica.lag.time.max.ms=600000"}

// ourMembers returns n members of Highwater with the same roles.
func ourMembers(n int, roles string) []member {
	return slices.Repeat([]member{{software: peer.Highwater, roles: roles}}, n)
}

// brokersAndController has the brokers 1 to 3, the controller 4, and endless sessions.
func brokersAndController() layout {
	return layout{members: append(ourMembers(3, broker), ourMembers(1, controller)...), properties: endlessSessions}
}

// startServing starts a layout, and waits until every broker knows all the others.
func (l layout) startServing(t *testing.T) *mixture {
	t.Helper()
	m := l.start(t)
	wait.Until(m.t, "all brokers", func() bool {
		return !slices.ContainsFunc(m.Nodes, func(n peer.Node) bool {
			v, err := m.view(n)
			return err != nil || len(v.Brokers) != len(m.Nodes)
		})
	})
	return m
}

// standing is the leader and the ISR of a topic with one partition.
type standing struct {
	leader, epoch int32
	isr           []int32 // sorted
}

// assign creates a topic with one partition, and waits until its leader has acknowledged a write.
func (c *cluster) assign(name string, minISR int, replicas ...int32) {
	c.t.Helper()
	x := peer.NewTopic(name, -1, -1, fmt.Sprint("min.insync.replicas=", minISR))
	x.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	a, err := call(c.Nodes[0].Addr(), peer.CreateTopics(x), 4)
	c.must(err)
	c.must(kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
	c.topics = append(c.topics, name)
	c.awaitISR(name, replicas...)
	c.awaitWrite(name)
}

// standing returns what the serving brokers say about a topic, and whether they agree.
func (c *cluster) standing(name string) (s standing, agreed bool) {
	for i, n := range c.Live() {
		v, err := c.view(n)
		if err != nil {
			return s, false
		}
		at := slices.IndexFunc(v.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == name && len(t.Partitions) > 0 })
		if at < 0 {
			return s, false
		}
		p := v.Topics[at].Partitions[0]
		slices.Sort(p.ISR)
		if i > 0 && (p.LeaderEpoch != s.epoch || !slices.Equal(p.ISR, s.isr)) {
			return s, false
		}
		s = standing{p.Leader, p.LeaderEpoch, p.ISR}
	}
	return s, true
}

// awaitISR waits until the serving brokers agree that a topic has this ISR, and a leader in it.
func (c *cluster) awaitISR(name string, isr ...int32) (s standing) {
	c.t.Helper()
	isr = slices.Sorted(slices.Values(isr))
	wait.For(c.t, fmt.Sprintf("the ISR %v of %s", isr, name), func() error {
		var agreed bool
		if s, agreed = c.standing(name); !agreed || !slices.Equal(s.isr, isr) || !slices.Contains(isr, s.leader) {
			return fmt.Errorf("it has leader %d and ISR %v", s.leader, s.isr)
		}
		return nil
	})
	return s
}

// expectFirstLeader checks that the topics never had another leader, and have this ISR.
func (c *cluster) expectFirstLeader(isr []int32, names ...string) {
	c.t.Helper()
	for _, name := range names {
		if s := c.awaitISR(name, isr...); s.epoch != 0 {
			c.t.Errorf("%s has leader %d in epoch %d, want the first leader", name, s.leader, s.epoch)
		}
	}
}

// expectNoFencing checks that no broker was ever fenced.
func (m *mixture) expectNoFencing() {
	m.t.Helper()
	if n := fencings(m.t, m.active()); n > 0 {
		m.t.Errorf("brokers were fenced %d times", n)
	}
}

// active waits for an active controller, and returns it.
func (m *mixture) active() peer.Node {
	m.t.Helper()
	return m.members[m.state().LeaderID-1]
}

// awaitWrite waits until a topic's leader acknowledges a write with acks=all, and returns its
// offset.
func (c *cluster) awaitWrite(name string) (offset int64) {
	c.t.Helper()
	wait.Until(c.t, "a write to "+name, func() bool {
		s, agreed := c.standing(name)
		if !agreed || s.leader < 0 {
			return false
		}
		var err error
		offset, err = produce(c.Nodes[s.leader-1].Addr(), name, 0, acksAll)
		return err == nil
	})
	return offset
}

// expectWrites writes to a topic for a while, and expects the node to acknowledge every record.
func (c *cluster) expectWrites(d time.Duration, n peer.Node, name string, acks ...int16) {
	c.t.Helper()
	for begin := time.Now(); time.Since(begin) < d; pause(20 * time.Millisecond) {
		for _, a := range acks {
			if _, err := produce(n.Addr(), name, 0, a); err != nil {
				c.t.Fatalf("a write to %s with acks=%d, after %v: %v", name, a, time.Since(begin), err)
			}
		}
	}
}

// Values of a Produce request's acks.
const acksAll, acksOne int16 = -1, 1

// produce sends one record to a node, without retries, and returns its offset.
func produce(addr, name string, partition int32, acks int16) (int64, error) {
	return produced(call(addr, probeRequest(name, partition, acks, 5*time.Second), produceVersion))
}

const produceVersion = 7

func probeRequest(name string, partition int32, acks int16, timeout time.Duration) *kmsg.ProduceRequest {
	q := kmsg.NewPtrProduceRequest()
	q.Acks, q.TimeoutMillis = acks, int32(timeout.Milliseconds())
	q.Topics = []kmsg.ProduceRequestTopic{{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: probe}}}}
	return q
}

// produced returns the offset or the error in the response to a probeRequest.
func produced(a kmsg.Response, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	p := a.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return p.BaseOffset, kerr.ErrorForCode(p.ErrorCode)
}
