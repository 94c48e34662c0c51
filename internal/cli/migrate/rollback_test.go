package migrate

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
)

const (
	running = "rollback FILE --yes"
	stopped = running + " --controllers-stopped"
)

// obey makes the active controller answer the mark, and broker 1 win the election after it.
func (c *cluster) obey() {
	c.onRead = func() {
		control := c.control()
		if control.Migration.Rollback && len(c.controllers) > 0 {
			if err := c.Commit(c.t.Context(), control.Release()); err != nil {
				c.t.Error(err)
			}
			c.lead(migration.Status{Step: migration.RolledBack})
		} else if !control.Controller.Exists {
			c.set("/controller", `{"brokerid":1,"kraftControllerEpoch":-1}`)
		}
	}
}

// refuses checks that a command ends with status 1, and changes nothing.
func (c *cluster) refuses(command string, parts ...string) {
	c.t.Helper()
	before := c.commits
	c.run(command, 1, parts...)
	if c.commits != before {
		c.t.Errorf("%s has changed ZooKeeper", command)
	}
}

func (c *cluster) goesBack(command string, parts ...string) string {
	c.t.Helper()
	out := c.run(command, 0, parts...)
	if control := c.control(); !rollback.Released(control) || !control.Controller.Exists {
		c.t.Errorf("after %s: %+v", command, control)
	}
	return out
}

func TestRollbackWithControllers(t *testing.T) {
	f := func(name string, s migration.Status, f func(c *cluster)) {
		t.Helper()
		test(t, name, dualTree, func(c *cluster) { c.lead(s); c.obey(); f(c) })
	}
	dual := migration.Status{Step: migration.DualWrite}
	f("dual write", dual, func(c *cluster) {
		c.refuses("rollback FILE", "Continue?", "Nothing was changed")
		c.input = "y\n"
		c.refuses("rollback FILE --json", `"rolledBack":false`, "--yes")
		c.brokers[2].migrates, c.brokers[3].behind = false, 31 // its first answer happens to be right
		out := c.goesBack("rollback FILE", "Restart broker 3:\n  remove "+migrationKey, "controller.listener.names", "stop the controllers")
		if strings.Index(out, "Restart broker 1") < strings.Index(out, "Restart broker 3") || strings.Contains(out, "broker 2") || c.brokers[3].behind > 0 {
			c.t.Errorf("want broker 3, once it follows, and then the controller:\n%s", out)
		}
		c.input, c.brokers[1].migrates, c.brokers[3].migrates = "", false, false
		c.goesBack("rollback FILE", "Next: Stop the controllers")
	})
	f("a busy controller", dual, func(c *cluster) {
		c.afterRead = func() {
			if c.reads < 10 {
				c.set("/migration", string(c.tree["/migration"].Data))
			}
		}
		c.goesBack(running)
	})
	f("a stuck controller", migration.Status{Step: migration.Syncing, Waiting: []migration.Wait{{Text: "No login."}}}, func(c *cluster) {
		c.onRead = nil
		c.run(running, 1, "have not handed the cluster over", "No login.")
		c.obey()
		c.goesBack("rollback FILE") // without a second question
	})
	const claim = `{"brokerid":3001,"kraftControllerEpoch":99}`
	unchecked := migration.Status{Step: migration.Syncing}
	f("a claim that no controller has checked", unchecked, func(c *cluster) {
		c.set("/controller", claim)
		c.refuses(running, "have not handed the cluster over", "--controllers-stopped")
		c.set("/migration", string(c.tree["/migration"].Data))
		c.goesBack(running)
	})
	f("a claim that no controller can check", unchecked, func(c *cluster) {
		c.set("/controller", claim)
		c.refuses(running+" --force", "have not handed the cluster over")
		clear(c.controllers)
		c.goesBack(stopped)
	})
	f("a claim in the middle of a read", unchecked, func(c *cluster) {
		c.set("/controller", `{"brokerid":1,"kraftControllerEpoch":-1}`)
		c.afterRead = func() {
			switch c.reads {
			case 1:
				c.set("/controller_epoch", "99")
			case 2:
				c.set("/controller", claim)
			}
		}
		c.refuses(running, "have not handed the cluster over")
	})
	f("a broker that doesn't follow", dual, func(c *cluster) {
		c.brokers[2].behind = 1 << 20
		c.run(running, 1, "Broker 2: it has not heard from broker 1")
	})
	f("KRaft mode", migration.Status{Step: migration.DualWrite, KRaftBrokers: []kafka.BrokerID{2, 3}, Fenced: []kafka.BrokerID{3}}, func(c *cluster) {
		c.refuses(running, "brokers 2, 3", "broker.id=3", migrationKey+"=true", "zookeeper.connect=zk:2181/kafka", "inter.broker.protocol.version=3.9-IV0", "AclAuthorizer")
		c.refuses(running+" --force", "first: broker 2.")
	})
	f("the claim was deleted by hand", migration.Status{Step: migration.Syncing, KRaftBrokers: []kafka.BrokerID{2}}, func(c *cluster) {
		c.set("/controller", `{"brokerid":1,"kraftControllerEpoch":-1}`)
		delete(c.tree, "/migration")
		delete(c.tree, "/brokers/ids/2")
		c.refuses(running, "still in KRaft mode: broker 2")
	})
	f("before the copy", migration.Status{Step: migration.Waiting}, func(c *cluster) { c.refuses(running, "Stop all controllers") })
	f("a leader without the flag", migration.Status{Step: migration.Syncing, Waiting: []migration.Wait{{Reason: migration.ForController}}}, func(c *cluster) {
		c.refuses(running, "cannot hand the cluster over")
	})
	f("done", migration.Status{Step: migration.Done}, func(c *cluster) { c.refuses(running+" --force", "no way back") })
	f("no leader", dual, func(c *cluster) {
		delete(c.controllers, 2)
		c.refuses(running, "No active controller", "Controller 3001 at c:9091 answers")
	})
	f("another cluster", dual, func(c *cluster) {
		c.set("/cluster/id", `{"id":"another"}`)
		c.run(running, 2, "ZooKeeper has the cluster another")
	})
}

