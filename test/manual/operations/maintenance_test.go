//go:build integration

package operations

import "testing"

func TestRollingRestart(t *testing.T) {
	c := withThreeControllers(t)
	c.fillIn("highwater roll ", "highwater roll --pause 1ms ")
	page := c.page("operations/maintenance/rolling-restart")
	c.await("highwater doctor")
	page.Await("roll", vary(`\b10\d\b`)) // it rightly refuses to begin while a voter is slow
	c.await("highwater doctor")
}

func TestAddAndRemoveBroker(t *testing.T) {
	c := started(t, 3)
	c.createOrders()
	c.configure(4)
	page := c.page("operations/maintenance/add-broker", sizes, placement)
	page.Once("cluster-id")
	page.Once("format")
	page.Once("systemctl start")
	c.settle()
	c.await("highwater doctor >doctor.out && grep '4 brokers' doctor.out")
	page.Once("balance")
	c.settle()
	page.Await("--describe", shows(`Isr: [\d,]*4`))
	page.Once("cat >")
	page.Once("--execute")
	page.Await("--verify", shows("Clearing"))
	c.awaitHealth()

	page = c.page("operations/maintenance/remove-broker", sizes)
	page.Once("drain")
	page.Await("safe stop")
	page.Once("systemctl stop")
	page.Once("unregister")
	c.await("highwater doctor >doctor.out && grep '3 brokers' doctor.out")
	c.start(4)
	c.settle()
	page.Once("--undo")
	c.awaitHealth()

	page = c.page("operations/maintenance/balance", sizes)
	page.Await("--dry-run", shows("Plan"))
	page.Once("--throttle")
	c.await("highwater balance --dry-run | grep 'There is nothing to do'")

	c.create("clicks", "1,2")
	page = c.page("operations/maintenance/replication-factor")
	page.Once("balance")
	page.Await("--describe", shows(": 3"))
}

func TestOneToThree(t *testing.T) {
	c := newCluster(t)
	c.quorum = "controller.quorum.voters=1@b1.example.com:9093"
	c.add(1, combined...)
	c.create("orders", "1,1,1")
	page := c.page("operations/maintenance/one-to-three", sizes)
	page.Await("upgrade")
	c.quorum = "controller.quorum.bootstrap.servers=b1.example.com:9093"
	c.configure(2, combined...)
	page.Once("cluster-id")
	page.Once("format")
	page.Once("systemctl start")
	page.Await("add-controller")
	c.add(3, combined...)
	c.await(addController)
	page.Once("awk")
	page.Once("--execute")
	page.Await("--verify", shows("Clearing"))
	page.Once("min.insync.replicas")
	c.awaitHealth()
	page.Once("balance")
	page.Await("safe stop")
}

func TestDeletedTopic(t *testing.T) {
	c := started(t, 3)
	c.createOrders()
	c.create("payments", "1:2:3")
	page := c.page("operations/maintenance/protect-topics")
	page.Once("retention.ms")
	page.Once("protected.topics")
	page.Once("--create")
	c.settle()
	page.Once("--delete", fails, shows("protected"))

	c.create("clicks", "1:2:3,2:3:1", "retention.ms=604800000")
	c.write("clicks", 0, 0, 10)
	c.write("clicks", 1, 0, 7)
	deleteClicks := func() {
		c.run("highwater topics --delete --topic clicks")
		c.settle()
	}
	deleteClicks()
	page = c.page("fix/undelete", vary(`from broker \d`))
	page.Await("--list", shows("clicks.*complete"))
	page.Once("--topic clicks")
	page.Await("get-offsets", shows("clicks:0:10\nclicks:1:7"))
	c.awaitHealth()
	deleteClicks()
	page.Once("--purge", vary(`\d+ bytes`))
}

func TestBackupAndBundle(t *testing.T) {
	c := started(t, 2, "highwater.metadata.backup.dir=/mnt/backup", "highwater.http.listener=http://$ON:9404",
		"highwater.server.log.file=/etc/highwater/server.log")
	c.on(1)
	c.page("operations/quorum/metadata-backup").Once("metadata-backup", vary(`\d{20}-\d{10}`), vary(`node-1-\S+`))
	c.section("fix/troubleshooting", "A bundle for a bug report").Once("bundle", vary(`\d{8}-\d{6}`))
}

func TestTopicRules(t *testing.T) {
	c := started(t, 3)
	c.create("clicks", "1:2", "min.insync.replicas=2")
	page := c.page("operations/security/topic-rules")
	page.Once("min.replicas=3")
	page.Await("doctor", shows("break.*clicks"))
	page.Once("--create", fails, shows("against the rule"))
	page.Once("exempt")
	c.run("highwater topics --create --topic totals --replication-factor 2")
}
