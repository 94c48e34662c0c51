//go:build integration

package scenarios

import (
	"flag"
	"fmt"
	"log"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var withKafka = flag.Bool("kafka", false, "also run each scenario on Apache Kafka, and compare")

// jvm runs java/Client.java and Kafka's tools.
var jvm *peer.Tools

func TestMain(m *testing.M) {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "how long to wait for each expectation")
	var err error
	if jvm, err = peer.StartTools("java/Client.java", "java/Load.java"); err != nil {
		log.Fatal(err)
	}
	m.Run()
	if err := jvm.Close(); err != nil {
		log.Fatal(err)
	}
}

// eachELR runs a test without and with ELR. With -short, only TestFailures also runs without,
// because its expectations differ the most.
func eachELR(t *testing.T, test func(t *testing.T, elr bool)) {
	if !*withKafka {
		t.Parallel()
	}
	for _, elr := range []bool{false, true} {
		if !elr && testing.Short() && t.Name() != "TestFailures" {
			continue
		}
		t.Run(fmt.Sprint("elr=", elr), func(t *testing.T) {
			if !*withKafka {
				t.Parallel()
			}
			test(t, elr)
		})
	}
}

// play runs a scenario on each software, and compares the results.
func play(t *testing.T, scenario func(*cluster)) {
	eachELR(t, func(t *testing.T, elr bool) {
		on := func(s peer.Software) (results []string) {
			t.Run(string(s), func(t *testing.T) {
				c := newCluster(t, s, elr)
				scenario(c)
				results = c.results
			})
			return results
		}
		ours := on(peer.Highwater)
		if !*withKafka {
			return
		}
		theirs := on(peer.Kafka)
		if ours == nil || theirs == nil {
			return // one has failed, or -run has left it out
		}
		if !slices.Equal(ours, theirs) {
			t.Fatalf("the results differ\nHighwater:\n%s\n\nKafka:\n%s", strings.Join(ours, "\n"), strings.Join(theirs, "\n"))
		}
		t.Logf("%d results are the same as Kafka's", len(ours))
	})
}

// ask runs a command of java/Client.java.
func (c *cluster) ask(command string) string {
	c.t.Helper()
	r := jvm.Must(c.t, "Client", "", append([]string{c.servers}, strings.Fields(command)...)...)
	if r.Exit != 0 {
		c.t.Fatalf("%s: exit status %d\n%s%s", command, r.Exit, r.Stderr, tail(r.Log))
	}
	return r.Stdout
}

// must runs a command that can't be repeated. The client retries retriable errors itself.
func (c *cluster) must(command string) {
	c.t.Helper()
	if got := c.ask(command); got != "ok" {
		c.t.Fatalf("%s: %s", command, got)
	}
}

// until repeats an attempt until it succeeds, and returns its last result.
func (c *cluster) until(what string, attempt func() (string, bool)) (got string) {
	c.t.Helper()
	wait.For(c.t, what, func() error {
		var ok bool
		if got, ok = attempt(); !ok {
			return fmt.Errorf("still got: %s", got)
		}
		return nil
	})
	return got
}

// await repeats a command until its whole answer matches a regular expression. It is for answers
// that may differ between runs, so they are not compared with Kafka's.
func (c *cluster) await(command, pattern string) string {
	c.t.Helper()
	want := regexp.MustCompile("^(?:" + pattern + ")$")
	got := c.until(command+": want "+pattern, func() (string, bool) {
		got := c.ask(command)
		return got, want.MatchString(got)
	})
	c.t.Logf("%s %s: %s", time.Now().Format("15:04:05.0"), command, got)
	return got
}

// expect repeats a command until it gives the wanted answer.
func (c *cluster) expect(command, want string) {
	c.t.Helper()
	c.note(command + ": " + c.await(command, regexp.QuoteMeta(want)))
}

// note adds a result to those that are compared with Kafka's.
func (c *cluster) note(result string) { c.results = append(c.results, result) }

// byELR chooses the expectation for this cluster.
func (c *cluster) byELR(without, with string) string {
	if c.elr {
		return with
	}
	return without
}

// load starts an application that writes and reads an empty topic. The returned function stops it,
// and checks that it saw no error and that the topic has each record once and in order.
func (c *cluster) load(topic string, partitions int) (finish func()) {
	c.t.Helper()
	c.must(fmt.Sprintf("load %s %d", topic, partitions))
	c.progress()
	return func() {
		c.t.Helper()
		c.progress()
		records := c.await("finish", `load:0-\d+`)
		for p := range partitions {
			c.await(fmt.Sprintf("read %s %d", topic, p), records)
		}
	}
}

// progress waits until the load has written, read and committed a new record in every partition.
func (c *cluster) progress() {
	c.t.Helper()
	c.must("mark")
	c.expect("progress", "ok")
}

func tail(s string) string { return s[max(len(s)-4000, 0):] }
