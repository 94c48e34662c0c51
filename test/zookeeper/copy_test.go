//go:build integration

package zookeeper

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/test/peer"
)

var topicCount = flag.Int("topics", 500, "the size of TestCopyTime's tree; it has 10 partitions and 0.4 ACLs for each topic")

// TestCopyTime lets one controller of each kind copy the same large tree, and reports the times.
// The goal is half of Kafka's time. Real brokers with so many partitions need a large machine, so
// the test writes the tree itself and has fake brokers.
//
// Highwater reads the tree once before it claims ZooKeeper. So the test also reports the time since
// the last broker's registration. That one includes the pauses between Kafka's checks.
func TestCopyTime(t *testing.T) {
	b := newBed(t, layout{brokerCount: 3, session: 30 * time.Second, production: true})
	b.controllers = b.controllers[:1]
	n := b.controllers[0]
	b.plant(*topicCount)
	var sinceClaim, sinceBrokers []time.Duration
	// Kafka comes second, and gets the warmer ZooKeeper.
	for _, software := range []peer.Software{peer.Highwater, peer.Kafka} {
		b.step(string(software), func() {
			b.must(os.RemoveAll(n.data()))
			b.configureController(n, migrating)
			format := peer.Tool(software, "storage", "format", "-t", peer.DefaultClusterID, "-c", n.file())
			format.Env = append(os.Environ(), "KAFKA_VERSION="+lastWithZooKeeper)
			if out, err := format.CombinedOutput(); err != nil {
				b.t.Fatalf("format: %v\n%s", err, out)
			}
			b.launch(n, peer.Existing{Software: software, Version: lastWithZooKeeper})
			b.serving(n)
			for _, broker := range b.brokers {
				b.fake(broker, n)
			}
			registered := time.Now()
			b.zk.awaitClaim()
			claimed := time.Now()
			b.zk.watch("/migration", b.zk.copied)
			sinceClaim, sinceBrokers = append(sinceClaim, time.Since(claimed)), append(sinceBrokers, time.Since(registered))
			if software == peer.Highwater {
				b.awaitMetric(n, 10**topicCount, "globalpartitioncount")
				b.verify()
			}
			b.kill(n)
			b.zk.remove("/controller")
			b.zk.remove("/migration")
		})
	}
	report := func(since string, d []time.Duration) {
		if len(d) == 2 { // -run may select one kind
			t.Logf("%d topics, since %s: Highwater %v, Kafka %v, ratio %.2f", *topicCount, since,
				d[0].Round(time.Millisecond), d[1].Round(time.Millisecond), float64(d[0])/float64(d[1]))
		}
	}
	report("the claim", sinceClaim)
	report("the last registration", sinceBrokers)
}

