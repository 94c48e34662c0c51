//go:build integration

package drills

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var side = flag.String("side", "", "run only kafka or only highwater")

func init() {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "how long a drill waits for each step")
}

// maxDelay is how much later than Kafka a partition or a node may be back.
const maxDelay = 30 * time.Second

// drill is one disaster.
type drill struct {
	name  string
	setup setup
	quick bool // it also runs with -short
	// run gets a running cluster. It causes the disaster, and calls bringBack at least once.
	run func(*cluster)
}

// outcome is what came of one attempt to bring a cluster back.
type outcome struct {
	failure  error         // why the cluster isn't back
	writable time.Duration // from the start of the nodes until every partition took a write
	inSync   time.Duration // until every running replica was in sync
	commands []string      // what the operator had to run
	excuse   string        // why commands are allowed; see remedy
	served   []string      // the acknowledged records that a consumer got
	lost     []string      // the others
	required []string      // the acknowledged records that the drill has not given up
}

func TestDrills(t *testing.T) {
	sides := []peer.Software{peer.Kafka, peer.Highwater}
	switch only := peer.Software(*side); {
	case slices.Contains(sides, only):
		sides = []peer.Software{only}
	case only != "":
		t.Fatalf("-side is %q; want kafka or highwater", only)
	case testing.Short():
		sides = []peer.Software{peer.Highwater}
	}
	for _, d := range slices.Concat(recoveries, tears, restores, incidents, lostMarkers) {
		if testing.Short() && !d.quick {
			continue
		}
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			var floor []outcome
			for _, software := range sides {
				t.Run(string(software), func(t *testing.T) {
					c := newCluster(t, software, d.setup)
					d.run(c)
					if software == peer.Kafka {
						floor = c.outcomes
					}
					judge(t, c, floor)
				})
			}
		})
	}
}

// judge checks the outcomes of one side. floor has Kafka's, if that side has run.
func judge(t *testing.T, c *cluster, floor []outcome) {
	if len(c.outcomes) == 0 {
		t.Fatal("the drill never brought the cluster back")
	}
	for i, o := range c.outcomes {
		faults := o.faults() // on Kafka's side, they mean that the drill demands too much
		if c.software == peer.Highwater && i < len(floor) {
			faults = append(faults, o.worseThan(floor[i])...)
		}
		for _, fault := range faults {
			t.Errorf("recovery %d: %s", i+1, fault)
		}
	}
}

// faults returns what is wrong with an outcome, whatever the other side did.
func (o outcome) faults() (faults []string) {
	if lost := without(o.required, o.served); len(lost) > 0 {
		faults = append(faults, "intact records are not served: "+summary(lost))
	}
	if len(o.commands) > 0 && o.excuse == "" {
		faults = append(faults, fmt.Sprintf("it needed commands: %q", o.commands))
	}
	return faults
}

// worseThan returns where an outcome is below Kafka's.
func (o outcome) worseThan(kafka outcome) (faults []string) {
	if lost := without(kafka.served, o.served); len(lost) > 0 {
		faults = append(faults, "only Kafka serves "+summary(lost))
	}
	if waitedForOperator := len(o.commands) > 0; waitedForOperator {
		return faults
	}
	if o.writable > kafka.writable+maxDelay {
		faults = append(faults, fmt.Sprintf("it took writes after %v, and Kafka after %v", o.writable, kafka.writable))
	}
	if o.inSync > kafka.inSync+maxDelay {
		faults = append(faults, fmt.Sprintf("it was in sync after %v, and Kafka after %v", o.inSync, kafka.inSync))
	}
	return faults
}

func (o outcome) String() string {
	parts := []string{fmt.Sprintf("writable after %.0f s, in sync after %.0f s", o.writable.Seconds(), o.inSync.Seconds())}
	if o.failure != nil {
		parts = []string{"not back"}
	}
	parts = append(parts, fmt.Sprintf("serves %d records", len(o.served)))
	if len(o.lost) > 0 {
		parts = append(parts, "lost "+summary(o.lost))
	}
	if len(o.commands) > 0 {
		parts = append(parts, fmt.Sprintf("needed %q", o.commands))
	}
	return strings.Join(parts, "; ")
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

func summary(records []string) string {
	return fmt.Sprintf("%d (%s … %s)", len(records), records[0], records[len(records)-1])
}

func TestVerdicts(t *testing.T) {
	both := []string{"a", "b"}
	kafka := outcome{writable: time.Second, inSync: time.Second, served: both}
	f := func(o outcome, want string) {
		t.Helper()
		if got := strings.Join(append(o.faults(), o.worseThan(kafka)...), "; "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(outcome{served: both, writable: 31 * time.Second}, "")
	f(outcome{served: both, writable: 32 * time.Second}, "it took writes after 32s, and Kafka after 1s")
	f(outcome{served: both, inSync: 32 * time.Second}, "it was in sync after 32s, and Kafka after 1s")
	f(outcome{served: []string{"a", "c"}}, "only Kafka serves 1 (b … b)")
	f(outcome{served: both, required: []string{"c"}}, "intact records are not served: 1 (c … c)")
	f(outcome{served: both, commands: []string{"elect"}}, `it needed commands: ["elect"]`)
	f(outcome{served: both, commands: []string{"elect"}, excuse: "a guard", writable: time.Minute}, "")
}
