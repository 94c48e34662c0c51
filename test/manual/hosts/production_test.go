//go:build system

package hosts

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/manual"
)

const productionGuide = "docs/start/production.md"

const inSync = "All replicas and controllers are in sync"

// TestProduction runs each command of the production guide, and compares the output that it shows.
func TestProduction(t *testing.T) {
	s := newSite(t, names...)
	s.sh.Map("/home/you", s.sh.Dir)
	s.sh.Prelude += manual.Block(t, productionGuide, "install_on()")
	page := s.sh.Open(t, productionGuide, manual.Vary(`\b10[123]\b`)) // any controller may be active
	page.Once("--controllers")
	page.Once("install_on b1", manual.Shows("node 103 begins"))
	s.sh.Prelude += manual.Block(t, productionGuide, "export HIGHWATER")
	page.Await("describe --replication", manual.Shows(`(?s)Leader(.*Follower){2}(.*Observer){3}`), manual.VaryColumns("NodeId", "LogEndOffset", "Lag"))
	page.Await("doctor", manual.Shows(inSync))
	page.Once("--create")
	s.sh.Must(t, manual.Block(t, productionGuide, "shop.properties"))
	page.Await("console-producer")
	page.Await("console-consumer", manual.Shows("Hello\n"))
	page.Once("promtool", manual.Shows(`SUCCESS: \d\d rules found`), manual.Vary(`\d\d rules`))

	s.await("highwater topics --describe --topic orders", `ReplicationFactor: 3.*min.insync.replicas=2`)
	s.once("! highwater topics --create --topic single --replication-factor 1", `min.replicas`)
	s.once("! highwater topics --create --topic unclean --config unclean.leader.election.enable=true", `unclean.elections`)
	s.once("! highwater topics --command-config shop.properties --create --topic other", `Authorization failed`)
	s.once(`sed 's/password="/&x/' cluster/admin.properties > wrong.properties
		! highwater topics --command-config wrong.properties --list`, `Authentication failed`)
	s.await(`cd cluster/prometheus; curl -fsS --cacert ca.pem -u prometheus:$(cat prometheus.password) \
		$(sed 's,.*\["\(.*\)"\].*,https://\1/metrics,' targets/*.json) | grep ^highwater_ready`, `^(highwater_ready 1\n){6}$`)
	s.once(`! ssh c3.example.com grep -rlFf - /var/log /etc/highwater /var/lib/highwater /home < cluster/admin.password
		ssh c3.example.com stat -c %a:%U /etc/highwater/{node.pem,server.properties}`, `^(600:highwater\n){2}$`)

	s.rotate()

	page.Once("b4.example.com@")
	page.Once("install_on b4", manual.Shows("node 4 joins"))
	page.Done()
	s.await("highwater doctor", "4 brokers.*"+inSync)
}

// TestLostDisk has three combined nodes. The one that began the cluster loses everything while the
// others are down.
func TestLostDisk(t *testing.T) {
	hosts := names[:3]
	s, founder := newSite(t, hosts...), hosts[2]
	s.sh.Prelude += manual.Block(t, productionGuide, "install_on()") + manual.Block(t, productionGuide, "export HIGHWATER")
	list := strings.Join(hosts, ",")
	s.sh.Must(t, "highwater init --out cluster --controllers "+list+" --brokers "+list+"; install_on "+strings.Join(hosts, " "))
	const voters = "highwater metadata-quorum describe --replication"
	const whole = `^[^\n]*\n[^\n]*Leader\s*\n([^\n]*Follower\s*\n){2}$`
	s.await(voters, whole)
	s.await("highwater topics --create --if-not-exists --topic orders --partitions 1", "")
	s.await("echo Hello | highwater console-producer --topic orders --sync", "")
	s.await("highwater doctor", inSync)
	former := strings.TrimSpace(s.sh.Must(t, "ssh "+founder+" sed -n s/^directory.id=//p /var/lib/highwater/data/meta.properties"))

	for _, host := range slices.Backward(hosts) { // the founder must not be the last one in sync
		s.sh.Must(t, "ssh "+host+" 'touch /run/stopped; kill -9 $(cat /run/node.pid); flock /run/unit.lock true'")
	}
	s.sh.Must(t, "ssh "+founder+" rm -r /etc/highwater/installed.json /var/lib/highwater/data")
	s.once("! tar -C cluster -c "+founder+" | ssh "+founder+" 'tar -x && highwater init --timeout 0s --install "+founder+"'", "can't tell whether the cluster exists")

	s.once("install_on "+strings.Join(hosts, " "), "Node 1 is starting.*Node 2 is starting.*node 3 joins")
	s.await(voters+" > voters; ! grep -F -- "+former+" voters || exit 1; cat voters", whole)
	s.await("highwater doctor", inSync)
	s.await("highwater console-consumer --topic orders --partition 0 --offset 0 --max-messages 1", "Hello")
}

// TestGrowth begins with one host, and follows what a later run prints.
func TestGrowth(t *testing.T) {
	s := newSite(t, names[:3]...)
	s.sh.Prelude += manual.Block(t, productionGuide, "install_on()") + manual.Block(t, productionGuide, "export HIGHWATER")
	s.once("highwater init --out cluster --controllers b1.example.com --brokers b1.example.com; install_on b1.example.com", "node 1 begins")
	s.await("highwater topics --create --if-not-exists --topic early", "")

	const more = "b2.example.com,b3.example.com"
	s.once("highwater init --out cluster --controllers "+more+" --brokers "+more+" > advice; install_on b{2,3}.example.com", "node 2 joins.*node 3 joins")
	s.await("highwater metadata-quorum describe --replication", "Leader(.*Follower){2}")
	s.await("highwater doctor || true", "Examined 3 brokers")
	s.once(`eval "$(grep 'highwater configs' advice)"`, "Completed")
	s.once("! highwater topics --create --topic single --replication-factor 1", "min.replicas")
	s.await("highwater topics --create --if-not-exists --topic late; highwater topics --describe --topic late", "ReplicationFactor: 3")

	// The first host's folder now names the others, so it can't begin again.
	s.once(`ssh b1.example.com 'systemctl stop highwater; rm -r /etc/highwater/installed.json /var/lib/highwater/data'
		install_on b1.example.com`, "node 1 joins")
}
