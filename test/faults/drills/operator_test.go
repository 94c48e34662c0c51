//go:build integration

package drills

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// remedy allows commands in one recovery. Highwater's operator runs only those that it advises.
type remedy struct {
	guard string // why Highwater may wait where Kafka goes on; see README.md
	kafka string // the command without which Kafka doesn't go on either
	// readersWait is set if the guard stops readers, while writes go on.
	readersWait bool
	// kafkaMayStall is set if Kafka recovers only in some runs. Highwater must in all.
	kafkaMayStall bool
}

// operatorDelay is when the operator steps in, if a remedy allows it. Highwater's bounded waits
// have ended by then.
const operatorDelay = 20 * time.Second

// bringBack starts nodes, and records the outcome. The cluster must recover without a command.
func (c *cluster) bringBack(ids ...int) {
	c.t.Helper()
	c.bringBackWith(remedy{}, ids...)
}

// bringBackWith is like bringBack, but the operator may help once.
func (c *cluster) bringBackWith(r remedy, ids ...int) {
	c.t.Helper()
	o := outcome{excuse: cmp.Or(r.guard, r.kafka)}
	if c.software == peer.Kafka {
		o.excuse = r.kafka
	}
	unaided := wait.Patience
	if o.excuse != "" {
		unaided = operatorDelay
	}
	nodes := append(c.nodes.Live(), c.nodes.ByID(ids...)...)
	begin := time.Now()
	c.launch(nodes)
	o.failure = wait.Poll(func() error {
		err := await(nodes, unaided, c.checkWritable)
		if err == nil && r.readersWait {
			err = await(nodes, unaided, func() error { _, err := c.partitions[0].read(); return err })
		}
		if err == nil {
			return nil
		}
		// Advice is followed even where none should be needed, to show what it leads to.
		o.commands = c.advice(r, nodes)
		if allRun := len(c.nodes.Live()) == len(nodes); allRun && len(o.commands) == 0 {
			return err // doctor may know more next time
		}
		return wait.Final(err)
	})
	if len(o.commands) > 0 {
		c.shell(o.commands...)
		c.launch(nodes)
		o.failure = await(nodes, wait.Patience, c.checkWritable)
	}
	o.writable = time.Since(begin)
	for _, p := range c.partitions {
		if o.failure == nil {
			o.failure = await(nodes, wait.Patience, p.checkInSync)
		}
	}
	o.inSync = time.Since(begin)
	c.readAll(&o, nodes)
	c.t.Logf("%s: %v", strings.TrimPrefix(c.t.Name(), "TestDrills/"), o)
	if o.failure != nil && r.kafkaMayStall && c.software == peer.Kafka {
		c.t.Skipf("Kafka sets no floor in this run: %v", o.failure)
	}
	if o.failure != nil {
		c.t.Fatalf("the cluster is not back: %v", o.failure)
	}
	c.outcomes = append(c.outcomes, o)
}

// launch starts those of the nodes that don't run. A node may refuse, which await reports.
func (c *cluster) launch(nodes []peer.Node) {
	c.nodes.Each(func(n peer.Node) error {
		if n.PID() == 0 {
			_, _ = n.Start()
		}
		return nil
	}, nodes...)
}

// await waits until check passes while all nodes run.
func await(nodes []peer.Node, limit time.Duration, check func() error) error {
	begin := time.Now()
	return wait.Poll(func() error {
		err := check()
		for _, n := range nodes {
			if n.PID() == 0 {
				return wait.Final(fmt.Errorf("node %d has exited", n.ID()))
			}
		}
		if time.Since(begin) > limit {
			return wait.Final(err)
		}
		return err
	})
}

func (c *cluster) checkWritable() error {
	var errs []error
	for _, p := range c.partitions {
		errs = append(errs, p.produce("probe"))
	}
	for _, group := range c.groups {
		errs = append(errs, c.commit(group))
	}
	return errors.Join(errs...)
}

// readAll adds the records to an outcome. Like a consumer, it tries again after an error.
func (c *cluster) readAll(o *outcome, nodes []peer.Node) {
	for _, p := range c.partitions {
		var keys []string
		if o.failure == nil {
			o.failure = await(nodes, wait.Patience, func() (err error) {
				keys, err = p.read()
				return err
			})
		}
		lost := without(p.written, keys)
		o.lost = append(o.lost, lost...)
		o.served = append(o.served, without(p.written, lost)...)
		o.required = append(o.required, without(p.written, p.givenUp)...)
	}
}

// advisedCommand matches a command in backquotes, on an indented line, or after a colon.
var advisedCommand = regexp.MustCompile("(?m)(?:`|^ +|: )((?:kafka-[a-z-]+\\.sh|highwater|chown) [^`(\n]+)")

// advice returns the commands in the errors of the nodes that have exited, or else in the
// output of doctor.
func (c *cluster) advice(r remedy, nodes []peer.Node) (commands []string) {
	var onKafka []string
	if r.kafka != "" {
		onKafka = []string{r.kafka}
	}
	if c.software == peer.Kafka {
		return onKafka
	}
	var text string
	for _, n := range nodes {
		out := n.Output()
		if n.PID() == 0 {
			text += out[max(strings.Index(out, " ERROR "), 0):]
		}
	}
	if text == "" {
		out, _ := c.tool("doctor").CombinedOutput() // it exits with 1 if it has findings
		text = string(out)
	}
	c.t.Logf("the operator reads:\n%s", text)
	for _, match := range advisedCommand.FindAllStringSubmatch(text, -1) {
		command := strings.TrimSpace(match[1])
		onlyEndsReport := strings.HasPrefix(command, "highwater acknowledge-loss")
		if !onlyEndsReport && !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return commands
}

// shell runs commands as they were printed. It only fills in the address that they leave open.
func (c *cluster) shell(commands ...string) {
	c.t.Helper()
	binary, err := peer.Binary()
	c.must(err)
	bin := c.t.TempDir()
	c.run(exec.Command(binary, "links", bin))
	for _, command := range commands {
		sh := exec.Command("sh", "-ec", strings.ReplaceAll(command, "--bootstrap-server …", "--bootstrap-server "+c.bootstrap()))
		sh.Dir, sh.Env = c.home, append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
		sh.Stdin = strings.NewReader("y\n") // some commands ask
		c.run(sh)
	}
}
