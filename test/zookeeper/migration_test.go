//go:build integration

package zookeeper

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/highwater/highwater/test/manual"
)

// TestMigration goes the whole way, from a secured ZooKeeper until no JVM is left.
func TestMigration(t *testing.T) {
	b := newCluster(t, layout{brokerCount: 2, secure: true, session: 30 * time.Second})
	first, last := b.brokers[0], b.brokers[1]
	file := b.controllers[0].file()

	b.configureController(b.controllers[0], migrating)
	b.must(b.highwater("migrate", "check", file).is(0, "format", b.zk.clusterID()))
	guide := b.page("migrate.md")
	anyCount := manual.Vary(`\d+ (topics|partitions|configs)`)
	guide.Await("migrate check", anyCount)
	b.must(b.zk.lacks("/migration"))

	b.must(b.highwater("safe", "stop", "1", "--bootstrap-server", first.main).is(2, "ZooKeeper mode"))
	b.must(b.highwater("storage", "format", "-t", b.zk.clusterID(), "--release-version", "4.0", "-c", file).is(1, "3.6 to 3.9"))

	b.provision()
	guide.Await("migrate status", manual.Status(1), manual.Shows("waiting"))
	b.roll(migrating, first)
	b.awaitStatus("waiting", func(s status) bool { return s.waitsFor(last.id, "") && !s.waitsFor(first.id, "") })
	b.page("problems.md").Await("migrate status", manual.Status(1))
	b.zk.awaitHolder(b.brokers)

	b.roll(migrating, last)
	b.must(b.highwater("migrate", "status", "--bootstrap-controller", b.controllers[1].main, "--until", "dual-write", "--timeout", "3m").is(0))
	b.verify()
	guide.Await("migrate status", manual.Shows("dual-write"))
	guide.Await("migrate verify", anyCount)
	b.works()
	b.hasPassword("first")

	b.changeEverything()
	b.moveReplica()
	b.failOver()
	b.verify()
	b.works()
	b.hasPassword("second")
	b.protects("/brokers/topics/young", zk.PermRead)
	b.protects("/config/users/erik", 0)
	b.findsDifference()

	b.roll(kraft, first)
	b.awaitStatus("dual-write", func(s status) bool {
		return slices.Equal(s.KRaftBrokers, []int{first.id}) && slices.Equal(s.ZKBrokers, []int{last.id})
	})
	b.createTopic("hybrid", 2)
	b.learn("partition hybrid-1")
	b.roll(kraft, last)
	b.verify()
	b.works()

	b.finalise()
	guide.Await("migrate status", manual.Shows("done"))
	guide.Done()
	b.roll(replaced, b.brokers...)
	b.works()
	b.createTopic("free", 2)
	b.learn("partition free-1")
	b.lostNothing()
}

// moveReplica moves a partition from one broker in ZooKeeper mode to the other.
func (b *bed) moveReplica() {
	b.t.Helper()
	b.admin("topics --create --if-not-exists --topic moved --replica-assignment 1")
	b.learn("partition moved-0 [1]")
	plan := filepath.Join(b.t.TempDir(), "plan.json")
	b.write(plan, `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[2]}]}`)
	b.admin("reassign-partitions --execute --additional --reassignment-json-file " + plan)
	b.learn("partition moved-0 [2]")
}

// hasPassword checks that a value of setPassword is readable in the metadata log, and encrypted in
// ZooKeeper.
func (b *bed) hasPassword(name string) {
	b.t.Helper()
	text := []byte("password-" + name)
	log, err := os.ReadFile(filepath.Join(b.dualWrite().data(), "__cluster_metadata-0", "00000000000000000000.log"))
	b.must(err)
	if !bytes.Contains(log, text) {
		b.t.Errorf("the metadata log lacks %s", text)
	}
	if data, _ := b.zk.get("/config/brokers/1"); bytes.Contains(data, text) || !bytes.Contains(data, []byte("encryptedPassword")) {
		b.t.Errorf("the password isn't encrypted in ZooKeeper: %s", data)
	}
}

// protects checks the rights on a node that a controller has created. The brokers' identity has all
// of them.
func (b *bed) protects(path string, world int32) {
	b.t.Helper()
	got, _, err := b.zk.conn.GetACL(b.zk.chroot + path)
	b.must(err)
	want := []zk.ACL{{Perms: zk.PermAll, Scheme: "sasl", ID: "kafka"}}
	if world != 0 {
		want = append(want, zk.WorldACL(world)...)
	}
	slices.SortFunc(got, func(x, y zk.ACL) int { return strings.Compare(x.Scheme, y.Scheme) })
	if !slices.Equal(got, want) {
		b.t.Errorf("%s has the ACL %v, want %v", path, got, want)
	}
}

// findsDifference changes a node behind the controller's back. verify must name it.
func (b *bed) findsDifference() {
	b.t.Helper()
	const path = "/config/topics/young"
	data, _ := b.zk.get(path)
	// A new active controller would undo the change, so each attempt makes it again.
	b.until("a difference", func() error {
		b.zk.set(path, bytes.ReplaceAll(data, []byte("3600000"), []byte("3600001")))
		return b.highwater("migrate", "verify", b.controllers[0].file()).is(1, "young", "retention.ms")
	})
	b.zk.set(path, data)
}
