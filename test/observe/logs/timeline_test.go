//go:build integration

package logs

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

func linksTo(t *testing.T, n peer.Node) *client.Links {
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: n.Addr()}})
	must.Succeed(t, err)
	links := client.NewLinks(a)
	t.Cleanup(links.Close)
	return links
}

// awaitTimeline waits until the timeline has each text, and none of those that begin with "!".
func awaitTimeline(t *testing.T, n peer.Node, texts ...string) (shown string) {
	t.Helper()
	reader := clusterview.Reader{Links: linksTo(t, n)}
	wait.For(t, "the timeline", func() error {
		got, err := reader.ReadTimeline(time.Time{})
		shown = ""
		for _, e := range got.Events {
			shown += fmt.Sprintf("%s %s %s>%s by %s %v\n", e.Action, e.Name, e.Old, e.New, e.Author.Address, e.Partitions)
		}
		for _, s := range got.Sources {
			shown += fmt.Sprintf("node %d answered: %v\n", s.Node, s.Error == "")
		}
		for _, text := range texts {
			if rest, absent := strings.CutPrefix(text, "!"); strings.Contains(shown, rest) == absent {
				return fmt.Errorf("want %q, got %v and:\n%s", text, err, shown)
			}
		}
		return err
	})
	return shown
}

func TestTimelineSurvivesController(t *testing.T) {
	t.Parallel()
	c := peer.NewCluster(t, 3, peer.Options{Software: peer.Highwater, Properties: append(withACLs,
		// Only the nodes are super users, so that ACLs can hide a topic from the test.
		"super.users=User:node", "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"sasl.mechanism.controller.protocol=PLAIN", "sasl.enabled.mechanisms=PLAIN",
		"listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=x user_node=x;",
	)})
	c.Start()
	c.Settle()
	first := c.Node(1)
	run := func(command string) {
		wait.For(t, command, func() error { return tool(first, command) })
		c.Settle()
	}
	run("topics --create --if-not-exists --topic orders --replica-assignment 1:2,2:3,3:1")
	run("topics --create --if-not-exists --topic payroll --replica-assignment 1:2,2:3,3:1")
	awaitTimeline(t, first, "create-topic orders (none)>3 by 127.0.0.1", "payroll")

	links := linksTo(t, first)
	wait.For(t, "the voters' reports through one broker", func() error {
		answer, err := calls.Timeline.Answer(links.Admin.Any("timeline", calls.Timeline.Request(timeline.Query{Controllers: true})))
		reports := timeline.ReportsOf(1, answer, err)
		if len(reports) != 3 || slices.ContainsFunc(reports, func(r timeline.Report) bool { return r.Events == nil }) {
			return fmt.Errorf("got %v", reports)
		}
		return nil
	})

	var loggers []peer.Node
	wait.Until(t, "the line of the change", func() bool {
		loggers = slices.DeleteFunc(c.Live(), func(n peer.Node) bool { return !strings.Contains(n.Output(), `create-topic topic="orders"`) })
		return len(loggers) > 0
	})
	if len(loggers) != 1 {
		t.Fatalf("%d nodes have logged the change", len(loggers))
	}
	wait.For(t, "a denial", func() error { return tool(first, "acls --add --deny-principal User:ANONYMOUS --topic payroll") })
	id := loggers[0].ID()
	c.Kill(loggers[0])
	shown := awaitTimeline(t, c.Live()[0], "create-topic orders (none)>3", fmt.Sprintf("\nfence %d", id), fmt.Sprintf("node %d answered: false", id),
		fmt.Sprintf("elect-controller  %d>", id), "elect-leader", "!create-topic payroll", "!{payroll")
	t.Log(shown)
	if strings.Count(shown, "create-topic orders") != 1 {
		t.Error("the topic's creation is repeated")
	}
}
