package cli

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// expectJSON runs a command with --json until it has the status and prints one document like want.
// These tests pin the names of the fields, on which scripts rely.
func expectJSON(t *testing.T, v *clitest.Node, command string, wantStatus int, want string) {
	t.Helper()
	var pattern any
	if err := json.Unmarshal([]byte(want), &pattern); err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(command)
	subject := lookup(words[0])
	run := func(e *tool.Env) int { e.Name = subject.program(); return subject.Run(e) }
	args := append(append([]string{"--bootstrap-server", v.Addr}, words[1:]...), "--json")
	wait.For(t, command, func() error {
		status, out, errs := tooltest.CallNative(t, run, args...)
		var got any
		if err := json.Unmarshal([]byte(out), &got); err != nil || status != wantStatus || !resembles(got, pattern) {
			return fmt.Errorf("status %d, %v\n%s\n%s\nwant %d and %s", status, err, out, errs, wantStatus, want)
		}
		return nil
	})
}

// resembles compares JSON values. In want, "#" is any number, "*" any value, and a string that ends
// with … any string that contains the rest.
func resembles(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		fields, ok := got.(map[string]any)
		for key := range want {
			value, has := fields[key]
			ok = ok && has && resembles(value, want[key])
		}
		return ok && len(fields) == len(want)
	case []any:
		list, ok := got.([]any)
		ok = ok && len(list) == len(want)
		for i := range want {
			ok = ok && resembles(list[i], want[i])
		}
		return ok
	case string:
		_, isNumber := got.(float64)
		text, isText := got.(string)
		part, isPart := strings.CutSuffix(want, "…")
		return want == "*" || (want == "#" && isNumber) || (isText && (text == want || (isPart && strings.Contains(text, part))))
	}
	return reflect.DeepEqual(got, want)
}

func TestJSONOfKafkasTools(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	v.Create("a", "retention.ms=86400000")
	v.Expect("", lookup("verifiable-producer").Run, "--topic", "a", "--max-messages", "2")
	v.Expect("", lookup("acls").Run, "--add", "--topic", "a", "--operation", "Read", "--allow-principal", "User:ann", "--allow-principal", "User:bob")
	f := func(command string, status int, want string) { t.Helper(); expectJSON(t, v, command, status, want) }

	f("topics --list --exclude-internal", 0, `{"topics": [{"name": "a"}], "errors": []}`)
	f("topics --describe --topic a", 0, `{"topics": [{"name": "a", "id": "`+v.Image().Topic("a").ID.String()+`", "partitionCount": 1, "replicationFactor": 1,
		"configs": {"min.insync.replicas": "1", "retention.ms": "86400000"}, "partitions": [{"partition": 0, "leader": 1, "replicas": [1], "isr": [1],
		"addingReplicas": [], "removingReplicas": [], "elr": [], "lastKnownElr": []}]}], "errors": []}`)
	f("topics --describe --unavailable-partitions", 0, `{"topics": [], "errors": []}`)
	f("topics --describe --topic b --if-exists", 0, `{"topics": [], "errors": []}`)
	f("topics --describe --topic b", 1, `{"errors": ["Topic 'b' does not exist…"]}`)
	f("topics --list --command-config /no/such/file", 1, `{"errors": ["/no/such/file"]}`)
	f("get-offsets --topic a", 0, `{"offsets": [{"topic": "a", "partition": 0, "offset": 2}], "errors": []}`)
	f("get-offsets --topic b", 1, `{"errors": ["Could not match…"]}`)
	const ann = `{"acls": [{"resourceType": "TOPIC", "resourceName": "a", "patternType": "LITERAL", "principal": "User:ann", "host": "*",
		"operation": "READ", "permissionType": "ALLOW"}], "errors": []}`
	f("acls --list --principal User:ann", 0, ann)
	f("acls --list --group g", 0, `{"acls": [], "errors": []}`)
	f("metadata-quorum describe --status", 0, `{"clusterId": "`+eastID+`", "leaderId": 1, "leaderEpoch": "#", "highWatermark": "#", "maxFollowerLag": 0,
		"maxFollowerLagTimeMs": 0, "voters": [{"id": 1, "directoryId": "…", "endpoints": ["CONTROLLER://…"]}], "observers": [], "errors": []}`)
	f("metadata-quorum describe --replication", 0, `{"replicas": [{"id": 1, "directoryId": "…", "logEndOffset": "#", "lag": 0,
		"lastFetchTimestamp": "#", "lastCaughtUpTimestamp": "#", "status": "Leader"}], "errors": []}`)
	f("metadata-quorum describe", 1, `{"errors": ["One of --status…"]}`)

	for _, change := range []string{"topics --create --topic b", "topics --delete --topic a", "topics --alter --topic a --partitions 2",
		"acls --add --topic b --allow-principal User:ann", "acls --remove --force --topic a"} {
		f(change, 1, `{"errors": ["Option \"[json]\" can't be used with…"]}`)
	}
	f("get-offsets --exclude-internal-topics", 0, `{"offsets": [{"topic": "a", "partition": 0, "offset": 2}], "errors": []}`)
	f("acls --list --principal User:ann", 0, ann)
}

