package manifest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// clusterOf returns the cluster that some files describe.
func clusterOf(t *testing.T, text string) *Cluster {
	t.Helper()
	c, f := &Cluster{Topics: map[string]*LiveTopic{}, Brokers: []int32{1, 2, 3}, Logins: Logins{Self: "admin"}}, read(text)
	if f.Errors != nil {
		t.Fatal(f.Errors)
	}
	for _, s := range NewPlan(f, c, Options{}).Steps {
		take(c, f, s)
	}
	return c
}

// expect compares a plan with its steps in their order, and with a part of its sentences.
func expect(t *testing.T, c *Cluster, text string, o Options, wantSteps, wantSaid string) {
	t.Helper()
	f := read(text)
	p := NewPlan(f, c, o)
	var steps []string
	for _, stage := range p.Stages() {
		for _, s := range stage {
			line := string(s.Action) + " " + s.Topic + s.User
			if s.ACL != (ACL{}) {
				line += " " + s.ACL.Name
			}
			for _, x := range s.Changes {
				line += " " + x.Key
			}
			steps = append(steps, line)
		}
	}
	said := ""
	for kind, list := range map[string]any{"note": p.Notes, "error": p.Errors, "refusal": p.Refusals, "doubt": p.Doubts} {
		if text := fmt.Sprint(list); text != "[]" {
			said += kind + ": " + text[1:]
		}
	}
	if got := strings.Join(steps, ", "); f.Errors != nil || got != wantSteps || !strings.Contains(said, wantSaid) || (wantSaid == "" && said != "") {
		t.Errorf("got  %s\nwant %s\nsaid %s\nwant %s\n%v", got, wantSteps, said, wantSaid, f.Errors)
	}
}

const scram = "authentication: {type: scram-sha-512}, "

func reads(topic string) string {
	name, isPrefix := strings.CutSuffix(topic, "…")
	return withRules(fmt.Sprintf("{resource: {type: topic, name: %s, patternType: %s}, operation: Read}", name, map[bool]string{false: "literal", true: "prefix"}[isPrefix]))
}

func TestTopics(t *testing.T) {
	f := func(before, after, steps, said string) {
		t.Helper()
		expect(t, clusterOf(t, topicFile("a", before)), topicFile("a", after), Options{}, steps, said)
	}
	f("partitions: 3, replicas: 2", "", "", "")
	f("", "replicas: 4", "change-replicas a", "error: f.yaml, line 4: topic a can't get 4 replicas")
	f("partitions: 3", "partitions: 2", "", "error: f.yaml, line 4: topic a has 3 partitions")
	f("config: {cleanup.policy: 'compact,delete', min.cleanable.dirty.ratio: '1.0'}", "config: {cleanup.policy: 'compact, delete', min.cleanable.dirty.ratio: 1}", "", "")
	f("replicas: 1, config: {segment.ms: 5}", "partitions: 2, replicas: 3, config: {min.insync.replicas: 2}",
		"change-configs a segment.ms, add-partitions a, change-replicas a, change-configs a min.insync.replicas", "")
	f("replicas: 3, config: {min.insync.replicas: 2}", "replicas: 1, config: {min.insync.replicas: 1}", "change-configs a min.insync.replicas, change-replicas a", "")

	c := clusterOf(t, topicFile("a", "replicas: 3, config: {leader.replication.throttled.replicas: '0:1'}"))
	expect(t, c, topicFile("a", ""), Options{}, "change-configs a leader.replication.throttled.replicas", "")
	c.Moves = true
	expect(t, c, topicFile("a", ""), Options{}, "", "")
	c.Topics["a"].Moving = true
	expect(t, c, topicFile("a", "replicas: 3, config: {min.insync.replicas: 2}"), Options{}, "change-replicas a, change-configs a min.insync.replicas", "still moving")
}

func TestPrune(t *testing.T) {
	c := clusterOf(t, topicFile("a1", "")+topicFile("a2", "")+topicFile("b", "")+topicFile("__x", "")+
		userFile("a1", "authentication: {type: tls}, "+reads("b"))+userFile("a2", scram)+userFile("admin", scram)+userFile("b", scram))
	o := Options{Prune: []string{"a", "_"}}
	paused := annotated(topicFile("a2", ""), "strimzi.io/managed: 'false'") + annotated(userFile("a2", ""), "strimzi.io/pause-reconciliation: 'true'")
	expect(t, c, paused, o, "delete-topic a1, remove-acl CN=a1 b", "note: user admin is in no file, but stays")
	expect(t, c, "", Options{Prune: []string{"b"}}, "remove-credential b, delete-topic b", "refusal: The files have no topic")
}