func TestRollbackWithoutControllers(t *testing.T) {
	f := func(name string, f func(c *cluster)) {
		t.Helper()
		test(t, name, dualTree, func(c *cluster) { c.obey(); f(c) })
	}
	f("dual write", func(c *cluster) {
		c.refuses(running, "--controllers-stopped")
		c.refuses("rollback FILE --controllers-stopped", "deletes /controller and /migration", "Nothing was changed")
		c.goesBack(stopped, "Restart broker 1")
		c.goesBack(running, "Restart broker 1")
	})
	f("one answers", func(c *cluster) {
		c.controllers[3] = migration.Status{Step: migration.Syncing}
		c.refuses(stopped+" --force", "Controller 3003 at c:9093 answers")
		c.controllers[3] = migration.Status{}
		c.refuses(stopped, "the login was refused")
	})
	f("no answer is no proof", func(c *cluster) {
		c.dialError = &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
		c.refuses(stopped, "may still run", "c:9091")
		c.input = "y\n"
		c.goesBack("rollback FILE --controllers-stopped", "may still run")
	})
	f("one writes", func(c *cluster) {
		c.onRead = func() { c.set("/migration", string(c.tree["/migration"].Data)) }
		c.refuses(stopped+" --force", "Controller 3001 still writes")
	})
	f("differences", func(c *cluster) {
		delete(c.tree, "/kafka-acl/Topic/orders")
		c.refuses(stopped, "/kafka-acl/Topic/orders is missing", "--force")
		c.goesBack(stopped + " --force")
	})
	f("KRaft mode", func(c *cluster) {
		delete(c.tree, "/brokers/ids/2")
		c.append(&schema.RegisterBrokerRecord{BrokerID: 2})
		c.refuses(stopped, "broker.id=2")
		c.log = nil
		c.refuses(stopped, "no session of broker 2")
		c.goesBack(stopped + " --force")
	})
	f("no log", func(c *cluster) {
		c.log = nil
		c.goesBack(stopped, "cannot be compared")
	})
	f("done", func(c *cluster) {
		c.append(&schema.ZkMigrationStateRecord{ZkMigrationState: int8(metadata.PostMigration)})
		c.refuses(stopped+" --force", "no way back")
	})
	f("another cluster", func(c *cluster) {
		c.format("another")
		c.run(stopped+" --force", 2, "formatted for the cluster another")
	})
	f("only the marker is left", func(c *cluster) {
		c.set("/controller", `{"brokerid":2,"kraftControllerEpoch":-1}`)
		delete(c.tree, "/kafka-acl/Topic/orders")
		c.goesBack(stopped, "deletes /migration in", "broker 2 is the controller")
	})
	f("no broker runs", func(c *cluster) {
		c.onRead = nil
		c.run(stopped, 1, "No broker is the controller")
	})
}
