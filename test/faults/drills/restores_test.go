//go:build integration

package drills

import (
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const restoreGuide = "docs/fix/restore-volumes.md"

// restores take whole clusters back to snapshots of their volumes.
var restores = []drill{
	{name: "restore-guide", setup: setup{brokers: 3, voters: allThree, twoDisks: true}, run: followRestoreGuide, quick: true},
	{name: "snapshots-seconds-apart", setup: setup{brokers: 1, voters: dedicated}, run: snapshotsSecondsApart, quick: true},
	{name: "snapshot-with-newer-topic", setup: setup{brokers: 1, voters: dedicated}, run: snapshotWithNewerTopic},
}

// The nodes are copied one after the other while records arrive. Then the operator follows the
// guide's sections "Restore" and "Check the result".
func followRestoreGuide(c *cluster) {
	c.create("orders", "1:2:3", "min.insync.replicas=2")
	c.create("payments", "3:2:1", "min.insync.replicas=2")
	c.addGroups()
	write := func() {
		for _, p := range c.partitions {
			p.writeSegments(1)
		}
	}
	for _, id := range c.ids() {
		write()
		c.awaitMetadata(id)
		c.snapshot(id)
	}
	write()
	for _, p := range c.partitions {
		p.giveUp(10, 40) // the guide promises the records that are in all snapshots
	}
	c.killAll()
	c.restoreSnapshots(c.ids()...)
	c.bringBack(3, 2, 1)
	c.checkRestore()
}

// The broker's snapshot is a few seconds newer than the controller's. Nothing changed in between.
func snapshotsSecondsApart(c *cluster) {
	c.create("t", "1").write(10)
	c.awaitMetadata(1)
	c.snapshot(controller)
	c.awaitMetadata(1)
	c.awaitMetadata(1)
	c.snapshot(1)
	c.killAll()
	c.restoreSnapshots(controller, 1)
	c.bringBack(controller, 1)
}

// A topic is created between the controller's snapshot and the broker's. Kafka drops it in silence.
// Highwater's operator follows "Go on without the changes" in docs/fix/restore-volumes.md.
func snapshotWithNewerTopic(c *cluster) {
	c.create("orders", "1").write(10)
	c.awaitMetadata(1)
	c.snapshot(controller)
	c.create("invoices", "1").write(10)
	c.partitions = c.partitions[:1]
	c.awaitMetadata(1)
	c.awaitMetadata(1)
	c.snapshot(1)
	c.killAll()
	c.restoreSnapshots(controller, 1)
	c.bringBackWith(remedy{guard: "the broker has synced metadata that the quorum lacks"}, controller, 1)
	c.checkRestore()
}

// checkRestore repeats each command of the guide's section "Check the result" until it passes.
func (c *cluster) checkRestore() {
	if c.software == peer.Kafka {
		return
	}
	guide, err := os.ReadFile(tree.Path(restoreGuide))
	c.must(err)
	_, section, _ := strings.Cut(string(guide), "\n## Check the result\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands := regexp.MustCompile(`(?m)^\$ highwater (.*)`).FindAllStringSubmatch(section, -1)
	if len(commands) == 0 {
		c.t.Fatalf("%s has no commands that check the result", restoreGuide)
	}
	binary, err := peer.Binary()
	c.must(err)
	for _, command := range commands {
		wait.For(c.t, command[0], func() error {
			tool := exec.Command(binary, strings.Fields(command[1])...)
			tool.Env = append(os.Environ(), "HIGHWATER_BOOTSTRAP_SERVER="+c.bootstrap(), "HIGHWATER_COMMAND_CONFIG=")
			return tool.Run()
		})
	}
}
