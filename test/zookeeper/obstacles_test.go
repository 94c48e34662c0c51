//go:build integration

package zookeeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// TestObstacles puts one obstacle after the other in the way of one migration. The controllers must
// name it, stay up, and go on once it is gone. Each step needs the ones before.
func TestObstacles(t *testing.T) {
	b := newCluster(t, layout{brokerCount: 3, secure: true, session: 10 * time.Second})
	second, third := b.brokers[1], b.brokers[2]
	// waitsFor checks the status, the metric and the log, and that ZooKeeper is still in charge.
	waitsFor := func(id int, text string) {
		b.t.Helper()
		s := b.awaitStatus("waiting", func(s status) bool { return s.Controller > 0 && s.waitsFor(id, text) })
		active := b.controllers[s.Controller-b.controllers[0].id]
		b.awaitMetric(active, preMigration, stateMetric)
		for _, w := range s.Waiting {
			if w.Node == id && strings.Contains(w.Text, text) {
				b.awaitMetric(active, 1, "highwater_migration_waiting", fmt.Sprintf("reason=%q", w.Reason))
				b.until("a line in the log", func() error {
					return unless(strings.Contains(active.Output(), w.Reason), "%s hasn't logged %q", active.name, w.Reason)
				})
			}
		}
		b.zk.awaitHolder(b.brokers)
	}

	b.step("wrong password for ZooKeeper", func() {
		b.formatControllers("password.encoder.secret=") // for a later step
		right := b.zk.login
		b.zk.login = b.zk.loginWith("wrong")
		b.startControllers(b.controllers...)
		b.zk.login = right
		waitsFor(-1, "login")
		b.stop(b.controllers...)
		b.startControllers(b.controllers...)
	})
	b.step("no flag, and wrong voters", func() {
		b.roll(migrating, b.brokers[0])
		b.stop(third)
		b.launchBroker(third, migrating, "controller.quorum.voters=3001@"+b.controllers[0].internal) // nothing listens there
		b.zk.get("/brokers/ids/3")
		waitsFor(second.id, "zookeeper.metadata.migration.enable")
		waitsFor(third.id, "controller.quorum")
		b.kill(third)
	})
	b.step("wrong protocol version", func() {
		b.launchBroker(third, migrating, "inter.broker.protocol.version=3.5")
		waitsFor(third.id, "inter.broker.protocol.version")
		b.kill(third)
	})
	b.step("a broker with replicas is down", func() {
		b.stop(second)
		b.launchBroker(second, migrating)
		b.serving(second)
		b.awaitStatus("waiting", func(s status) bool { return !s.waitsFor(second.id, "") })
		waitsFor(third.id, "replica")
		b.progress()
	})
	b.step("a password can't be decrypted", func() {
		b.roll(migrating, third)
		waitsFor(-1, "password.encoder.secret")
		b.must(b.highwater("migrate", "check", b.controllers[0].file()).is(1, "password.encoder.secret"))
		b.works()
		b.stop(b.controllers...)
		for _, n := range b.controllers {
			b.configureController(n, migrating)
		}
		b.startControllers(b.controllers...)
		b.verify()
		b.works()
	})

	b.step("the last quota is removed", func() {
		b.changeEverything()
		b.verify()
	})
	b.step("a config that ZooKeeper can't hold, and a fail-over", func() {
		b.setConfig(b.dualWrite(), kmsg.ConfigResourceTypeClientMetrics, "all", "interval.ms", "60000")
		b.failOver()
		b.createTopic("later", 1)
		b.learn("partition later-0")
		b.verify()
	})
	b.step("ZooKeeper is away during changes and a fail-over", func() {
		active := b.dualWrite()
		b.cluster.Freeze(b.zk.node)
		// Brokers in ZooKeeper mode can't check such requests now, so they go to the controller.
		created, err := ask[*kmsg.CreateTopicsResponse](active.main, peer.CreateTopics(peer.NewTopic("unseen", 2, 3)))
		b.must(err)
		grown, err := ask[*kmsg.CreatePartitionsResponse](active.main, &kmsg.CreatePartitionsRequest{
			TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 5}},
		})
		b.must(err)
		deleted, err := ask[*kmsg.DeleteTopicsResponse](active.main, &kmsg.DeleteTopicsRequest{
			TimeoutMillis: 30_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("young")}},
		})
		b.must(err)
		b.must(errors.Join(kerr.ErrorForCode(created.Topics[0].ErrorCode), kerr.ErrorForCode(grown.Topics[0].ErrorCode), kerr.ErrorForCode(deleted.Topics[0].ErrorCode)))
		b.setConfig(active, kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "7200000")
		b.until("a lag", func() error {
			lag, err := metric(active, "zkwritebehindlag")
			return errors.Join(err, unless(lag > 0, "there is none"))
		})
		b.progress()
		b.kill(active)
		b.cluster.Thaw(b.zk.node)

		b.zk.awaitText("/brokers/topics/unseen/partitions/1/state", "leader")
		b.zk.awaitText("/brokers/topics/orders/partitions/4/state", "leader")
		b.zk.awaitText("/config/topics/orders", "7200000")
		b.until("the deletion", func() error { return b.zk.lacks("/brokers/topics/young") })
		b.startControllers(active)
		b.learn("partition unseen-1", "partition orders-4", "config orders retention.ms=7200000", "-topic young")
		b.verify()
		b.works()
	})
	b.step("the claim is removed by hand", func() {
		epoch := b.zk.controllerEpoch()
		b.zk.remove("/controller")
		b.dualWrite()
		if now := b.zk.controllerEpoch(); now <= epoch {
			b.t.Errorf("the controller epoch went from %d to %d", epoch, now)
		}
		b.createTopic("reclaimed", 3)
		b.learn("partition reclaimed-2")
		b.roll(migrating, third) // its leaders and ISRs must still change
		b.verify()
		b.works()
	})
	b.step("the flag is removed too early", func() {
		b.stop(b.controllers...)
		for _, n := range b.controllers {
			b.configureController(n, kraft)
		}
		b.startControllers(b.controllers...)
		b.until("a status that names the brokers", func() error {
			s, err := b.status()
			return errors.Join(err, unless(s.Step != "done" && slices.Contains(s.ZKBrokers, third.id), "the status is %+v", s))
		})
		b.stop(b.controllers...)
		for _, n := range b.controllers {
			b.configureController(n, migrating)
		}
		b.startControllers(b.controllers...)
		b.verify()
		b.works()
	})
	b.lostNothing()
}

// setConfig sets a config directly at the active controller.
func (b *bed) setConfig(active *node, kind kmsg.ConfigResourceType, name, key, value string) {
	b.t.Helper()
	r, err := ask[*kmsg.IncrementalAlterConfigsResponse](active.main, &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
		}},
	})
	b.must(err)
	b.must(kerr.ErrorForCode(r.Resources[0].ErrorCode))
}
