package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/must"
)

func resource(kind, name, spec string) string {
	return fmt.Sprintf("---\napiVersion: kafka.strimzi.io/v1\nkind: %s\nmetadata: {name: %s}\nspec: {%s}\n", kind, name, spec)
}

func expectApply(t *testing.T, v *clitest.Node, stdin io.Reader, status int, want string, args ...string) {
	t.Helper()
	if got, out := v.Run(t.Context(), lookup("apply").Run, stdin, args...); got != status || !strings.Contains(out, want) {
		t.Errorf("%q: status %d, want %d and %q:\n%.2000s", args, got, status, want, out)
	}
}

func TestApplyReadsPaths(t *testing.T) {
	t.Parallel()
	v, dir := clitest.Start(t), t.TempDir()
	f := func(status int, want string, args ...string) {
		t.Helper()
		expectApply(t, v, strings.NewReader(resource("KafkaTopic", "piped", "")), status, want, args...)
	}
	for _, sub := range []string{"shop", ".git", "empty"} {
		must.Succeed(t, os.Mkdir(filepath.Join(dir, sub), 0o755))
	}
	file := tooltest.WriteIn(t, dir, "shop/a.YML", resource("KafkaTopic", "a", ""))
	tooltest.WriteIn(t, dir, ".git/b.yaml", "{")
	tooltest.WriteIn(t, dir, "README.md", "{")
	must.Succeed(t, os.Symlink(dir, filepath.Join(dir, "shop/loop")))
	must.Succeed(t, os.Symlink("nowhere", filepath.Join(dir, "shop/notes.txt")))
	f(2, "the input is empty", "--dry-run", os.DevNull)
	f(1, "2 to create", "--dry-run", dir, file, "-")
	f(2, "add --dry-run or --yes", "-")
	f(2, "has no file that ends in .yaml", dir+"/empty")
	f(2, "no such file", dir, dir+"/missing")
	f(2, "name the files", "--yes")
	f(2, "a prefix that isn't empty", dir, "--prune", "")
	tooltest.WriteIn(t, dir, "u.yaml", resource("KafkaUser", "u", "authentication: {type: scram-sha-512}"))
	f(1, "+ password", dir, "--dry-run")
	f(2, "u.yaml, line 2: user u needs a password", dir, "--yes")
	tooltest.WriteIn(t, dir, "u.yaml", resource("KafkaUser", "../u", "authentication: {type: scram-sha-512}"))
	f(2, "outside of --secrets", dir, "--yes", "--secrets", dir+"/empty")
	if v.Image().Topic("a") != nil {
		t.Error("a topic was created, although a user had a mistake")
	}
}

// lateYes changes something while the question is open.
type lateYes func()

func (meanwhile lateYes) Read(p []byte) (int, error) {
	meanwhile()
	return copy(p, "y\n"), nil
}

func TestApplyAsks(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	file := tooltest.WriteIn(t, t.TempDir(), "a.yaml", resource("KafkaTopic", "a", "partitions: 2"))
	expectApply(t, v, strings.NewReader(""), 1, "In a script, use --yes", file)
	expectApply(t, v, lateYes(func() { v.Create("a") }), 2, "the cluster has changed", file)
	expectApply(t, v, lateYes(func() {}), 0, "partitions: 1 -> 2", file)

	file = tooltest.WriteIn(t, t.TempDir(), "a.yaml", resource("KafkaTopic", "a", "config: {retention.ms: 1000}"))
	firstRecord := func() { v.Run(t.Context(), lookup("console-producer").Run, strings.NewReader("x\n"), "--topic", "a") }
	expectApply(t, v, lateYes(firstRecord), 2, "the cluster has changed", file)
}

func TestApplyCantTellWithoutDescribe(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	file := tooltest.WriteIn(t, t.TempDir(), "a.yaml", resource("KafkaTopic", "a", ""))
	v.Until("ops", lookup("apply").Run, "--dry-run "+file, "the login needs Describe on the topic")
}

