//go:build integration

package oldclients

import (
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// judge is the last release of Kafka that serves old clients.
const judge = "3.9.2"

var useKafka = flag.Bool("kafka", false, "test Kafka "+judge+" instead of Highwater")

func underTest() peer.Software {
	if *useKafka {
		return peer.Kafka
	}
	return peer.Highwater
}

// cluster has a second listener, on which the user app logs in with the password secret.
type cluster struct {
	*peer.Cluster
	logins []string // the addresses of that listener
	admin  *kadm.Client
}

func start(t *testing.T, software peer.Software, nodes int, properties ...string) *cluster {
	c := &cluster{Cluster: peer.NewCluster(t, nodes, peer.Options{
		Software: software, Version: judge,
		FormatArgs: []string{"--add-scram", "SCRAM-SHA-256=[name=app,password=secret]"},
		Properties: append(properties, "offsets.topic.num.partitions=3", "auto.create.topics.enable=false",
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN",
			"listener.name.login.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
			"listener.name.login.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app=secret;"),
	})}
	ports, err := freeport.Find(nodes)
	must.Succeed(t, err)
	for i, n := range c.Nodes {
		c.logins = append(c.logins, fmt.Sprint("127.0.0.1:", ports[i]))
		listeners := fmt.Sprintf("PLAINTEXT://%s,LOGIN://%s", n.Addr(), c.logins[i])
		c.Configure(n, "advertised.listeners="+listeners, "listeners="+listeners+",CONTROLLER://"+n.Controller())
	}
	c.Start()
	c.Settle()
	c.admin = kadm.NewClient(c.client(t))
	return c
}

func (c *cluster) client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	must.Succeed(t, err)
	t.Cleanup(client.Close)
	return client
}

// create creates a topic with a replica on each node, and waits until its leaders answer.
func (c *cluster) create(t *testing.T, topic string, partitions int32, configs map[string]*string) {
	t.Helper()
	wait.For(t, "topic "+topic, func() error {
		_, err := c.admin.CreateTopic(t.Context(), partitions, int16(len(c.Nodes)), configs, topic)
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		ends, err := c.admin.ListEndOffsets(t.Context(), topic)
		return errors.Join(err, ends.Error())
	})
}