func TestUsers(t *testing.T) {
	f := func(before, after, steps string) {
		t.Helper()
		expect(t, clusterOf(t, userFile("u", before)), userFile("u", after), Options{}, steps, "")
	}
	f(reads("a"), scram+reads("b"), "remove-acl u a, add-acl u b, set-password u")
	f(reads("ab"), reads("a…"), "add-acl u a, remove-acl u ab") // its application never stops
	f(reads("a…"), reads("ab"), "add-acl u ab, remove-acl u a")
	f(scram+reads("a"), "authentication: {type: tls}, "+reads("a"), "remove-credential u, remove-acl u a, add-acl CN=u a")
	f("quotas: {producerByteRate: 5}, "+reads("a"), "quotas: {consumerByteRate: 5}", "change-quotas u consumer_byte_rate, remove-acl u a, change-quotas u producer_byte_rate")

	c := clusterOf(t, userFile("u", scram))
	expect(t, c, userFile("u", scram+reads("a")), Options{UpdatePasswords: true}, "update-password u, add-acl u a", "")
	c.User("u").Mechanisms = []string{Scram256}
	expect(t, c, userFile("u", ""), Options{}, "", "note: user u keeps its credential for SCRAM-SHA-256")
	c.NoAuthorizer = true
	expect(t, c, userFile("u", reads("a")), Options{}, "", "the cluster has no authorizer")
}

func TestGuards(t *testing.T) {
	onCluster := func(op string) string { return withRules("{resource: {type: cluster}, operation: " + op + "}") }
	c := clusterOf(t, userFile("admin", scram+reads("ab"))+userFile("node", scram+onCluster("All"))+userFile("super", scram))
	c.Logins.NodeMechanisms = []string{Scram512}
	const refusal = "refusal: f.yaml, line 1: user "
	expect(t, c, userFile("admin", reads("ab")), Options{}, "remove-credential admin", refusal+"admin")
	expect(t, c, userFile("admin", scram), Options{}, "remove-acl admin ab", refusal+"admin")
	expect(t, c, userFile("admin", scram+reads("a…")), Options{UpdatePasswords: true}, "add-acl admin a, remove-acl admin ab", "note: user admin keeps its password")
	expect(t, c, userFile("admin", "authentication: {type: tls}"), Options{}, "", "note: user admin is in no file, but stays")
	expect(t, c, userFile("node", scram), Options{}, "remove-acl node kafka-cluster", refusal+"node")
	expect(t, c, userFile("node", scram+onCluster("ClusterAction")), Options{}, "add-acl node kafka-cluster, remove-acl node kafka-cluster", "")
	expect(t, c, userFile("super", ""), Options{}, "remove-credential super", refusal+"super")
	expect(t, c, userFile("other", ""), Options{Prune: []string{"node", "super"}}, "", "a user without ACLs may be theirs")
	c.Logins = Logins{}
	expect(t, c, userFile("admin", reads("ab")), Options{}, "remove-credential admin", "doubt: The cluster doesn't say")

	c = clusterOf(t, topicFile("a", "")+userFile("v", reads("b")))
	c.Logins.MayAllowEveryone = true
	expect(t, c, userFile("u", onCluster("Describe")), Options{}, "add-acl u kafka-cluster", "locks out the nodes")
	expect(t, c, topicFile("a", "")+userFile("u", reads("a")), Options{}, "add-acl u a", "topic a locks this command out")
	c.Visible = []string{"b"} // so admin is a super user
	expect(t, c, topicFile("a", "")+userFile("u", reads("a")), Options{}, "add-acl u a", "")
	c.AddACL("User:*", topicACL("b", kmsg.ACLOperationDescribe))
	expect(t, c, topicFile("a", "")+userFile("u", reads("a")), Options{}, "add-acl u a", "topic a locks this command out")
}

// The nodes' user may be a super user that has ACLs too, and then looks like any other.
func TestNodesUserWithACLs(t *testing.T) {
	c := clusterOf(t, userFile("node", scram+reads("a"))+userFile("team", scram+reads("a"))+userFile("idle", scram))
	c.Logins.NodeMechanisms = []string{Scram512}
	other, all := userFile("other", ""), Options{Prune: []string{"node", "team", "idle"}}
	const refusal = "refusal: The nodes log in with SCRAM"
	expect(t, c, other, Options{Prune: []string{"node"}}, "remove-credential node, remove-acl node a", refusal)
	expect(t, c, userFile("node", reads("a")), Options{}, "remove-credential node", refusal)
	expect(t, c, userFile("node", scram+reads("a")), Options{UpdatePasswords: true}, "update-password node", refusal)
	expect(t, c, userFile("team", scram), Options{}, "remove-acl team a", "")

	c.Logins.NodeUsers = []string{"node"}
	expect(t, c, other, all, "remove-credential idle, remove-credential team, remove-acl team a", "note: user node is in no file, but stays")
	expect(t, c, userFile("node", reads("a")), Options{}, "remove-credential node", "refusal: f.yaml, line 1: user node")
	c.Logins.NodeUsers = []string{"nodes"}
	expect(t, c, other, Options{}, "", "error: --node-user names nodes")

	c.Logins.NodeUsers, c.Logins.NodeMechanisms = nil, []string{Scram256}
	expect(t, c, other, Options{Prune: []string{"team"}}, "remove-credential team, remove-acl team a", "")
}

