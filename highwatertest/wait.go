package highwatertest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/transport/peer"
)

// serving returns the nodes that have started, by id.
func (c *Cluster) serving() (map[kafka.BrokerID]*node.Node, error) {
	nodes := map[kafka.BrokerID]*node.Node{}
	for _, m := range c.members {
		if n, err := m.serving(); err != nil {
			return nil, err
		} else if n != nil {
			nodes[kafka.BrokerID(m.id)] = n
		}
	}
	return nodes, nil
}

// await calls missing under the lock until it names nothing that is missing.
func (c *Cluster) await(missing func(nodes map[kafka.BrokerID]*node.Node) string) error {
	for begin := time.Now(); ; {
		var what string
		err := c.change(func() error {
			nodes, err := c.serving()
			if err == nil {
				what = missing(nodes)
			}
			return err
		})
		if what == "" {
			return err
		}
		waited := time.Since(begin)
		if waited > patience {
			return fmt.Errorf("waited %v for %s; the option Log shows the nodes' logs", patience, what)
		}
		time.Sleep(min(time.Millisecond+waited/20, 20*time.Millisecond))
	}
}

// newest returns the metadata of the node that knows the most.
func newest(nodes map[kafka.BrokerID]*node.Node) *metadata.Image {
	image := metadata.Empty()
	for _, n := range nodes {
		if its := n.Image(); its.Provenance().Offset > image.Provenance().Offset {
			image = its
		}
	}
	return image
}

// settle waits until all nodes that are not down serve, are in sync, and know that of each other.
// It doesn't wait if they can't get there.
func (c *Cluster) settle() error {
	return c.await(func(nodes map[kafka.BrokerID]*node.Node) string {
		up := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.run == nil })
		if 2*len(up) <= len(c.members) || !c.network.Healed() {
			return ""
		}
		for _, m := range up {
			if nodes[kafka.BrokerID(m.id)] == nil {
				return fmt.Sprintf("node %d to start", m.id)
			}
		}
		image := newest(nodes)
		for id, n := range nodes {
			if n.Image().Provenance().Offset < image.Provenance().Offset {
				return fmt.Sprintf("node %d to have the newest metadata", id)
			}
		}
		return unsettled(image, nodes)
	})
}

func unsettled(image *metadata.Image, nodes map[kafka.BrokerID]*node.Node) string {
	for id := range nodes {
		if b := image.Broker(id); b == nil || !b.Active() {
			return fmt.Sprintf("node %d to be unfenced", id)
		}
	}
	for t := range image.Topics() {
		for n, p := range t.Partitions() {
			behind := func(id kafka.BrokerID) bool { return nodes[id] != nil && !slices.Contains(p.ISR, id) }
			if i := slices.IndexFunc(p.Replicas, behind); i >= 0 && p.Leader != kafka.NoBroker {
				return fmt.Sprintf("node %d to be in sync for %s-%d", p.Replicas[i], t.Name, n)
			}
		}
	}
	return ""
}

func (c *Cluster) leader(topic string, partition int32) (leader int, err error) {
	// A topic that a client has just created may take a moment to reach the nodes.
	const arrival = 2 * time.Second
	begin, unknown := time.Now(), false
	leaderIn := func(image *metadata.Image) (kafka.BrokerID, bool) {
		if t := image.Topic(topic); t != nil {
			p, exists := t.Partition(partition)
			return p.Leader, exists
		}
		return kafka.NoBroker, false
	}
	err = c.await(func(nodes map[kafka.BrokerID]*node.Node) string {
		maps.DeleteFunc(nodes, func(id kafka.BrokerID, _ *node.Node) bool {
			return 2*c.network.Reaches(int(id), len(c.members)) <= len(c.members)
		})
		id, exists := leaderIn(newest(nodes))
		agreed := exists && nodes[id] != nil
		for _, n := range nodes {
			its, _ := leaderIn(n.Image())
			agreed = agreed && its == id
		}
		leader, unknown = int(id), !exists && len(nodes) > 0 && time.Since(begin) > arrival
		if agreed || unknown {
			return ""
		}
		return fmt.Sprintf("a leader of %s-%d, with %d of %d nodes in service", topic, partition, len(nodes), len(c.members))
	})
	if unknown {
		return 0, fmt.Errorf("there is no partition %d of the topic %q", partition, topic)
	}
	return leader, err
}

// createTopics asks node 1 on the brokers' own listener, so that the clients' one may need a login.
func (c *Cluster) createTopics(topics []kmsg.CreateTopicsRequestTopic) error {
	if len(topics) == 0 {
		return nil
	}
	conf := c.members[0].options.Config
	if conf.InterBrokerProtocol != "PLAINTEXT" {
		return fmt.Errorf("the option Topic needs PLAINTEXT on the listener %s; create the topics with a client instead", conf.InterBrokerListener)
	}
	to := conf.AdvertisedBroker[slices.IndexFunc(conf.AdvertisedBroker, func(e config.Endpoint) bool { return e.Listener == conf.InterBrokerListener })]
	client := peer.New(peer.Config{ClientID: "highwatertest", Timeout: patience}, slog.New(slog.DiscardHandler))
	defer client.Close()
	req := &kmsg.CreateTopicsRequest{Topics: topics, TimeoutMillis: int32(patience.Milliseconds())}
	resp, err := client.Request(context.Background(), peer.Endpoint{Host: to.Host, Port: uint16(to.Port)}, req)
	if err != nil {
		return fmt.Errorf("create the topics: %w", err)
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && t.ErrorMessage != nil {
			return fmt.Errorf("create the topic %q: %s", t.Topic, *t.ErrorMessage)
		} else if err != nil {
			return fmt.Errorf("create the topic %q: %w", t.Topic, err)
		}
	}
	return c.await(func(nodes map[kafka.BrokerID]*node.Node) string {
		for id, n := range nodes {
			for _, t := range topics {
				if n.Image().Topic(t.Topic) == nil {
					return fmt.Sprintf("node %d to know the topic %s", id, t.Topic)
				}
			}
		}
		return ""
	})
}
