package groups

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
)

func TestLooksInternal(t *testing.T) {
	f := func(want bool, topics ...string) {
		t.Helper()
		for _, topic := range topics {
			if looksInternal("app", topic) != want {
				t.Errorf("%s: want %v", topic, want)
			}
		}
	}
	f(true, "app-s-changelog", "app-changelog", "app-v2-s-repartition", "app-j-subscription-registration-topic", "app-j-subscription-response-topic",
		"app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-1-topic")
	f(false, "app", "app-out", "apple-s-changelog", "my-app-s-changelog", "App-s-changelog", "app-s-changelog-copy", "app-s.changelog", "app-j-topic",
		"app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE--topic", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic")
}

func TestHasOneOwner(t *testing.T) {
	f := func(want bool, topics ...string) {
		t.Helper()
		for _, topic := range topics {
			if hasOneOwner("app", topic) != want {
				t.Errorf("%s: want %v", topic, want)
			}
		}
	}
	f(true, "app-changelog", "app-s-changelog", "app-j-subscription-response-topic", "app-KSTREAM-MAP-0000000001-repartition",
		"app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-1-topic")
	f(false, "app-v2-s-changelog", "app-v2-j-subscription-response-topic", "app-eu-v2-KSTREAM-MAP-0000000001-repartition",
		"app-v2-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-1-topic", "app-eu-v2-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-1-topic")
}

// TestStreamsReset checks which topics remain after each refusal and each reset.
func TestStreamsReset(t *testing.T) {
	t.Parallel()
	v, dir := clitest.Start(t, "offsets.topic.num.partitions=1"), t.TempDir()
	left := []string{"app-a-changelog", "app-b-repartition", "app-in-changelog", "app-mid-repartition", "app-out", "apple-a-changelog"}
	for _, name := range left {
		v.Create(name)
	}
	props := []client.Property{{Key: "bootstrap.servers", Value: v.Addr}, {Key: "group.id", Value: "app"}}
	admin, err := client.NewAdmin(t.Context(), io.Discard, props)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	f := func(wantStatus int, want, deleted string, args ...string) {
		t.Helper()
		args = append([]string{"--application-id", "app", "--input-topics", "app-in-changelog", "--intermediate-topics", "app-mid-repartition"}, args...)
		if status, out := v.Run(t.Context(), RunStreamsReset, nil, args...); status != wantStatus || !strings.Contains(out, want) {
			t.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
		left = slices.DeleteFunc(left, func(name string) bool { return name == deleted })
		got, err := admin.TopicNames()
		got = slices.DeleteFunc(got, func(name string) bool { return strings.HasPrefix(name, "__") })
		if err != nil || !slices.Equal(got, left) {
			t.Fatalf("after %q the topics are %q, want %q: %v", args, got, left, err)
		}
	}
	committed := func(want int) {
		t.Helper()
		if got, err := admin.GroupOffsets("app", true); err != nil || len(got) != want {
			t.Fatalf("got the offsets %v, want %d of them: %v", got, want, err)
		}
	}
	plan := func(text string) string { return "--from-file=" + tooltest.WriteIn(t, dir, "plan.csv", text) }
	f(0, "app-a-changelog", "", "--dry-run")
	f(1, "has no offset for app-in-changelog-0", "", plan("topic,partition,offset\n"))
	f(1, "line 2: app-out-0 is not a partition of --input-topics", "", plan("app-in-changelog,0,0\napp-out,0,0\n"))
	f(1, `line 1: the line is about group "other"`, "", plan("other,app-in-changelog,0,0\n"))
	f(1, "cannot be negative", "", "--to-datetime", "1969-12-31T23:59:59.999")
	f(1, "Undefined offset with no reset policy", "", "--shift-by", "1", "--command-config", tooltest.WriteIn(t, dir, "c", "auto.offset.reset=none"))
	f(1, "Found multiple arguments", "", "--application-id", "apple")
	committed(0)
	for _, list := range []string{"", ",", "app-out", "app-in-changelog", "app-a-changelog,apple-a-changelog"} {
		f(1, "Invalid topic specified", "", "--internal-topics", list)
	}
	committed(2)

	member, err := client.NewConsumer(t.Context(), io.Discard, append(props, client.Property{Key: "group.instance.id", Value: "one"}), client.Subscription{Topics: []string{"app-out"}})
	if err != nil {
		t.Fatal(err)
	}
	assigned, done := context.WithCancel(t.Context())
	member.OnAssigned = func(map[string][]int32) { done() }
	_ = member.Poll(assigned, 0)
	member.Close() // a static member stays in the group
	f(1, "is still active and has following members: [(memberId=one-", "")
	f(0, "--force would delete all active members", "", "--force", "--dry-run")
	f(1, "is still active", "")
	f(0, "Force deleting all active members", "app-a-changelog", "--force", "--internal-topics", "app-a-changelog,,app-a-changelog")
	f(0, "Deleting inferred internal topics [app-b-repartition]\nDone.", "app-b-repartition")
}

// resets returns a function that resets the application "app" and checks the result.
func resets(v *clitest.Node) func(wantStatus int, want string, args ...string) {
	return func(wantStatus int, want string, args ...string) {
		v.T.Helper()
		args = append([]string{"--application-id", "app"}, args...)
		if status, out := v.Run(v.T.Context(), RunStreamsReset, nil, args...); status != wantStatus || !strings.Contains(out, want) {
			v.T.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
}

func TestStreamsResetSparesOtherApplications(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.num.partitions=1")
	for _, name := range []string{"app-v2-s-changelog", "app-v20-changelog", "in"} {
		v.Create(name)
	}
	for _, group := range []string{"app", "app-v2", "app-v20"} { // a topic of app-v20 would need a store's name
		if status, out := v.Run(t.Context(), RunStreamsReset, nil, "--application-id", group, "--input-topics", "in", "--internal-topics", "none"); !strings.Contains(out, "Done.") {
			t.Fatalf("the commit for %s ended with %d and printed\n%s", group, status, out)
		}
	}
	f := resets(v)
	const want = "Leaving out app-v2-s-changelog, which may belong to the group app-v2. To delete it, name it in --internal-topics.\n" +
		"No input or intermediate topics specified. Skipping seek.\nDeleting inferred internal topics [app-v20-changelog]\nDone."
	f(0, want, "--dry-run")
	f(0, want)
	f(0, "Deleting specified internal topics [app-v2-s-changelog]\nDone.", "--internal-topics", "app-v2-s-changelog")
}

// The group of another application may be in the partition that is offline.
func TestStreamsResetNeedsAllCoordinators(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.num.partitions=2")
	v.Create("b-v2-s-changelog")
	v.CreateHalfOffline("__consumer_offsets")
	status, out := v.Run(t.Context(), RunStreamsReset, nil, "--application-id", "b") // in partition 0
	if status == 0 || !strings.Contains(out, "__consumer_offsets-1 has no leader") || v.Image().Topic("b-v2-s-changelog") == nil {
		t.Errorf("status %d: %s", status, out)
	}
}

func TestStreamsResetWithStreamsProtocol(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.num.partitions=1", "group.streams.session.timeout.ms=600000", "group.streams.max.session.timeout.ms=600000")
	for _, name := range []string{"app-r-repartition", "app-s-changelog", "app-by-key-changelog", "foreign-changelog", "in"} {
		v.Create(name)
	}
	f := resets(v)
	f(1, "may belong to another application: [app-by-key-changelog]", "--dry-run") // waits for the coordinator
	streamsHeartbeat(v, 0, kmsg.TopicInfo{Topic: "app-by-key-changelog"})
	f(1, "is still active and has following members: [(memberId=m,")
	f(0, "--force would delete all active members", "--force", "--dry-run")
	f(1, "is still active")
	f(0, "Deleting specified internal topics [app-s-changelog]\nDone.", "--force", "--input-topics", "in", "--internal-topics", "app-s-changelog")
	f(0, "app-by-key-changelog", "--dry-run") // the topology has it
}

func TestStreamsResetWithoutStreamsProtocol(t *testing.T) {
	t.Parallel()
	resets(clitest.Start(t, "offsets.topic.num.partitions=1", "group.coordinator.rebalance.protocols=classic,consumer"))(0, "Done.")
}

// The group of another application may have expired, or be hidden from the user.
func TestStreamsResetDeletesNoTopicOnAGuess(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "offsets.topic.num.partitions=1")
	own := []string{"app-by-key-changelog", "app-by-key-repartition", "app-counts-changelog", "app-KSTREAM-REDUCE-STATE-STORE-0000000003-changelog"}
	others := []string{"app-v2-counts-changelog", "app-v2-KSTREAM-REDUCE-STATE-STORE-0000000003-changelog"}
	for _, name := range slices.Concat(own, others, []string{"in"}) {
		v.Create(name)
	}
	exist := func(want bool, names ...string) {
		t.Helper()
		for _, name := range names {
			if (v.Image().Topic(name) != nil) != want {
				t.Fatalf("%s exists: %v", name, !want)
			}
		}
	}
	f := resets(v)
	f(1, "Done.", "--input-topics", "app-by-key-repartition", "--internal-topics", "none")  // the group reads it
	f(1, "Done.", "--input-topics", "app-v2-counts-changelog", "--internal-topics", "none") // and this input
	const doubt = "may belong to another application: [app-v2-KSTREAM-REDUCE-STATE-STORE-0000000003-changelog, app-v2-counts-changelog]."
	f(1, doubt, "--input-topics", "in")
	f(1, doubt, "--input-topics", "in", "--dry-run")
	exist(true, slices.Concat(own, others)...)

	// Follow the advice.
	_, out := v.Run(t.Context(), RunStreamsReset, nil, "--application-id", "app", "--input-topics", "in")
	_, list, _ := strings.Cut(out, "--internal-topics app-")
	list, _, _ = strings.Cut(list, "\n")
	if strings.Contains(out, "Reset-offsets") {
		t.Errorf("the refusal came after the reset:\n%s", out)
	}
	f(0, "Deleting specified", "--input-topics", "in", "--internal-topics", "app-"+list)
	exist(false, own...)
	exist(true, others...)
}