func TestWhatNeedsForce(t *testing.T) {
	key := kafka.TopicPartition{Topic: "a"}
	logs := func(end int64) preview.Logs {
		return preview.Logs{Starts: map[kafka.TopicPartition]int64{key: 5}, Ends: map[kafka.TopicPartition]int64{key: end}}
	}
	f := func(after, defaultAge string, l preview.Logs, want bool) {
		t.Helper()
		c := clusterOf(t, topicFile("a", "config: {retention.ms: 5000}"))
		c.Topics["a"].InForce["cleanup.policy"] = "delete"
		if defaultAge != "" {
			c.Defaults = map[string]string{"retention.ms": defaultAge}
		}
		e := NewPlan(read(topicFile("a", "config: {"+after+"}")), c, Options{}).Effects[0]
		if got := e.Consequence(time.UnixMilli(9000), c.Partitions("a"), l, func([]string) string { return "" }); got.Deletes != want {
			t.Errorf("%s: %+v", after, got)
		}
	}
	f("retention.ms: 6000", "", logs(6), false)
	f("retention.ms: 4000", "", logs(6), true)
	f("retention.ms: 4000", "", logs(5), false)
	f("retention.ms: 4000", "", preview.Logs{}, true)
	f("retention.ms: 5000, cleanup.policy: compact", "", logs(6), true)
	f("retention.ms: 5000, unclean.leader.election.enable: true", "", logs(6), false)
	f("", "-1", logs(6), false)
	f("", "4000", logs(6), true)
	f("", "", logs(6), true)
}

func TestMistypedClusterPrunesNothing(t *testing.T) {
	text := topicFile("a1, labels: {strimzi.io/cluster: live}", "") + topicFile("a2", "")
	for name, errors := range map[string]int{"live": 0, "life": 1} {
		f := &Files{OnlyCluster: name}
		f.Read("f.yaml", []byte(text))
		if p := NewPlan(f, clusterOf(t, text), Options{Prune: []string{"a"}}); len(p.Errors) != errors {
			t.Errorf("%s: %v", name, p.Errors)
		}
	}
}

func TestAdministratorKeepsItsPassword(t *testing.T) {
	c := clusterOf(t, userFile("root", scram))
	expect(t, c, userFile("root", "authentication: {type: tls}"), Options{}, "remove-credential root", "doubt: User root loses its password")
}

// A job that prunes always has --force, so a doubt would not stop it.
func TestPruneSparesAdministrator(t *testing.T) {
	c := clusterOf(t, userFile("admin", scram)+userFile("app", scram+reads("a")))
	c.Logins.Self = "ci"
	o := Options{Prune: []string{"a"}}
	expect(t, c, userFile("app", scram+reads("a")), o, "remove-credential admin", "refusal: User admin")
	expect(t, c, annotated(userFile("admin", ""), "strimzi.io/managed: 'false'"), o, "remove-credential app, remove-acl app a", "")
	c.NoAuthorizer = true // nobody is a super user
	expect(t, c, annotated(userFile("app", ""), "strimzi.io/managed: 'false'"), o, "remove-credential admin", "")
}

// export and --prune take the users with a prefix, and no others.
func TestUsersOfPrefix(t *testing.T) {
	c := clusterOf(t, "")
	for _, name := range []string{"CN=Cart", "CN=shop", "CN=store", "Cash", "shop", "shop2"} {
		c.AddACL("User:"+name, topicACL("a", kmsg.ACLOperationRead))
	}
	f := func(prefix, wantPruned, wantExported string) {
		t.Helper()
		var pruned []string
		for _, s := range NewPlan(read(""), c, Options{Prune: []string{prefix}}).Steps {
			pruned = append(pruned, s.User)
		}
		text, _, err := Export(c, prefix)
		exported := sortedKeys(read(string(text)).Users)
		if err != nil || strings.Join(pruned, " ") != wantPruned || strings.Join(exported, " ") != wantExported {
			t.Errorf("%s: pruned %q, exported %q: %v", prefix, pruned, exported, err)
		}
	}
	f("sh", "CN=shop shop shop2", "CN=shop shop shop2")
	f("C", "CN=Cart Cash", "CN=Cart Cash")
	f("CN=", "CN=Cart CN=shop CN=store", "CN=Cart CN=shop CN=store shop") // CN=shop owns shop too
	f("CN=st", "CN=store", "CN=store")
	f("CN=sh", "CN=shop", "CN=shop shop")
}
