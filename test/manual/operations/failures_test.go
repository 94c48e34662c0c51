//go:build integration

package operations

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/manual"
)

const firstSegment = "00000000000000000000.log"

// placement lets the brokers in the output of topics --describe differ.
var placement = vary(`Leader: \d Replicas: \d,\d,\d Isr: \d,\d(,\d)?`)

func TestStoppedBroker(t *testing.T) {
	c := withThreeControllers(t, "highwater.http.listener=http://$ON:9404")
	safe, trouble := c.page("operations/maintenance/safe"), c.section("fix/troubleshooting", "Ask doctor")
	lagging, down := c.page("runbooks/broker-lagging"), c.page("runbooks/node-down")
	disk := c.page("fix/replace-disk")
	safe.Await("safe stop")
	c.stop(3)
	for _, page := range []*manual.Page{trouble, lagging, down, disk} {
		page.Await("doctor", fails, shows("It is fenced, and nothing listens"))
	}
	safe.Await("safe stop", fails)
	lagging.Once("throttled.rate")
	lagging.Once("min.insync.replicas=1")

	c.on(3)
	c.check(os.RemoveAll(c.nodes.Node(3).Data()))
	disk.Once("cluster-id")
	disk.Once("format")
	disk.Once("systemctl start")
	down.Await("readyz", shows("200"))
	for _, page := range []*manual.Page{trouble, disk} {
		page.Await("doctor")
	}
}

func TestPausedBroker(t *testing.T) {
	c := started(t, 2)
	slow := c.section("operations/monitoring/slow-requests", "Steps")
	slow.Await("--alter")
	c.add(3, "highwater.failure.detection.silence.ms=5000")
	c.createOrders()
	producer := c.client()
	write := func() { c.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()) }
	write() // a new client might ask the frozen broker for its id
	c.nodes.Freeze(c.nodes.Node(3))
	write()
	c.on(1)
	slow.Await("grep", shows("waitedFor=replicas"), vary(`=\d+|:\d{5}`))
	c.on(firstController)
	c.page("runbooks/node-unreliable").Await("grep", shows("broker_silent"), vary(`brokerEpoch=\d+|witnesses=\[[\d ]+\]`))
}

func TestPowerFailure(t *testing.T) {
	c := started(t, 3)
	c.createOrders()
	c.kill(firstController)
	c.kill(1, 2, 3)

	page := c.page("fix/power-failure")
	c.on(firstController)
	page.Once("systemctl start")
	c.start(3, 2, 1)
	page.Await("doctor")
	c.await("highwater get-offsets --topic orders | grep -x orders:0:10")

	page = c.page("reference/journal")
	page.Once("topics=logs-")
	page.Once("--add-config highwater.unsynced.topics=")
}

func TestPowerFailureOfUnsyncedTopics(t *testing.T) {
	c := started(t, 3, "highwater.unsynced.topics=orders", "highwater.log.sync.interval.ms=0", "broker.session.timeout.ms=9000")
	c.createOrders()
	for id := 1; id <= 3; id++ {
		c.on(id)
		c.await("grep 'orders 0 10' /var/lib/highwater/data/replication-offset-checkpoint")
	}
	c.kill(firstController)
	c.kill(1, 2, 3)
	c.edit(1, "orders-0", func(log []byte) []byte { return log[:len(log)/10*7] })
	c.edit(3, "orders-0", func(log []byte) []byte { return log[:len(log)/10*8] })

	c.fillIn("2027-01-31 14:05:00 UTC", time.Now().Format(time.RFC3339Nano))
	page := c.page("fix/power-failure-unsynced")
	c.on(firstController)
	page.Once("systemctl start")
	c.start(3)
	c.sh.Prelude += "\nHIGHWATER_BOOTSTRAP_SERVER+=,b3.example.com:9092"
	page.Await("doctor", fails, shows(`(?s)Offline.*It is fenced.*It is fenced`))
	c.start(1, 2)
	page.Await("doctor")
	page.Await("get-offsets", shows("orders:0:10"))
	page.Once("election.wait.ms")
}

func TestFailedDirectory(t *testing.T) {
	c := started(t, 1)
	c.add(3)
	c.add(2, "log.dirs=/var/lib/highwater/data,/mnt/disk2/data")
	c.createOrders()
	page := c.page("runbooks/log-offline", vary(`orders-\d`))
	c.run("mv /mnt/disk2 /mnt/unmounted")
	page.Await("doctor", fails, shows(`(?s)Under-replicated.*failed log directory`))
	page.Await("grep", shows("disk2"))
	c.run("mv -T /mnt/unmounted /mnt/disk2")
	page.Once("revive-dir")
	c.awaitHealth()

	c.run("mv /mnt/disk2 /mnt/broken")
	c.await("highwater doctor --watch 1ms | grep -z 'Under-replicated.*failed log directory'")
	c.run("mkdir -p /mnt/disk2/data")
	page.Once("--replace")
	c.awaitHealth()
}

