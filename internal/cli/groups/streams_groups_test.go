package groups

import (
	"flag"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

var streamsTool = flag.String("streams-tool", "", "command of Kafka's kafka-streams-groups; records testdata/streams-groups with it")

// TestStreamsGroups compares the tool with the recorded output of Kafka's, for a group with tasks.
// Lines are sorted, because Kafka's tool prints them in the order of hash tables.
func TestStreamsGroups(t *testing.T) {
	t.Parallel()
	fixture.Scripts(t, "testdata/streams-groups", *streamsTool != "", func(t *testing.T) func([]string) string {
		v := clitest.Start(t, "group.streams.initial.rebalance.delay.ms=0", "group.streams.session.timeout.ms=600000", "group.streams.max.session.timeout.ms=600000")
		must := func(tool func(*tool.Env) int, in, args string) string {
			status, out := v.Run(t.Context(), tool, strings.NewReader(in), strings.Fields(args)...)
			if status != 0 {
				t.Fatal(out)
			}
			return out
		}
		for _, name := range []string{"app-r-repartition", "app-s-changelog", "foreign-changelog", "in"} {
			v.Create(name)
		}
		must(traffic.RunConsoleProducer, "a\nb\nc\n", "--topic in")
		must(RunConsumerGroups, "", "--group app --topic in --topic app-r-repartition --reset-offsets --to-offset 1 --execute")
		return func(words []string) string {
			switch words[0] {
			case "join":
				streamsHeartbeat(v, 0)
			case "leave":
				streamsHeartbeat(v, -1)
			case "topics": // after this broker has applied all earlier changes
				v.Create(words[1])
				must(traffic.RunConsoleProducer, "a\n", "--topic "+words[1])
				return must(admin.RunTopics, "", "--list --exclude-internal")
			default:
				return runStreams(v, words)
			}
			return ""
		}
	})
}

func runStreams(v *clitest.Node, args []string) string {
	var status int
	var out string
	if command := strings.Fields(*streamsTool); len(command) > 0 {
		c := exec.Command(command[0], slices.Concat(command[1:], []string{"--bootstrap-server", v.Addr}, args)...)
		printed, _ := c.Output() // the exit status is recorded
		status, out = c.ProcessState.ExitCode(), string(printed)
	} else {
		status, out = v.Run(v.T.Context(), RunStreamsGroups, nil, args...)
	}
	out = regexp.MustCompile(`\S+:\d+ \(1\) +`).ReplaceAllString(out, "{NODE} ")
	lines := strings.FieldsFunc(out, func(r rune) bool { return r == '\n' })
	slices.Sort(lines)
	return strings.Join(append(lines, fmt.Sprintln("exit", status)), "|\n")
}

func streamsHeartbeat(v *clitest.Node, epoch int32, moreChangelogs ...kmsg.TopicInfo) {
	v.T.Helper()
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch, req.ProcessID, req.RebalanceTimeoutMillis = "app", "m", epoch, new("p"), 60_000
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	if epoch == 0 {
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"app-r-repartition"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "in"}}},
			{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "app-r-repartition"}}, StateChangelogTopics: append([]kmsg.TopicInfo{{Topic: "app-s-changelog"}, {Topic: "foreign-changelog"}}, moreChangelogs...)},
		}}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(v.Addr), kgo.MaxVersions(nil))
	if err != nil {
		v.T.Fatal(err)
	}
	defer client.Close()
	if resp, err := req.RequestWith(v.T.Context(), client.SeedBrokers()[0]); err != nil || resp.ErrorCode != 0 {
		v.T.Fatalf("heartbeat: %+v, %v", resp, err)
	}
}
