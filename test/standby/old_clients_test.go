//go:build integration

package standby

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// noConversion is a topic config of Kafka 3.9 that Kafka 4 has removed.
const noConversion = "message.downconversion.enable=false"

// awaitOldFetch waits until Fetch 3 gets an error, or records if that is nil.
func (s *site) awaitOldFetch(topic string, want error) {
	s.t.Helper()
	req := &kmsg.FetchRequest{Version: 3, ReplicaID: -1, MaxBytes: 1000, Topics: []kmsg.FetchRequestTopic{
		{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1000}}},
	}}
	wait.For(s.t, fmt.Sprint("an old fetch of ", topic, " to get ", want), func() error {
		resp := &kmsg.FetchResponse{Version: 3}
		if err := probe.Call(s.Addrs()[0], req, resp); err != nil {
			return err
		}
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.Code(want) || (len(p.RecordBatches) > 0) != (want == nil) {
			return fmt.Errorf("error %d, and %d bytes", p.ErrorCode, len(p.RecordBatches))
		}
		return nil
	})
}

func TestOldClientsOfCopies(t *testing.T) {
	t.Parallel()
	east, west, restored := newSite(t, 0, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{}), newSite(t, 1, 1, peer.Options{})
	start(east, west, restored)
	east.Create("open", 1)
	east.Await("topics --create --if-not-exists --topic closed --config "+noConversion, 0)
	east.Produce("open", 0, "x")
	east.Produce("closed", 0, "x")

	store := " --store file://" + t.TempDir()
	east.Run("backup run --once"+store, 0)
	restored.Run("backup restore --yes"+store, 0)
	restored.Run("backup restore --yes --topic closed --as copy"+store, 0)
	restored.awaitOldFetch("open", nil)
	restored.awaitOldFetch("closed", kerr.UnsupportedVersion)
	restored.awaitOldFetch("copy", kerr.UnsupportedVersion)

	west.Await("standby follow --yes --source "+east.Servers(), 0)
	west.catchUp()
	west.awaitOldFetch("open", kerr.NotLeaderOrFollower)
	west.Run("standby switch --yes", 0)
	west.awaitOldFetch("open", nil)
	west.awaitOldFetch("closed", kerr.UnsupportedVersion)
	east.awaitOldFetch("open", kerr.NotLeaderOrFollower)
}

// Node 1 is the only controller, and runs one program after the other. Broker 2 has the topic.
func TestOldClientsWithOtherControllers(t *testing.T) {
	onlyInCampaign(t)
	installed := peer.InstallLastRelease(t)
	first := newSite(t, 0, 1, peer.Options{Software: peer.Kafka, Version: "3.9.2"})
	start(first)
	broker := first.addBroker(2)
	broker.Await("topics --create --if-not-exists --topic closed --replica-assignment 2 --config "+noConversion, 0)
	broker.Produce("closed", 0, "x")

	port := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	n := first.Nodes[0]
	for i, e := range []peer.Existing{
		{Software: peer.Highwater},
		{Software: peer.Highwater, Command: []string{installed.Older, "server-start", n.Config()}},
		{Software: peer.Kafka},
	} {
		first.Stop()
		e.ID, e.Home, e.Broker, e.Controller = n.ID(), n.Home(), port(n.Addr()), port(n.Controller())
		first.Start(first.Open(e))
		change := fmt.Sprint("retention.ms=12345678", i)
		broker.Await("configs --alter --topic closed --add-config "+change, 0)
		broker.Await("configs --describe --topic closed", 0, change, noConversion)
		broker.awaitOldFetch("closed", kerr.UnsupportedVersion)

		create, created := peer.CreateTopics(peer.NewTopic(fmt.Sprint("new", i), 1, 1)), new(kmsg.CreateTopicsResponse) // version 0
		must.Succeed(t, probe.Call(broker.Addrs()[0], create, created))
		must.Succeed(t, kerr.ForCode(created.Topics[0].ErrorCode))
	}
	broker.Run("configs --alter --topic closed --add-config message.downconversion.enable=true", 1, "Unknown topic config")
	// Kafka 4 has dropped the key from its view, so it finds nothing to delete.
	broker.Run("configs --alter --topic closed --delete-config message.downconversion.enable", 0)
	broker.Run("configs --alter --entity-type brokers --entity-default --add-config log."+noConversion, 0)
	broker.Await("configs --describe --topic closed", 0, "DYNAMIC_TOPIC_CONFIG:"+noConversion, "DYNAMIC_DEFAULT_BROKER_CONFIG:log."+noConversion)
	// MirrorMaker creates topics with the configs of their source.
	broker.Run("topics --create --topic mirrored --config "+noConversion, 1, "Unknown topic config")

	first.Stop()
	first.Configure(n, "metadata.log.max.snapshot.interval.ms=100")
	first.Start()
	broker.Await("configs --alter --topic closed --add-config retention.ms=987654321", 0)
	wait.Until(t, "Kafka has written a snapshot with the topic's configs", func() bool {
		names, err := filepath.Glob(filepath.Join(n.Data(), "__cluster_metadata-0", "*.checkpoint"))
		must.Succeed(t, err)
		if len(names) == 0 {
			return false
		}
		snapshot, err := os.ReadFile(names[len(names)-1])
		if err != nil || !bytes.Contains(snapshot, []byte("987654321")) {
			return false
		}
		const key = "message.downconversion.enable"
		if bytes.Count(snapshot, []byte(key)) > bytes.Count(snapshot, []byte("log."+key)) {
			t.Error("the snapshot has the topic's key")
		}
		return true
	})
}

// addBroker starts a broker of Highwater for a cluster of one node. It returns that broker alone.
func (s *site) addBroker(id int) *site {
	ports, err := freeport.Find(1)
	must.Succeed(s.t, err)
	n := peer.Open(s.t, peer.Existing{Software: peer.Highwater, ID: id, Home: s.t.TempDir(), Broker: ports[0]})
	must.Succeed(s.t, os.WriteFile(n.Config(), fmt.Appendf(s.files("../server.properties"),
		"process.roles=broker\nnode.id=%d\nlog.dirs=%s\nlisteners=PLAINTEXT://%s\nadvertised.listeners=PLAINTEXT://%[3]s\n", id, n.Data(), n.Addr()), 0o600))
	if out, err := peer.Tool(peer.Highwater, "storage", "format", "-t", "eastAAAAAAAAAAAAAAAAAA", "-c", n.Config()).CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	broker := siteOf(s.t, peer.Adopt(s.t, n))
	start(broker)
	return broker
}
