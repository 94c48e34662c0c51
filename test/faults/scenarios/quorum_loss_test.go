//go:build integration

package scenarios

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// TestQuorumLoss follows docs/fix/quorum-loss.md, which Kafka can't. Node 9 is the only
// controller and loses its disk. Its backup is older than the logs of brokers 0 and 1, of which
// broker 1 has the better one. The cluster with ELR has a dynamic quorum.
func TestQuorumLoss(t *testing.T) {
	eachELR(t, func(t *testing.T, elr bool) {
		c := newCluster(t, peer.Highwater, elr)
		backup := loseQuorum(c)
		c.run("BrokerWasNotStopped", func(c *cluster) {
			c.recoverNode9(backup)
			c.start(9)
			c.until("the end of broker 1", func() (string, bool) {
				out := c.Node(1).Output()
				return tail(out), strings.Contains(out, "metadata lacks the replica of late-0")
			})
			_, err := os.Stat(filepath.Join(c.Node(1).Data(), "late-0"))
			c.check(err)
		})
		orders := [][]int{{9, 0, 1}, {0, 1, 9}, {1, 9, 0}}
		if elr {
			orders = [][]int{{9, 1, 0}, {1, 0, 9}, {0, 9, 1}}
		}
		for i, order := range orders {
			c.run(fmt.Sprint("Order", order), func(c *cluster) {
				c.recoverFrom(backup)
				c.startInOrder(order...)
				c.hasEverything()
				if i == 0 {
					c.confirmsConfigs()
				}
			})
		}
		if elr {
			c.run("RestartDuringWait", func(c *cluster) {
				c.recoverFrom(backup)
				c.start(9, 0)
				c.waitsFor("1")
				c.kill(9)
				c.start(9)
				c.waitsFor("1")
				c.start(1)
				c.hasEverything()
			})
			return
		}
		c.run("AnotherBrokerIsLost", func(c *cluster) {
			c.recoverFrom(backup)
			c.start(9, 0)
			c.waitsFor("1")
			c.tool("configs --alter --entity-type brokers --entity-default --add-config highwater.recovery.lost.brokers=[9,1]")
			c.await("state orders", "leader=0 isr=0,9")
			c.await("read orders 0", "old:0-9")
		})
	})
}

// loseQuorum saves the brokers' disks, and leaves only broker 1 running. It returns the backup.
func loseQuorum(c *cluster) (backup string) {
	backups := filepath.Join(c.home, "backups")
	c.check(os.Mkdir(backups, 0o755))
	c.place(9, 0, 1)
	var standalone []string
	c.set("auto.leader.rebalance.enable=false")
	if c.elr {
		c.set(c.controllers(9))
		standalone = []string{"--standalone"}
	} else {
		c.set(c.voters(9))
	}
	c.configure(9, combined, "highwater.metadata.backup.dir="+backups)
	c.format(9, standalone...)
	for id := range 2 {
		c.configure(id, broker, "log.retention.check.interval.ms=100")
		c.format(id)
	}
	c.start(9, 0, 1)
	c.expect("brokers", "0,1,9")
	// Not even this setting lets a partition elect before all reports are there.
	c.create("orders", "0:9:1", "--config", "unclean.leader.election.enable=true")
	c.expect("state orders", "leader=0 isr=0,1,9")
	c.create("moved", "0", "--config", "retention.ms=1")
	command := "--bootstrap-server=" + c.servers
	if c.elr {
		command = "--bootstrap-controller=" + c.Node(9).Controller()
	}
	out, ok := c.exec(peer.Highwater, "metadata-backup", command, "9")
	_, backup, _ = strings.Cut(strings.TrimSpace(out), "Backup: ")
	if !ok || filepath.Dir(backup) != backups {
		c.t.Fatalf("metadata-backup printed: %s", out)
	}

	// The backup knows none of these configs, moves, producer ids, leader epochs and topics.
	c.tool("configs --alter --entity-type topics --entity-name moved --add-config retention.ms=-1")
	plan := filepath.Join(c.home, "move.json")
	c.check(os.WriteFile(plan, []byte(`{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[1]}]}`), 0o644))
	c.tool("reassign-partitions --execute --reassignment-json-file " + plan)
	c.await("state moved", "leader=1 isr=1")
	c.must("write moved kept 10")
	c.must("write orders old 10")
	c.stop(0)
	c.expect("state orders", "leader=9 isr=1,9")
	c.must("write orders more 10")
	c.create("late", "1")
	c.must("write late unknown 10")
	// This gives broker 1 a snapshot that ends above the backup.
	c.tool("metadata-backup 1")
	c.kill(9)
	c.freeze(1)
	for id := range 2 {
		c.check(os.CopyFS(c.saved(id), os.DirFS(c.Node(id).Data())))
	}
	c.thaw(1)
	return backup
}