// plant writes the tree of a cluster with three brokers.
func (b *bed) plant(topics int) {
	b.t.Helper()
	var ops []any
	flush := func() {
		_, err := b.zk.conn.Multi(ops...)
		b.must(err)
		ops = nil
	}
	create := func(path, data string) {
		ops = append(ops, &zk.CreateRequest{Path: path, Data: []byte(data), Acl: zk.WorldACL(zk.PermAll)})
		if len(ops) == 1000 {
			flush()
		}
	}
	for _, path := range strings.Fields(`/cluster /brokers /brokers/ids /brokers/topics /admin /admin/delete_topics
		/config /config/changes /config/topics /config/brokers /config/users /config/clients /config/ips
		/kafka-acl /kafka-acl-changes /kafka-acl-extended /kafka-acl-extended/prefixed /kafka-acl-extended-changes`) {
		create(path, "")
	}
	for _, kind := range strings.Fields("Topic Group Cluster TransactionalId DelegationToken User") {
		create("/kafka-acl/"+kind, "")
		create("/kafka-acl-extended/prefixed/"+kind, "")
	}
	create("/cluster/id", fmt.Sprintf(`{"version":"1","id":%q}`, peer.DefaultClusterID))
	create("/controller_epoch", "1")
	create("/latest_producer_id_block", `{"version":1,"broker":1,"block_start":"0","block_end":"999"}`)
	for _, n := range b.brokers {
		create(fmt.Sprint("/brokers/ids/", n.id), fmt.Sprintf(`{"version":5,"listener_security_protocol_map":{"INTERNAL":"PLAINTEXT"},`+
			`"endpoints":["INTERNAL://%s"],"jmx_port":-1,"host":null,"port":-1,"timestamp":"1","features":{}}`, n.internal))
	}
	for i := range topics {
		name := fmt.Sprint("topic-", i)
		path := "/brokers/topics/" + name
		replicas := func(p int) string { return fmt.Sprintf("[%d,%d,%d]", 1+p%3, 1+(p+1)%3, 1+(p+2)%3) }
		var assignment []string
		for p := range 10 {
			assignment = append(assignment, fmt.Sprintf(`"%d":%s`, p, replicas(p)))
		}
		id := kafka.UUID{0: 1, 13: byte(i >> 16), 14: byte(i >> 8), 15: byte(i)}
		create(path, fmt.Sprintf(`{"version":3,"topic_id":"%s","partitions":{%s},"adding_replicas":{},"removing_replicas":{}}`, id, strings.Join(assignment, ",")))
		create("/config/topics/"+name, `{"version":1,"config":{"retention.ms":"86400000"}}`)
		create(path+"/partitions", "")
		for p := range 10 {
			create(fmt.Sprintf("%s/partitions/%d", path, p), "")
			create(fmt.Sprintf("%s/partitions/%d/state", path, p), fmt.Sprintf(`{"version":1,"leader":%d,"leader_epoch":0,"controller_epoch":1,"isr":%s}`, 1+p%3, replicas(p)))
		}
		if i%5 < 2 {
			create("/kafka-acl/Topic/"+name, `{"version":1,"acls":[{"principal":"User:alice","permissionType":"Allow","operation":"Read","host":"*"}]}`)
		}
	}
	flush()
	b.logf("the tree is written")
}

// fake stands in for a broker in migration mode, until the end of the current test. It registers,
// sends heartbeats, and ignores the controller's requests.
func (b *bed) fake(n, controller *node) {
	b.t.Helper()
	ctx := b.t.Context()
	listener, err := net.Listen("tcp", n.internal)
	b.must(err)
	client, err := kgo.NewClient(kgo.SeedBrokers(controller.main))
	b.must(err)
	var wg sync.WaitGroup
	b.t.Cleanup(func() { listener.Close(); wg.Wait(); client.Close() })
	wg.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(ctx, func() { c.Close() })
			wg.Go(func() { io.Copy(io.Discard, c) })
		}
	})

	const level = 21 // of metadata.version 3.9
	q := kmsg.NewPtrBrokerRegistrationRequest()
	q.BrokerID, q.ClusterID, q.IncarnationID, q.IsMigratingZkBroker = int32(n.id), peer.DefaultClusterID, [16]byte{1, byte(n.id)}, true
	q.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "INTERNAL", Host: "127.0.0.1", Port: uint16(listener.Addr().(*net.TCPAddr).Port)}}
	q.Features = []kmsg.BrokerRegistrationRequestFeature{{Name: "metadata.version", MinSupportedVersion: level, MaxSupportedVersion: level}}
	q.LogDirs = [][16]byte{{2, byte(n.id)}}
	heartbeat := kmsg.NewPtrBrokerHeartbeatRequest()
	b.until("the registration of "+n.name, func() error {
		r, err := q.RequestWith(ctx, client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		heartbeat.BrokerID, heartbeat.BrokerEpoch, heartbeat.CurrentMetadataOffset = q.BrokerID, r.BrokerEpoch, r.BrokerEpoch
		return kerr.ErrorForCode(r.ErrorCode)
	})
	wg.Go(func() {
		for ; ctx.Err() == nil; pause(500 * time.Millisecond) {
			heartbeat.RequestWith(ctx, client.SeedBrokers()[0]) // the next one makes up for a failure
		}
	})
}