func TestJSONOfGroupsAndConfigs(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a", "retention.ms=86400000")
	v.Expect("", lookup("verifiable-producer").Run, "--topic", "a", "--max-messages", "2")
	v.Expect("", lookup("configs").Run, "--alter", "--user", "ann", "--add-config", "SCRAM-SHA-256=[password=secret]")
	v.Expect("", lookup("configs").Run, "--alter", "--user-defaults", "--add-config", "producer_byte_rate=1024")
	f := func(command string, status int, want string) { t.Helper(); expectJSON(t, v, command, status, want) }

	f("configs --describe --topic a", 0, `{"entities": [{"type": "topics", "name": "a", "configs": [
		{"name": "retention.ms", "value": "86400000", "source": "DYNAMIC_TOPIC_CONFIG", "sensitive": false}]}], "quotas": [], "credentials": [], "errors": []}`)
	f("configs --describe --entity-type users", 0, `{"entities": [], "quotas": [{"entity": {"user": null}, "values": {"producer_byte_rate": 1024}}],
		"credentials": [{"user": "ann", "mechanism": "SCRAM-SHA-256", "iterations": 4096}], "errors": []}`)
	f("configs --alter --topic a --add-config retention.ms=1", 1, `{"errors": ["Option \"[json]\" can't be used with…"]}`)

	const reset = "consumer-groups --reset-offsets --group g --topic a --to-offset 1 "
	const plan = `, "offsets": [{"group": "g", "topic": "a", "partition": 0, "newOffset": 1}], "errors": []}`
	f(reset+"--dry-run", 0, `{"executed": false`+plan)
	f("consumer-groups --list", 0, `{"groups": [], "errors": []}`)
	f(reset+"--execute", 0, `{"executed": true`+plan)
	f("consumer-groups --delete --group g", 1, `{"errors": ["Option \"[json]\" can't be used with…"]}`)
	f("consumer-groups --list", 0, `{"groups": [{"name": "g", "type": "Classic", "state": "Empty"}], "errors": []}`)
	const group = `{"groups": [{"name": "g", "state": "Empty", "coordinator": {"id": 1, "host": "…", "port": "#"}, "assignor": "", "epoch": -1, "targetEpoch": -1, "members": []`
	f("consumer-groups --describe --group g --state", 0, group+`}], "errors": []}`)
	f("consumer-groups --describe --group g --group absent", 1, group+`, "offsets": [{"topic": "a", "partition": 0, "currentOffset": 1, "leaderEpoch": -1,
		"logEndOffset": 2, "lag": 1, "memberId": "", "host": "", "clientId": ""}]}], "errors": ["absent…"]}`)
}

func TestJSONOfAPartlyDeniedUser(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
	v.Create("a")
	v.Create("b")
	add := func(args string) { v.Expect("", lookup("acls").Run, strings.Fields("--add "+args)...) }
	add("--group no --allow-principal User:ann")
	add("--topic b --allow-principal User:ANONYMOUS --operation Describe")
	f := func(command string, status int, want string) { t.Helper(); expectJSON(t, v, command, status, want) }
	f("consumer-groups --reset-offsets --group no --group ok --topic a --to-latest --execute", 1,
		`{"executed": true, "offsets": [{"group": "ok", "topic": "a", "partition": 0, "newOffset": 0}], "errors": ["group 'no'…"]}`)
	f("topics --describe --exclude-internal", 1, `{"topics": ["*"], "errors": ["Topic b is left out…"]}`)
	if status, _, _ := tooltest.Call(t, lookup("acls").Run, "--bootstrap-server", v.Addr, "--add", "--cluster", "--allow-principal", "User:ann"); status != 0 {
		t.Fatal("could not lock the cluster")
	}
	f("configs --describe --entity-type users", 1, `{"errors": "*"}`)
	f("doctor", 2, `{"errors": "*"}`)
}

