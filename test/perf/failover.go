package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// The failover rows measure these times after the kill.
const (
	killed       = "leader: next write"
	killedActive = "leader and controller: write"
	killedTopics = "controller: next topic"
)

func failRow(what, figure string) string { return "kill -9 " + what + ", " + figure }

// failover measures how long a partition rejects writes after a kill -9 of its leader. In every
// second round, the victim is also the active controller, and failover also measures how long it
// takes until a topic can be created.
func failover(r *rival, o *options, put func(string, float64)) error {
	rounds := 50
	if o.short {
		rounds = 4
	} else if r.name == string(peer.Kafka) {
		rounds = 6 // each takes as long as a broker session timeout
	}
	var leader, controller, topics []time.Duration
	for i := range rounds {
		active, err := activeController(r.nodes)
		if err != nil {
			return err
		}
		victim := active
		if i%2 == 0 {
			victim = r.nodes[active.ID()%3] // the node after the active controller
		}
		write, create, err := killLeader(r.nodes, victim, fmt.Sprintf("failover-%d", i), victim == active)
		if err != nil {
			return fmt.Errorf("round %d, node %d: %w", i+1, victim.ID(), err)
		}
		if victim == active {
			controller, topics = append(controller, write), append(topics, create)
		} else {
			leader = append(leader, write)
		}
	}
	for _, row := range []struct {
		name string
		took []time.Duration
	}{
		{killed, leader},
		{killedActive, controller},
		{killedTopics, topics},
	} {
		slices.Sort(row.took)
		put(failRow(row.name, "median"), row.took[len(row.took)/2].Seconds()*1000)
		put(failRow(row.name, "worst"), row.took[len(row.took)-1].Seconds()*1000)
	}
	return nil
}

// killLeader creates a topic with victim as its leader, writes to it, kills victim, and restarts
// it.
func killLeader(nodes []peer.Node, victim peer.Node, topic string, alsoTopic bool) (write, create time.Duration, err error) {
	others := slices.DeleteFunc(slices.Clone(nodes), func(n peer.Node) bool { return n == victim })
	if err := createOn(victim.Addr(), topic, victim, others[0], others[1]); err != nil {
		return 0, 0, err
	}
	batch, err := recordBatch(200, 100, "")
	if err != nil {
		return 0, 0, err
	}
	frame := produceFrame(topic, -1, batch)
	if err := poll("a first write", func() (bool, error) { return writeOnce(nodes, topic, frame) == nil, nil }); err != nil {
		return 0, 0, err
	}
	if err := poll("three replicas in sync", func() (bool, error) { return inSync(others[0], topic) == 3, nil }); err != nil {
		return 0, 0, err
	}
	if err := victim.Kill(); err != nil {
		return 0, 0, err
	}
	begin := time.Now()
	created := make(chan error, 1)
	if alsoTopic {
		go func() {
			err := poll("a new topic", func() (bool, error) {
				return createOn(others[0].Addr(), topic+"-new", others...) == nil || createOn(others[1].Addr(), topic+"-new", others...) == nil, nil
			})
			create = time.Since(begin)
			created <- err
		}()
	} else {
		created <- nil
	}
	err = poll("a write after the kill", func() (bool, error) { return writeOnce(others, topic, frame) == nil, nil })
	write = time.Since(begin)
	if err := errors.Join(err, <-created); err != nil {
		return 0, 0, err
	}
	if _, err := victim.Start(); err != nil {
		return 0, 0, err
	}
	return write, create, poll("three replicas in sync again", func() (bool, error) { return inSync(others[0], topic) == 3, nil })
}

// within connects to a node and calls ask, with a deadline for both.
func within(n string, ask func(c *conn) error) error {
	c, err := dial(n)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return err
	}
	return ask(c)
}

func createOn(addr, topic string, replicas ...peer.Node) error {
	return within(addr, func(c *conn) error {
		t := peer.NewTopic(topic, -1, -1, "min.insync.replicas=2")
		t.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: nodeIDs(replicas)}}
		q := peer.CreateTopics(t)
		q.Version = 4
		a, err := c.call(q)
		if err != nil {
			return err
		}
		// exists is TOPIC_ALREADY_EXISTS, which means that an earlier request succeeded, but its
		// response was lost.
		const exists = 36
		if code := a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != 0 && code != exists {
			return fmt.Errorf("create %s: error code %d", topic, code)
		}
		return nil
	})
}

func describe(n peer.Node, topic string) (m *kmsg.MetadataResponse, err error) {
	err = within(n.Addr(), func(c *conn) error {
		q := kmsg.NewPtrMetadataRequest()
		q.Version = 4
		q.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		a, err := c.call(q)
		if err != nil {
			return err
		}
		m = a.(*kmsg.MetadataResponse)
		if len(m.Topics) != 1 || len(m.Topics[0].Partitions) != 1 {
			return fmt.Errorf("no %s yet", topic)
		}
		return nil
	})
	return m, err
}

func inSync(n peer.Node, topic string) int {
	m, err := describe(n, topic)
	if err != nil {
		return 0
	}
	return len(m.Topics[0].Partitions[0].ISR)
}

// writeOnce sends a batch to the leader, after looking it up on any of the nodes.
func writeOnce(nodes []peer.Node, topic string, frame []byte) (err error) {
	for _, n := range nodes {
		m, failed := describe(n, topic)
		if failed != nil {
			err = failed
			continue
		}
		for _, b := range m.Brokers {
			if b.NodeID != m.Topics[0].Partitions[0].Leader {
				continue
			}
			return within(fmt.Sprintf("%s:%d", b.Host, b.Port), func(c *conn) error {
				if _, err := c.Write(frame); err != nil {
					return err
				}
				answer, err := c.frame(nil)
				if err != nil {
					return err
				}
				return taken(answer, topic)
			})
		}
		err = fmt.Errorf("%s has no leader", topic)
	}
	return err
}

// activeController returns the leader of the metadata quorum.
func activeController(nodes []peer.Node) (active peer.Node, err error) {
	return active, poll("an active controller", func() (bool, error) {
		for _, n := range nodes {
			within(n.Controller(), func(c *conn) error { // an inactive controller returns an error
				q := kmsg.NewPtrDescribeQuorumRequest()
				q.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
				a, err := c.call(q)
				if err != nil {
					return err
				}
				if d := a.(*kmsg.DescribeQuorumResponse); d.ErrorCode == 0 && d.Topics[0].Partitions[0].ErrorCode == 0 {
					for _, n := range nodes {
						if n.ID() == int(d.Topics[0].Partitions[0].LeaderID) {
							active = n
						}
					}
				}
				return nil
			})
		}
		return active != nil, nil
	})
}