// edit changes the first segment of a stopped node's replica.
func (c *cluster) edit(id int, partition string, change func([]byte) []byte) {
	path := fmt.Sprintf("%s/data/%s/%s", c.home(id), partition, firstSegment)
	log, err := os.ReadFile(path)
	c.check(err)
	c.check(os.WriteFile(path, change(log), 0o644))
}

// damage changes offset 4 on broker 1, and lets a reader run into it.
func (c *cluster) damage(topic string) {
	c.stop(1)
	c.edit(1, topic+"-0", spoil("record-4"))
	c.start(1)
	c.on(1)
	c.await("highwater console-consumer --partition 0 --offset 4 --max-messages 1 --timeout-ms 1000 --topic " + topic +
		"; grep 'found damaged records' /var/log/highwater/server.log")
}

func spoil(text string) func([]byte) []byte {
	return func(log []byte) []byte { return bytes.Replace(log, []byte(text), bytes.ToUpper([]byte(text)), 1) }
}

func TestDamagedRecords(t *testing.T) {
	c := started(t, 3)
	c.create("payments", "1:3")
	c.write("payments", 0, 0, 10)
	c.stop(3)
	c.damage("payments")
	page := c.page("runbooks/records-damaged")
	page.Await("doctor", fails, shows("it is not running"))
	c.start(3)
	c.awaitHealth()
	page.Await("grep")
}

func TestLostRecords(t *testing.T) {
	c := started(t, 2)
	c.create("audit", "1")
	c.write("audit", 0, 0, 10)
	c.stop(1)
	c.on(1)
	c.run("cp -a /var/lib/highwater/data/audit-0 /mnt/backup/")
	c.start(1)
	c.write("audit", 0, 10, 12) // the backup lacks these, and must not delete them

	c.damage("audit")
	page := c.page("fix/restore-segments")
	page.Await("doctor", fails, shows("are lost"))
	for _, command := range []string{"systemctl stop", "cp -a", "dd conv", "systemctl start"} {
		page.Once(command)
	}
	page.Await("doctor")
	page.Await("console-consumer", shows("record-4"))
	c.run("highwater get-offsets --topic audit | grep -x audit:0:12")

	c.damage("audit")
	page = c.page("fix/skip-lost")
	page.Await("doctor", fails, shows("are lost"))
	page.Once("skip-lost")
	page.Await("doctor")
	page.Await("console-consumer", shows("record-5"))
}

// All replicas lose a segment. The report must outlast a crash, and end with the command.
func TestReportedLoss(t *testing.T) {
	c := started(t, 3, "highwater.http.listener=http://$ON:9404")
	c.create("payments", "1:2:3", "internal.segment.bytes=250") // three records
	c.write("payments", 0, 0, 10)
	onAll := func(do func(string), command string) {
		for id := 1; id <= 3; id++ {
			c.on(id)
			do(command)
		}
	}
	const metric = "curl -s http://$ON:9404/metrics | grep -x 'highwater_unacknowledged_losses %d'"
	onAll(c.await, fmt.Sprintf(metric, 0))
	c.stop(1, 2, 3)
	onAll(func(command string) { c.run(command) }, "rm /var/lib/highwater/data/payments-0/00000000000000000003.log")
	c.start(1, 2, 3)
	onAll(c.await, fmt.Sprintf(metric, 1))
	c.kill(2)
	c.start(2)

	page := c.page("runbooks/records-lost")
	page.Await("doctor", fails, shows("on brokers 1, 2, 3"))
	c.run("! highwater acknowledge-loss --topic payments --partition 0 --offsets 3-4 --yes")
	c.run("highwater acknowledge-loss --all --dry-run --yes | grep 'The offsets 3-5'")
	page.Once("acknowledge-loss", shows("Acknowledged 1 range"))
	onAll(func(command string) { c.run(command) }, fmt.Sprintf(metric, 0))
	c.awaitHealth()
}

func TestFailingCompaction(t *testing.T) {
	c := started(t, 2, "log.cleaner.backoff.ms=100")
	c.create("prices", "1")
	c.write("prices", 0, 0, 10)
	c.run("highwater configs --alter --topic prices --add-config segment.ms=1")
	c.settle()
	c.write("prices", 0, 10, 11)
	c.stop(1)
	c.edit(1, "prices-0", spoil("record-4"))
	c.start(1)
	c.run("highwater configs --alter --topic prices --add-config cleanup.policy=compact")
	c.on(1)
	c.page("runbooks/compaction-failing").Await("doctor", fails, shows("can't compact prices-0"), shows("are lost"), vary(`crc = \d+`))
}

