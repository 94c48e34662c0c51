//go:build integration

package zookeeper

import (
	"fmt"
	"testing"
	"time"
)

// TestWayBack goes back from each step, with running and with stopped controllers. Each subtest
// begins and ends in ZooKeeper mode, so all but the first are also later attempts at a migration.
func TestWayBack(t *testing.T) {
	b := newCluster(t, layout{brokerCount: 2, session: 18 * time.Second})
	topics := 0
	addTopic := func() {
		b.t.Helper()
		topics++
		name := fmt.Sprint("topic", topics)
		b.createTopic(name, 1)
		b.learn("partition " + name + "-0")
	}
	f := func(name string, there func()) {
		b.step(name, func() {
			there()
			epoch := b.zk.controllerEpoch()
			_, err := b.zk.holder(b.brokers)
			b.goBack()
			if now := b.zk.controllerEpoch(); err != nil && now <= epoch {
				b.t.Errorf("the controller epoch went from %d to %d", epoch, now)
			}
			addTopic()
		})
	}
	stopControllers := func() {
		b.t.Helper()
		b.verify()
		b.stop(b.controllers...)
	}

	f("only controllers, running", func() {
		b.provision()
		b.must(b.rollback().is(1))
	})
	f("only controllers, stopped", func() {
		b.provision()
		b.stop(b.controllers...)
	})
	// The controllers have to be stopped here, so this covers both ways.
	f("one broker with the flag", func() {
		b.provision()
		b.roll(migrating, b.brokers[0])
		b.must(b.rollback().is(1))
	})
	f("dual write, running", func() {
		b.migrate()
		b.changeEverything()
	})
	f("KRaft mode, running", func() {
		b.migrate()
		b.roll(kraft, b.brokers...)
		addTopic()
	})
	f("KRaft mode, stopped", func() {
		b.migrate()
		b.roll(kraft, b.brokers[0])
		addTopic()
		stopControllers()
		b.refusesRollback(b.brokers[:1])
		b.startControllers(b.controllers...)
		b.roll(migrating, b.brokers[0])
		stopControllers()
	})
	f("dual write, stopped, after a null in the marker", func() {
		b.zk.set("/migration", nil)
		b.migrate()
		addTopic()
		stopControllers()
	})

	// Kafka's guide forgets /migration in one place. Kafka's controllers then take the next copy
	// for done, and may write their empty metadata over ZooKeeper's.
	f("by hand, and again with the marker left over", func() {
		b.migrate()
		addTopic()
		stopControllers()
		b.zk.remove("/controller")
		b.zk.awaitHolder(b.brokers)
		addTopic() // once all brokers know it, they follow the new controller
		b.roll(zkMode, b.brokers...)
		b.must(b.zk.copied())
		_, before := b.zk.get("/brokers/topics/" + traffic)
		b.migrate()
		if _, after := b.zk.get("/brokers/topics/" + traffic); after.Czxid != before.Czxid {
			b.t.Errorf("the topic %s was deleted from ZooKeeper and created again", traffic)
		}
	})

	b.step("not after the last step", func() {
		b.migrate()
		b.roll(kraft, b.brokers...)
		b.finalise()
		b.zk.start()
		b.configureController(b.controllers[0], migrating) // the tool needs ZooKeeper's address
		b.must(b.rollback().is(1))
		b.must(b.zk.copied())
		b.works()
	})
	b.lostNothing()
}