// The guards need configs of the brokers, one of which has a hidden value.
func TestApplyKnowsTheNodes(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name="+config.StandardAuthorizer, "allow.everyone.if.no.acl.found=true", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512")
	v.Expect("Completed", lookup("configs").Run, "--alter", "--user", "node", "--add-config", "SCRAM-SHA-512=[password=p]")
	f := func(text string, status int, want string, args ...string) {
		t.Helper()
		expectApply(t, v, strings.NewReader(text), status, want, append(args, "-", "--yes")...)
	}
	f(resource("KafkaTopic", "a", ""), 0, "user node is in no file, but stays", "--prune", "n")
	f(resource("KafkaUser", "node", ""), 1, "may be theirs", "--force")
	f(resource("KafkaUser", "node", "authentication: {type: scram-sha-512}, authorization: {type: simple, acls: [{resource: {type: group, name: g}, operations: [Read]}]}"), 0, "now matches")
	v.Expect("Completed", lookup("configs").Run, "--alter", "--user", "newt", "--add-config", "SCRAM-SHA-512=[password=p]")
	f(resource("KafkaTopic", "a", ""), 1, "with --node-user", "--prune", "n", "--force")
	f(resource("KafkaTopic", "a", ""), 1, "User newt is in no file, and has no ACLs", "--prune", "n", "--node-user", "node", "--force")
	f(resource("KafkaUser", "newt", "authentication: {type: scram-sha-512}, authorization: {type: simple, acls: [{resource: {type: group, name: g}, operations: [Read]}]}"), 0, "now matches")
	f(resource("KafkaTopic", "a", ""), 0, "- user newt", "--prune", "n", "--node-user", "node", "--force")
	f("kind: Secret", 1, "The files have no topic", "--prune", "a", "--force")
	f(resource("KafkaUser", "node", ""), 1, "--node-user names it", "--force", "--node-user", "node")
	first := resource("KafkaUser", "ANONYMOUS", "authorization: {type: simple, acls: [{resource: {type: cluster}, operations: [All]}]}")
	f(first, 1, "locks out the nodes")
	f(first, 0, "now matches", "--force")
}

func TestApplyRemovesAForgottenThrottle(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a", "leader.replication.throttled.replicas=0:1")
	v.Expect("Completed", lookup("configs").Run, "--alter", "--broker", "1", "--add-config", "leader.replication.throttled.rate=1000")
	expectApply(t, v, strings.NewReader(resource("KafkaTopic", "a", "")), 0, "now matches", "-", "--yes")
	if out := v.Expect("", lookup("configs").Run, "--describe", "--broker", "1"); strings.Contains(out, "throttled") {
		t.Error(out)
	}
}

func TestApplyAsksTheRulesFirst(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "highwater.topic.rules.max.partitions=2")
	files := resource("KafkaTopic", "a", "") + resource("KafkaTopic", "b", "partitions: 3")
	expectApply(t, v, strings.NewReader(files), 2, "standard input, line 7: topic b: The topic b would have", "-", "--yes")
	if v.Image().Topic("a") != nil {
		t.Error("a topic was created, although another breaks a rule")
	}
}

// More than a controller takes in one request.
func TestApplySplitsRequests(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name="+config.StandardAuthorizer, "super.users=User:ANONYMOUS")
	var text strings.Builder
	for i := range 3500 {
		text.WriteString(resource("KafkaUser", fmt.Sprint("u", i), "authorization: {type: simple, acls: [{resource: {type: topic, name: a}, operations: [Read, Write, Create]}]}"))
	}
	expectApply(t, v, strings.NewReader(text.String()), 0, "now matches", "-", "--yes")
}

func TestJSONOfApply(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name="+config.StandardAuthorizer, "super.users=User:ANONYMOUS")
	v.Create("old")
	file := tooltest.WriteIn(t, t.TempDir(), "a.yaml", resource("KafkaTopic", "a", "partitions: 2, config: {retention.ms: 1s}")+
		resource("KafkaUser", "u", "authorization: {type: simple, acls: [{resource: {type: transactionalId, name: x, patternType: prefix}, operations: [Write]}]}"))
	expectJSON(t, v, "apply --yes --prune o "+file, 1, `{"state": "refused", "changes": [
		{"action": "create-topic", "topic": "a", "file": "a.yaml…", "line": 2, "partitions": 2, "replicas": -1, "values": [{"key": "retention.ms", "from": null, "to": "1000"}]},
		{"action": "delete-topic", "topic": "old"},
		{"action": "add-acl", "user": "u", "file": "*", "line": 7, "acl": {"resourceType": "TRANSACTIONAL_ID", "resourceName": "x", "patternType": "PREFIXED",
			"principal": "User:u", "host": "*", "operation": "WRITE", "permissionType": "ALLOW"}}],
		"records": [{"topic": "old", "deletes": true, "warnings": [], "expiry": {"offsets": 0, "total": 0, "bytes": 0, "estimated": false, "groups": [], "notes": []}}],
		"moves": [], "reasons": [{"kind": "deletes-records", "text": "old…"}], "notes": [], "errors": []}`)
	rest := `"records": [], "moves": [], "reasons": [], "notes": []`
	expectJSON(t, v, "apply --yes "+file, 0, `{"state": "done", "changes": "*", `+rest+`, "errors": []}`)
	expectJSON(t, v, "apply --dry-run "+file, 0, `{"state": "nothing-to-do", "changes": [], `+rest+`, "errors": []}`)
	expectJSON(t, v, "apply --dry-run "+file+"x", 2, `{"state": "not-started", "changes": [], `+rest+`, "errors": ["no such file…"]}`)
}