func TestDamagedMetadata(t *testing.T) {
	c := started(t, 3)
	c.createOrders()
	page := c.page("fix/damaged-metadata")
	c.stop(3)
	c.edit(3, "__cluster_metadata-0", spoil("orders"))
	c.on(3)
	page.Once("systemctl start")
	page.Once("grep", vary(`(offset|below) [1-9]\d*`))
	page.Await("doctor")

	c.kill(1, 2, 3)
	c.stop(firstController)
	c.edit(firstController, "__cluster_metadata-0", spoil("orders"))
	if startAndWait(c.nodes.Node(firstController)) == nil {
		t.Fatal("the only controller has started with damaged metadata")
	}
	c.on(firstController)
	page.Once("metadata-rewind")
	page.Once("systemctl start")
}

func TestUncleanElection(t *testing.T) {
	c := started(t, 3)
	c.create("payments", "1:2:3", "min.insync.replicas=1")
	c.write("payments", 0, 0, 1)
	c.stop(2)
	c.write("payments", 0, 1, 3)
	c.stop(3)
	c.write("payments", 0, 3, 5)
	c.stop(1)
	c.start(2, 3)
	c.settle()
	c.sh.Prelude += "\nexport HIGHWATER_BOOTSTRAP_SERVER=b2.example.com:9092"
	offline, guide := c.page("runbooks/partitions-offline"), c.page("fix/unclean-election")
	offline.Await("doctor", fails, shows("Offline"))
	offline.Await("--unavailable", shows("Leader: none"))
	guide.Await("--unavailable", shows("Leader: none"))
	guide.Once("leader-election", shows("broker 3 leads"))
	guide.Await("--describe", shows(`Isr: \d,\d`))
	c.settle()
	offline.Await("--unavailable")

	after := c.page("runbooks/unclean-election")
	c.on(firstController)
	after.Once("grep")
	c.start(1)
	c.awaitHealth()
	c.on(1)
	after.Await("recover-records", shows("record-4"))
	c.awaitHealth()
	c.run("highwater recover-records /var/lib/highwater/data --write")
	c.await("highwater console-consumer --topic payments.recovered --partition 0 --offset 0 --max-messages 2 | xargs | grep -x 'record-3 record-4'")
}

func TestLostSite(t *testing.T) {
	c := started(t, 2, "broker.rack=east")
	c.add(3, "broker.rack=west")
	c.add(4, "broker.rack=west")
	c.create("orders", "1:3:2:4,2:4:1:3", "min.insync.replicas=2")
	page := c.page("operations/two-sites/set-up")
	page.Once("min.insync.racks")
	page.Once("leader.racks")
	page.Await("doctor", shows("Racks"))
	page.Await("safe stop", fails)

	c.kill(3, 4)
	page = c.page("operations/two-sites/lost-site")
	page.Await("doctor", fails, shows(`(?s)too few racks.*It is fenced.*It is fenced`))
	page.Once("racks=1")
	page.Await("doctor", fails, shows("but writable"))
	c.write("orders", 0, 0, 1)
	c.start(3, 4)
	page.Await("doctor")
	page.Once("racks=2")
}

func TestLostBroker(t *testing.T) {
	c := started(t, 4)
	c.createOrders()
	c.fillIn("after.ms=1800000", "after.ms=1000")
	page := c.page("operations/maintenance/lost-brokers")
	page.Once("--add-config")
	c.kill(3)
	page.Await("doctor", fails, shows("have no replicas"))
	page.Once("unregister")
	page.Once("--delete-config")
}

func TestRestore(t *testing.T) {
	c := started(t, 3)
	c.createOrders()
	all := []int{1, 2, 3, firstController}
	c.nodes.Freeze()
	for _, id := range all {
		c.on(id)
		c.run("cp -a /var/lib/highwater/data /mnt/backup/$ON")
	}
	c.nodes.Thaw()
	c.write("orders", 0, 10, 20)
	c.kill(all...)
	for _, id := range all {
		c.on(id)
		c.check(os.RemoveAll(c.nodes.Node(id).Data()))
		c.run("mv /mnt/backup/$ON /var/lib/highwater/data")
	}
	c.start(all...)
	page := c.page("fix/restore-volumes")
	page.Await("doctor")
	page.Await("get-offsets", shows("orders:0:10"))
}