func (c *cluster) saved(id int) string { return filepath.Join(c.home, "saved"+strconv.Itoa(id)) }

// recoverFrom restores the state after the loss, and runs quorum-recover.
func (c *cluster) recoverFrom(backup string) {
	c.must("close")
	c.kill(9, 0, 1)
	for id := range 2 {
		c.check(os.RemoveAll(c.Node(id).Data()))
		c.check(os.CopyFS(c.Node(id).Data(), os.DirFS(c.saved(id))))
	}
	c.recoverNode9(backup)
}

func (c *cluster) recoverNode9(backup string) {
	c.check(os.RemoveAll(c.Node(9).Data()))
	out, ok := c.exec(peer.Highwater, "quorum-recover", "--yes", "--lost", "9", "--controller", c.Node(9).Config(), backup)
	if !ok || !strings.Contains(out, "wait for the logs of brokers [0 1], and go on without [9]") {
		c.t.Fatalf("quorum-recover printed: %s", out)
	}
}

// startInOrder starts each node when the previous one listens. A broker doesn't get further
// without the controller.
func (c *cluster) startInOrder(ids ...int) {
	started := make(chan error, len(ids))
	for _, id := range ids {
		n := c.Node(id)
		go func() {
			_, err := n.Start()
			started <- err
		}()
		c.until(fmt.Sprint("the listener of node ", id), func() (string, bool) {
			conn, err := net.Dial("tcp", n.Addr())
			if err == nil {
				conn.Close()
			}
			return fmt.Sprint(err), err == nil
		})
	}
	for range ids {
		c.check(<-started)
	}
}

func (c *cluster) waitsFor(brokers string) {
	c.t.Helper()
	c.until("doctor names the brokers", func() (string, bool) {
		out, _ := c.try("doctor --watch 1ms")
		return out, strings.Contains(out, "waits for the logs of these brokers: "+brokers+".")
	})
	c.await("state orders", "leader=none.*")
}

func (c *cluster) hasEverything() {
	c.t.Helper()
	c.await("state orders", "leader=1 isr=0,1,9")
	c.must("write orders new 10")
	c.await("read orders 0", "old:0-9 more:0-9 new:0-9")
	if kept, _ := filepath.Glob(filepath.Join(c.Node(1).Data(), "late-0.*-stray")); len(kept) != 1 {
		c.t.Errorf("the log of the topic that the backup lacks is in %v", kept)
	}
	c.await("state moved", "leader=1 isr=1")
	c.until("the end of the recovery", func() (string, bool) {
		out, ok := c.try("configs --describe --entity-type brokers --entity-default")
		return out, ok && !strings.Contains(strings.ReplaceAll(out, "highwater.recovery.hold", ""), "highwater.recovery")
	})
}

// confirmsConfigs checks that the outdated retention of a topic applies only after a confirmation.
func (c *cluster) confirmsConfigs() {
	c.t.Helper()
	c.until("doctor asks for a confirmation", func() (string, bool) {
		out, _ := c.try("doctor --watch 1ms")
		return out, strings.Contains(out, "--delete-config highwater.recovery.hold.deletions")
	})
	c.expect("read moved 0", "kept:0-9")
	c.tool("configs --alter --entity-type brokers --entity-default --delete-config highwater.recovery.hold.deletions")
	c.until("the old retention", func() (string, bool) {
		out, _ := c.try("get-offsets --topic moved --time earliest")
		return out, strings.Contains(out, "moved:0:10")
	})
}
