//go:build integration

package zookeeper

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/test/peer"
)

// outcome is what a tool has done.
type outcome struct {
	command string
	peer.Result
}

// highwater runs a tool.
func (b *bed) highwater(name string, args ...string) outcome {
	c := peer.Tool(peer.Highwater, name, args...)
	var stdout, stderr strings.Builder
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), b.zk.login), &stdout, &stderr
	if err := c.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		stderr.WriteString(err.Error())
	}
	return outcome{name + " " + strings.Join(args, " "), peer.Result{Exit: c.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}}
}

// is returns an error unless the tool has exited with a status, and has printed all texts.
func (o outcome) is(status int, texts ...string) error {
	out := o.Stdout + o.Stderr
	missing := slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(out, s) })
	return unless(o.Exit == status && !missing, "%s: status %d, want %d and %q:\n%s", o.command, o.Exit, status, texts, out)
}

// status is the answer of highwater migrate status.
type status struct {
	Step                    string
	Controller              int
	ZKBrokers, KRaftBrokers []int
	Waiting                 []struct {
		Reason, Text string
		Node         int
	}
}

// waitsFor reports whether the status names a node together with a text.
func (s status) waitsFor(id int, text string) bool {
	for _, w := range s.Waiting {
		if w.Node == id && strings.Contains(w.Text, text) {
			return true
		}
	}
	return false
}

// awaitStatus waits until the migration is at a step, and the status passes the checks.
func (b *bed) awaitStatus(step string, checks ...func(status) bool) (s status) {
	b.t.Helper()
	b.until("the step "+step, func() (err error) {
		if s, err = b.status(); err != nil {
			return err
		}
		wrong := slices.ContainsFunc(checks, func(ok func(status) bool) bool { return !ok(s) })
		return unless(s.Step == step && !wrong, "the status is %+v", s)
	})
	b.logf("status %+v", s)
	return s
}

func (b *bed) status() (s status, err error) {
	o := b.highwater("migrate", "status", b.controllers[0].file(), "--json")
	if o.Exit > 1 || json.Unmarshal([]byte(o.Stdout), &s) != nil {
		return s, fmt.Errorf("%s: status %d:\n%s%s", o.command, o.Exit, o.Stdout, o.Stderr)
	}
	return s, nil
}

// dualWrite waits until a controller that runs writes to ZooKeeper, and returns it.
func (b *bed) dualWrite() (active *node) {
	b.t.Helper()
	b.awaitStatus("dual-write", func(s status) bool {
		active, _ = b.zk.holder(b.controllers)
		return active != nil && active.id == s.Controller && b.zk.copied() == nil
	})
	return active
}

// verify waits until ZooKeeper and the metadata log don't differ. They may differ for a moment
// after each change.
func (b *bed) verify() {
	b.t.Helper()
	file := b.dualWrite().file()
	b.until("equal metadata", func() error { return b.highwater("migrate", "verify", file).is(0) })
}

// metric returns a value from a controller's metrics. The line of the series contains all parts.
func metric(n *node, parts ...string) (float64, error) {
	r, err := http.Get("http://" + n.second + "/metrics")
	if err != nil {
		return 0, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(body)) {
		if line[0] != '#' && !slices.ContainsFunc(parts, func(s string) bool { return !strings.Contains(line, s) }) {
			return strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
		}
	}
	return 0, fmt.Errorf("%s has no metric with %q", n.name, parts)
}

// awaitMetric waits until a series of a controller has a value.
func (b *bed) awaitMetric(n *node, want int, parts ...string) {
	b.t.Helper()
	b.until("a metric", func() error {
		got, err := metric(n, parts...)
		return errors.Join(err, unless(got == float64(want), "%q of %s is %v, want %d", parts, n.name, got, want))
	})
}

// Kafka's metric of the state, and its values.
const (
	stateMetric   = "kafka_controller_kafkacontroller_zkmigrationstate"
	migration     = 1
	preMigration  = 2
	postMigration = 3
)

// provision starts controllers with empty directories.
func (b *bed) provision() {
	b.t.Helper()
	b.formatControllers()
	b.startControllers(b.controllers...)
	b.awaitStatus("waiting")
}

// migrate takes a cluster in ZooKeeper mode to the dual write.
func (b *bed) migrate() {
	b.t.Helper()
	b.provision()
	b.roll(migrating, b.brokers...)
	b.verify()
	b.works()
}

// failOver kills the active controller, waits for the next one, and starts the first again.
func (b *bed) failOver() {
	b.t.Helper()
	old, epoch := b.dualWrite(), b.zk.controllerEpoch()
	b.kill(old)
	b.dualWrite()
	if now := b.zk.controllerEpoch(); now <= epoch {
		b.t.Errorf("the controller epoch went from %d to %d in a fail-over", epoch, now)
	}
	b.startControllers(old)
}

// finalise restarts the controllers without the flag, and stops ZooKeeper.
func (b *bed) finalise() {
	b.t.Helper()
	for _, n := range b.controllers {
		b.stop(n)
		b.configureController(n, kraft)
		b.startControllers(n)
	}
	b.finalised()
}

// finalised waits for the last step of the migration, and stops ZooKeeper.
func (b *bed) finalised() {
	b.t.Helper()
	for _, n := range b.controllers {
		b.awaitMetric(n, postMigration, stateMetric)
	}
	b.awaitStatus("done")
	b.stop(b.zk.node)
}

// rollback runs the tool once.
func (b *bed) rollback() outcome {
	args := []string{"rollback", b.controllers[0].file(), "--yes"}
	if len(running(b.controllers)) == 0 {
		args = append(args, "--controllers-stopped")
	}
	o := b.highwater("migrate", args...)
	b.logf("%s: status %d\n%s%s", o.command, o.Exit, o.Stdout, o.Stderr)
	return o
}

// goBack takes the cluster from any step before the last to ZooKeeper mode, as the tool says.
func (b *bed) goBack() {
	b.t.Helper()
	if brokers := b.inMode(kraft); len(brokers) > 0 {
		b.refusesRollback(brokers)
		b.roll(migrating, brokers...)
	}
	b.until("the way back", func() error {
		o := b.rollback()
		if o.is(1, "Next: Stop all controllers.") == nil {
			b.stop(b.controllers...)
		} else if o.is(1, "Next: Start the controllers, and") == nil { // they had made the copy after all
			b.startControllers(b.controllers...)
		}
		return o.is(0)
	})
	if _, err := b.zk.holder(b.brokers); err != nil {
		b.t.Fatalf("after the rollback: %v", err)
	}
	b.must(b.zk.lacks("/migration"))
	b.roll(zkMode, b.inMode(migrating)...)
	b.stop(b.controllers...)
	b.must(b.zk.lacks("/migration"))
	b.works()
}

// refusesRollback checks that the tool changes nothing while brokers are in KRaft mode, and says
// how to restart them.
func (b *bed) refusesRollback(brokers []*node) {
	b.t.Helper()
	b.must(b.rollback().is(1, migrationFlag, fmt.Sprint("broker.id=", brokers[0].id)))
	if n, err := b.zk.holder(b.brokers); err == nil {
		b.t.Fatalf("%s is the controller, although %s is in KRaft mode", n.name, brokers[0].name)
	}
	b.must(b.zk.copied())
}