func TestJSONOfMaintenance(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	f := func(command string, status int, want string) { t.Helper(); expectJSON(t, v, command, status, want) }
	const broker = `{"id": 1, "rack": "", "live": true, "cordoned": false,
		"before": {"replicas": 1, "preferredLeaders": 1, "bytes": 0, "diskPercent": "#", "traffic": 0}, "after": {"replicas": 1, "preferredLeaders": 1, "bytes": 0, "diskPercent": "#", "traffic": 0}}`
	const offline = `{"kind": "offline", "partition": "a-0", "text": "a-0…"}`

	f("doctor", 0, `{"healthy": true, "brokers": 1, "partitions": 1, "items": [], "errors": []}`)
	f("doctor --watch 0s", 2, `{"errors": ["--watch needs…"]}`)
	f("balance", 0, `{"hasTraffic": true, "state": "nothing-to-do", "reasons": [], "unchecked": [], "moves": [], "brokers": [`+broker+`], "elections": 0, "errors": []}`)
	f("drain 1 --yes", 1, `{"hasTraffic": false, "state": "refused", "reasons": [{"kind": "impossible", "partition": "a-0", "text": "…"}], "unchecked": "*", "moves": [], "brokers": [], "errors": []}`)
	f("drain 9 --yes", 2, `{"hasTraffic": false, "state": "not-started", "reasons": [], "unchecked": "*", "moves": [], "brokers": [], "errors": ["9…"]}`)
	for options, state := range map[string]string{"--dry-run": "dry-run", "--yes": "done"} {
		f("drain 1 --undo "+options, 0, `{"hasTraffic": false, "state": "`+state+`", "reasons": [], "unchecked": [], "moves": [], "brokers": [], "uncordon": [1], "errors": []}`)
	}
	const roll = `", "reasons": ["*", ` + offline + `], "unchecked": "*", "restarts": [{"node": 1, "command": "exit${IFS}1", "done": false}], "leftOut": [], "errors": `
	f("roll --restart exit${IFS}{id}", 1, `{"state": "refused`+roll+`[]}`)
	f("roll --restart exit${IFS}{id} --force", 1, `{"state": "not-started`+roll+`[]}`) // nobody says yes
	f("roll --restart exit${IFS}{id} --force --yes", 2, `{"state": "incomplete`+roll+`["the command failed…", "Node 1 may be down…"]}`)

	v.CreateHalfOffline("b")
	f("doctor --watch 1ms", 1, `{"healthy": false, "brokers": 2, "partitions": 3, "items": [
		{"level": "state", "kind": "offline", "title": "Offline", "names": ["b-1"], "details": [], "advice": ""},
		{"level": "note", "kind": "election", "title": "…", "names": [], "details": [], "advice": "…"},
		{"level": "finding", "kind": "broker", "node": 2, "title": "Broker 2…", "names": [], "details": "*", "advice": ""},
		{"level": "risk", "kind": "risk", "title": "…", "names": ["a", "b"], "details": [], "advice": "…"}, "*"], "errors": []}`)
	f("drain 2 --dry-run --force", 0, `{"hasTraffic": true, "state": "dry-run", "reasons": "*", "unchecked": "*", "brokers": "*", "cordon": [], "errors": [],
		"moves": [{"topic": "b", "partition": 1, "from": [2], "to": [1], "bytes": 0, "inProgress": false}]}`)
	hasty := tooltest.WriteIn(t, t.TempDir(), "hasty", "request.timeout.ms=500\ndefault.api.timeout.ms=500\n")
	f("get-offsets --topic b --command-config "+hasty, 1, `{"offsets": [{"topic": "b", "partition": 0, "offset": 0}], "errors": ["b-1…"]}`)
}

func TestRestartCommandStaysOutOfJSON(t *testing.T) {
	v := clitest.Start(t)
	script := tooltest.WriteIn(t, t.TempDir(), "restart", "echo restarting; exit 1")
	status, out, errs := terminal{t: t, servers: v.Addr}.run("highwater roll --json --yes --force --restart /bin/sh<" + script + "&&{id}")
	if status != 2 || !json.Valid([]byte(out)) || !strings.Contains(errs, "restarting\n") || !strings.Contains(errs, "Plan: restart 1 node") {
		t.Errorf("status %d\n%s\n%s", status, out, errs)
	}
}
