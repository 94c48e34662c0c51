package zksim

import (
	"runtime/debug"
	"testing"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestMutants leaves out one rule at a time, and runs seeds until a check fails.
func TestMutants(t *testing.T) {
	const (
		driver   = "zookeeper/migration/driver.go"
		control  = "zookeeper/zktree/control.go"
		mirror   = "zookeeper/zktree/mirror.go"
		requests = "zookeeper/zkbroker/requests.go"
		sender   = "zookeeper/zkbroker/sender.go"
		seam     = "cluster/controller/migration.go"
	)
	var all []mutant.Mutant
	add := func(name, rule string, edits ...mutant.Edit) {
		all = append(all, mutant.Mutant{Name: name, Rule: rule, Edits: edits})
	}
	add("CopyBeforeClaim", "the copy is read after the claim",
		mutant.Edit{driver, `d.prepare(zktree.Patterns, d.claimForCopy)`, `d.prepare(zktree.Patterns, func(now time.Time, c *zktree.Contents, b []kafka.BrokerID) {
			d.claim(now, append(d.control.Claim(now, d.opt.NodeID, d.epoch), d.control.Record(-1, -1)...), func() { d.copy(now, c, b) }) })`})
	add("NoFence", "each write depends on /controller_epoch",
		mutant.Edit{control, `Path: epochPath, Version: c.epochVersion}`, `Path: epochPath, Version: znode.AnyVersion}`})
	add("ClaimFromSuccessor", "a controller leaves the claim of a higher epoch alone",
		mutant.Edit{driver, `holder.KRaftEpoch >= d.epoch || (!copied && control.Migration.Copied())`, `false`})
	add("WriteOldImage", "the Driver waits until the image has the copy and all decisions before the halt",
		mutant.Edit{driver, `at.Offset >= d.floor && `, ``})
	add("IgnoreNewerTree", "a controller stands down if ZooKeeper has changes that the log lacks",
		mutant.Edit{driver, `d.outdated = mirror.Ahead(d.image, &d.control);`, `d.outdated = "";`})
	add("ClaimAfterRelease", "a controller doesn't claim a cluster that has gone back",
		mutant.Edit{driver, `(!control.Migration.Exists || control.Migration.Rollback)`, `false`},
		mutant.Edit{driver, `case d.halted: // a broker`, `case false: // a broker`})
	add("ReleaseWithoutAnswers", "the release waits for the brokers' answers",
		mutant.Edit{driver, `d.Brokers.Reached(d.floor) ||`, `true ||`})
	add("NoHalt", "the controller changes nothing on the way back",
		mutant.Edit{seam, `m.reportedOwner = ownerZooKeeper`, ``})
	add("ChangeBeforeClaim", "a new controller accepts no change before its claim",
		mutant.Edit{seam, `return ownerUnknown`, `return ownerKRaft`})
	add("StateVersionBehind", "the version of a state is the partition epoch",
		mutant.Edit{mirror, `for isState && m.versions[d.path] < d.want.epoch {`, `for false {`})
	add("HighControllerEpoch", "a state has a controller epoch that ZooKeeper's next controller accepts",
		mutant.Edit{mirror, `c.Epoch, doc.text[1:])`, `c.Epoch+100, doc.text[1:])`})
	add("NoStopReplica", "brokers delete the replicas that they no longer have",
		mutant.Edit{requests, `len(stop.Topics) > 0 {`, `false {`})
	add("FullWithChangesOnly", "a full LeaderAndIsr has all partitions of its broker",
		mutant.Edit{requests, `r.leaderAndISR(full, all)`, `r.leaderAndISR(full, changed)`})
	add("RepeatAll", "a broker gets all partitions only with new leader epochs",
		mutant.Edit{sender, ` || p.repeats(s.image) != nil`, ``})
	add("RepeatUnanswered", "a LeaderAndIsr without an answer is not sent again",
		mutant.Edit{sender, `!repeatable(req, r.Broker)`, `false`})
	add("RepeatResponse", "an ISR that can grow further comes with a new leader epoch",
		mutant.Edit{seam, `len(r.ISR) < replicas`, `len(r.ISR) < 2`})
	add("ReleaseBehindLog", "the claim of stopped controllers stays while ZooKeeper lacks changes",
		mutant.Edit{"zookeeper/rollback/stopped.go", `len(lines) == 0`, `true`})
	add("RestartTooEarly", "brokers restart only once they follow ZooKeeper's controller",
		mutant.Edit{"zookeeper/rollback/brokers.go", `waiting != nil`, `false`})
	// Few seeds meet these situations. All follow a deletion of /controller by hand.
	all = append(all,
		mutant.Mutant{Name: "KeepInheritedClaim", Rule: "a controller that stands down ends its predecessor's claim", Seed: 3922,
			Edits: []mutant.Edit{{driver, ` || d.mayEndInheritedClaim()`, ``}}},
		mutant.Mutant{Name: "RequestHidesChanges", Rule: "the way back is not requested until a controller has checked a claim that was taken from a broker", Seed: 3118,
			Edits: []mutant.Edit{{control, `c.Controller.KRaft() && c.Interrupted()`, `false`}}},
		mutant.Mutant{Name: "RepeatAfterBroker", Rule: "a new claim renews the states that ZooKeeper's controller may have sent", Seed: 3938,
			Edits: []mutant.Edit{{sender, `p.unrepeatable = unrepeatableIn(image, id)`, ``}}})
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	mutant.Test(t, all, func(_ string, seed uint64) error {
		_, err := run(seed, nil, nil)
		return err
	})
}
