package migrate

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

func TestStatus(t *testing.T) {
	test(t, "of the active controller", dualTree, func(c *cluster) {
		c.lead(migration.Status{Step: migration.DualWrite, ZkBrokers: []kafka.BrokerID{1, 2}, KRaftBrokers: []kafka.BrokerID{3}, Lag: 2, Next: "Go on."})
		c.run("status FILE", 0, "Step: dual-write (controller 3002", "migration mode: 1, 2", "KRaft mode: 3", "2 records behind", "Next: Go on.")
		c.run("status --bootstrap-controller c:9093 --json", 0, `{"step":"dual-write","controller":3002,`)
		c.unregistered = true
		c.run("status --bootstrap-controller c:9093", 0, "controller 3002")
		c.run("status FILE --until copying", 0)
		c.run("status FILE --until rolled-back --timeout 3s", 1, "has not reached the step rolled-back")
	})
	test(t, "waiting", beforeTree, func(c *cluster) {
		c.lead(migration.Status{Step: migration.Waiting, Waiting: []migration.Wait{{Node: 2, Text: "Broker 2 is down."}}})
		c.run("status FILE", 1, "Waiting for:\n  Broker 2 is down.")
		c.run("status FILE --until waiting", 0)
	})
	test(t, "without a leader", dualTree, func(c *cluster) {
		c.run("status FILE --json", 1, `"step":"unknown"`, "Start the controllers")
		c.controllers[1] = migration.Status{Step: migration.Syncing}
		c.run("status FILE", 1, "Controller 3001 at c:9091 answers, but is not active.", "No connection to c:9093: connection refused", "majority")
		c.controllers[1] = migration.Status{Step: migration.Done}
		c.run("status FILE", 0, "Step: done")
		c.run("status FILE --until rolled-back", 1)
	})
	test(t, "across an election", dualTree, func(c *cluster) {
		began := time.Now()
		c.onStatus = func() {
			switch age := time.Since(began); {
			case age < 3*time.Second:
				c.lead(migration.Status{Step: migration.DualWrite, Lag: int64(age)})
			case age < 6*time.Second:
				delete(c.controllers, 2)
			default:
				c.controllers[3] = migration.Status{Step: migration.Done, Active: true}
			}
		}
		out := c.run("status --bootstrap-controller c:9092 --watch", 0, "Step: dual-write", "Step: unknown", "Step: done (controller 3003")
		if n := strings.Count(out, "Step:"); n != 3 {
			c.t.Errorf("%d states, want 3:\n%s", n, out)
		}
	})
}
