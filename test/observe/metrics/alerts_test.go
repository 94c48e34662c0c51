//go:build integration

package metrics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const diskBytes = 128 << 20

// TestMain runs the tests in a mount namespace, so that no mount outlives them.
func TestMain(m *testing.M) {
	const inside = "HIGHWATER_TEST_NAMESPACE"
	if os.Getenv(inside) != "" {
		os.Exit(m.Run())
	}
	args := []string{"--mount"}
	if os.Geteuid() != 0 {
		args = append(args, "--map-root-user")
	}
	cmd := exec.Command("unshare", append(args, os.Args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inside+"=yes"), os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "the tests in their mount namespace:", err)
		os.Exit(1)
	}
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%v: %w: %s", cmd.Args, err, exit.Stderr)
	}
	must.Succeed(t, err)
	return string(out)
}

// expressions returns those of the dashboard's panels and variables, as Grafana would send them.
func expressions(t *testing.T) (all []string) {
	text, err := os.ReadFile(tree.Path("deploy/grafana/highwater.json"))
	must.Succeed(t, err)
	var dashboard struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct{ List []struct{ Query string } }
	}
	must.Succeed(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$job", "kafka", "$instance", ".*", "$topic", ".*", "$__rate_interval", "1m")
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			all = append(all, variables.Replace(target.Expr))
		}
	}
	for _, v := range dashboard.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query); m != nil {
			all = append(all, variables.Replace(fmt.Sprintf(`%s unless on (%s) vector(1)`, m[1], m[2])))
		}
	}
	if len(all) == 0 {
		t.Fatal("the dashboard has no expressions")
	}
	return all
}

// startLoad writes to the topic orders and reads it in a group, until the test ends.
func startLoad(c *cluster) {
	producer := c.Client()
	consumer := c.Client(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"), kgo.AutoCommitInterval(100*time.Millisecond))
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	ctx := c.t.Context()
	running.Go(func() {
		for ; ctx.Err() == nil; <-time.After(100 * time.Millisecond) {
			for range 300 {
				producer.TryProduce(ctx, &kgo.Record{Topic: "orders"}, nil) // errors are expected during the faults
			}
		}
	})
	running.Go(func() {
		for ctx.Err() == nil {
			consumer.PollFetches(ctx)
		}
	})
}

func TestAlerts(t *testing.T) {
	disk := t.TempDir()
	run(t, exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", diskBytes), "tmpfs", disk))
	t.Cleanup(func() { run(t, exec.Command("umount", "--lazy", disk)) })
	c := startCluster(t, 3, peer.Options{Software: peer.Highwater, Home: disk, Properties: append(peer.TieredInDir(t.TempDir(), 3),
		"replica.fetch.max.bytes=1", "group.initial.rebalance.delay.ms=0", "highwater.log.dir.reserve.bytes=1048576",
	)}, "")
	p, cl := startPrometheus(t, c.http), c.Client()
	ctx, cancel := context.WithTimeout(t.Context(), 3*wait.Patience)
	defer cancel()
	c.create(cl, "orders", []int32{1, 2}, "remote.storage.enable=true")
	c.create(cl, "throttled", []int32{1, 2, 3}, "leader.replication.throttled.replicas=*")
	startLoad(c)
	transactional := c.Client(kgo.TransactionalID("forgotten"), kgo.TransactionTimeout(15*time.Minute))
	must.Succeed(t, transactional.BeginTransaction())
	must.Succeed(t, produce(ctx, transactional, "orders", 1))
	must.Succeed(t, transactional.EndTransaction(ctx, kgo.TryCommit))
	if topics, err := kadm.NewClient(cl).ListTopics(ctx, "missing"); err != nil || topics["missing"].Err == nil { // for the panel of errors
		t.Fatal(topics, err)
	}

	t.Log("a healthy cluster fills the dashboard, and raises no alert")
	for _, e := range expressions(t) {
		p.awaitData(e)
	}
	for _, r := range p.rules() {
		if r.Annotations["summary"] == "" || r.Annotations["action"] == "" {
			t.Errorf("%s needs a summary and an action", r.Name)
		}
		for _, metric := range regexp.MustCompile(`\b(highwater|kafka|process)_\w+`).FindAllString(r.Query, -1) {
			if !strings.Contains(metric, "_certificate_") { // this cluster has no TLS
				p.awaitData(metric)
			}
		}
	}
	p.awaitData(scale("kafka_consumergroup_lag_sum offset 11m")) // the rule for the lag has its history
	p.awaitCalm()

	t.Log("five faults at once")
	stopCrashing := c.failBeforeCommit("crashing", "orders")
	defer stopCrashing()
	c.commit(cl, "stopped", "orders", 0)
	must.Succeed(t, transactional.BeginTransaction())
	must.Succeed(t, produce(ctx, transactional, "orders", 1))
	must.Succeed(t, os.WriteFile(filepath.Join(disk, "ballast"), make([]byte, diskBytes/100*91), 0o644))
	// Broker 3 returns, but only gets one of these batches in each window of the quota.
	run(t, peer.Tool(peer.Highwater, "configs", "--bootstrap-server", c.Nodes[0].Addr(), "--alter", "--entity-type", "brokers", "--entity-name", "1",
		"--add-config", "leader.replication.throttled.rate=1"))
	c.Stop(c.Nodes[2])
	for range 100 {
		must.Succeed(t, produce(ctx, cl, "throttled", 1))
	}
	_, err := c.Nodes[2].Start()
	must.Succeed(t, err)
	p.awaitAlert("HighwaterDiskAlmostFull", "on "+c.http[0]+" has only")
	must.Succeed(t, os.Remove(filepath.Join(disk, "ballast")))
	p.awaitAlert("HighwaterTransactionStuck", "A transaction on 127.0.0.1")
	p.awaitAlert("HighwaterConsumerLagGrowing", "Group stopped keeps falling behind in orders")
	p.awaitAlert("HighwaterGroupKeepsRebalancing", "group crashing keep")
	p.awaitData(fmt.Sprintf(`highwater_ready{instance=%q} == 1`, c.http[2]))
	p.awaitAlert("HighwaterBrokerLagging", "Broker 3 of kafka is out of sync in 1 partitions")
	c.awaitInputs() // only now, because some series need a group that stays behind
	stopCrashing()

	t.Log("two of three controllers are gone")
	must.Succeed(t, c.Nodes[1].Kill())
	must.Succeed(t, c.Nodes[2].Kill())
	p.awaitAlert("HighwaterQuorumLost", "kafka has no active controller")
	p.awaitAlert("HighwaterNodeDown", c.http[1])
}

// failBeforeCommit lets one member after another join a group, read, and leave without a commit.
// It goes on until stop is called, because a new coordinator doesn't know the earlier members.
func (c *cluster) failBeforeCommit(group, topic string) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			member, err := c.NewClient(kgo.WithContext(ctx), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
			if err != nil {
				c.t.Error(err)
				return
			}
			member.PollFetches(ctx)
			select {
			case <-time.After(time.Second): // a pause saves CPU
			case <-ctx.Done():
			}
			member.Close()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
