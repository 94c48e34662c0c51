package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
)

func topicFile(name, spec string) string {
	return "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaTopic\nmetadata: {name: " + name + "}\nspec: {" + spec + "}\n---\n"
}

func userFile(name, spec string) string {
	return strings.Replace(topicFile(name, spec), topicKind, userKind, 1)
}

func withRules(rules string) string { return "authorization: {type: simple, acls: [" + rules + "]}" }

func annotated(file, annotation string) string {
	return strings.Replace(file, "metadata: {", "metadata: {annotations: {"+annotation+"}, ", 1)
}

func read(text string) *Files {
	f := new(Files)
	f.Read("f.yaml", []byte(text))
	return f
}

func summary(f *Files) string {
	var lines []string
	for _, name := range sortedKeys(f.Topics) {
		t := f.Topics[name]
		lines = append(lines, fmt.Sprint(name, " ", t.Partitions, t.Replicas, t.Config))
	}
	for _, name := range sortedKeys(f.Users) {
		u := f.Users[name]
		lines = append(lines, fmt.Sprint(name, " ", u.Secret, u.ACLs, u.Quotas))
	}
	return strings.Join(append(lines, f.Notes...), "; ")
}

func TestRead(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		files := read(text)
		if got := summary(files); got != want || files.Errors != nil {
			t.Errorf("got  %s\nwant %s\n%v", got, want, files.Errors)
		}
	}
	f("# nothing\n---\n---\n", "")
	f(topicFile("a", "")+topicFile("b", `topicName: B_1, partitions: "3", replicas: 2`), "B_1 3 2 map[]; a 0 0 map[]")
	for value, want := range map[string]string{
		"retention.ms: 6.048e+08": "604800000", `retention.ms: "6.048e+08"`: "604800000", "retention.ms: 7d": "604800000", "retention.ms: -1": "-1",
		"retention.ms: 9223372036854775807": "9223372036854775807", "retention.ms: 1_000": "1000", "retention.ms: 9999999999999d": "9999999999999d",
		"cleanup.policy: [compact, delete]": "compact,delete", "preallocate: yes": "true", "preallocate: False": "false",
		"min.cleanable.dirty.ratio: .50": "0.5", `message.format.version: "3.0"`: "3.0",
	} {
		key, _, _ := strings.Cut(value, ":")
		f(topicFile("a", "config: {unset: null, "+value+"}"), "a 0 0 map["+key+":"+want+"]")
	}

	f(userFile("u", "authentication: {type: tls}")+userFile("v", "authentication: {type: tls-external}")+userFile("u", ""),
		"CN=u <nil> [] map[]; CN=v <nil> [] map[]; u <nil> [] map[]")
	f(userFile("u", "authentication: {type: scram-sha-512}, quotas: {producerByteRate: 1e6, controllerMutationRate: 0.5}"),
		"u &{u password} [] map[controller_mutation_rate:0.5 producer_byte_rate:1e+06]")
	f(userFile("u", "authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: s, key: k}}}}, template: {secret: {metadata: {labels: {a: b}}}}"),
		"u &{s k} [] map[]")
	f(userFile("u", withRules(`{resource: {type: topic, name: a, patternType: prefix}, operations: [Write, Read, Read]},
    {resource: {type: cluster, name: x, patternType: prefix}, operation: Alter, type: deny, host: 10.0.0.1}`)),
		"u <nil> [allow Read on topic prefix a allow Write on topic prefix a deny Alter on cluster from 10.0.0.1] map[]")

	const list = `apiVersion: v1
kind: List
items:
- &first
  apiVersion: kafka.strimzi.io/v1
  kind: KafkaTopic
  metadata: {name: a, namespace: kafka, uid: x, labels: {strimzi.io/cluster: main}}
  spec: &spec {partitions: 2, replicas: 3}
  status: {anything: [1]}
- <<: *first
  metadata: {name: b}
  spec: {partitions: 4, <<: [*spec]}
`
	const both = "a 2 3 map[]; b 4 3 map[]"
	f(list, both)
	f("\ufeff"+strings.ReplaceAll(list, "\n", "\r\n"), both)
	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + list)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	f(string(wide), both)
	f("{\n\t\"apiVersion\": \"kafka.strimzi.io/v1\",\n\t\"kind\": \"KafkaTopic\",\n\t\"metadata\": {\"name\": \"a\"},\n\t\"spec\": {}\n}", "a 0 0 map[]")

	f("apiVersion: v1\nkind: Secret\nstringData: {password: hunter2}", "f.yaml, line 1: skipped a Secret of v1")
	f("apiVersion: aiven.io/v1alpha1\nkind: KafkaTopic", "f.yaml, line 1: skipped a KafkaTopic of aiven.io/v1alpha1")
	f("resources: [a.yaml]", "f.yaml, line 1: skipped a document without a kind")
	f(topicFile("offsets", "topicName: __consumer_offsets"), "f.yaml, line 1: skipped the internal topic __consumer_offsets")
	f(annotated(topicFile("a", ""), `strimzi.io/managed: "false"`)+topicFile("b", "topicName: a"), "a 0 0 map[]; f.yaml, line 1: skipped the unmanaged topic a")
	f(annotated(userFile("u", ""), `strimzi.io/pause-reconciliation: "true"`), "f.yaml, line 1: skipped the paused user u")
}

func TestMistakes(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		got := fmt.Sprint(errors.Join(read(text).Errors...))
		if !strings.Contains(got, "f.yaml, line "+want) || strings.Contains(got, "hunter2") {
			t.Errorf("got %.500s\nwant line %s", got, want)
		}
	}
	f("a: b\n\tc: d", "2: found")
	f("{{- range .Values.topics }}", "1: did not find expected node content; if this file is a template")
	f("a: b\nc: *d", "2: unknown anchor")
	f("a: b\n\n# f\xfcr", "3: invalid")
	f(topicFile("a", "partition: 3"), `4: spec has no field "partition"; its fields are topicName, partitions`)
	f(topicFile("a, nmespace: b", ""), `3: metadata has no field "nmespace"`)
	f(topicFile("a", "partitions: 0"), "4: spec.partitions must be a whole number")
	f(topicFile("a", "replicas: 1.5"), "4: spec.replicas must be a whole number")
	f(topicFile("a", "replicas: .nan"), "4: spec.replicas must be a whole number")
	f(topicFile("a", "replicas: 1, replicas: 2"), `4: spec has "replicas" twice`)
	f(topicFile("a", "config: {retention: {ms: 1}}"), "4: spec.config.retention must be a value")
	f(topicFile("a b", ""), "1: the topic's name is invalid")
	f(topicFile("{{ .Values.name }}", ""), "3: metadata.name must be a single value; if this file is a template")
	f(topicFile("a", "")+topicFile("b", "topicName: a"), "6: topic a is also at f.yaml, line 1")
	f(strings.Replace(topicFile("a", ""), "KafkaTopic", "Kafkatopics", 1), `2: kind can't be "Kafkatopics"`)
	f(strings.Replace(topicFile("a", ""), "KafkaTopic", "KafkaTopci", 1), `2: kind can't be "KafkaTopci"`)
	f(strings.Replace(userFile("u", ""), "KafkaUser", "KafaUser", 1), `2: kind can't be "KafaUser"`)
	f(strings.Replace(topicFile("a", ""), "KafkaTopic", "Topic", 1), `2: kind can't be "Topic"`)
	f("a:\n\tb: c", "2: found character that cannot start any token; indent with blanks")
	f("kind: Secret\npassword: *hunter2", "2: unknown anchor; put")
	f(topicFile("a", "")+"\ufeff"+topicFile("a", ""), "6: topic a is also at")
	f(strings.Replace(topicFile("a", ""), "strimzi", "strimiz", 1), "1: apiVersion can't be")
	f(strings.Replace(topicFile("a", ""), "v1beta2", "v2", 1), "1: apiVersion can't be")
	f(strings.Replace(topicFile("a", ""), "kind", "knid", 1), "1: a resource needs the field kind")
	f(strings.Replace(userFile("u", ""), "spec: {}", "", 1), "1: a resource needs the field spec")
	f(userFile(`"*"`, ""), "1: a KafkaUser can't stand for all users")
	f(userFile("u", "authentication: {type: scram-sha-512, password: hunter2}"), "4: a password must not stand in a file")
	f(userFile("u", "authentication: {type: scram-sha-512, password: {value: hunter2}}"), `4: spec.authentication.password has no field "value"`)
	f(userFile("u", "authentication: {type: plain}"), `4: spec.authentication.type can't be "plain"`)
	f(userFile("u", "quotas: {producerByteRate: 1M}"), "4: spec.quotas.producerByteRate must be a positive number")
	f(userFile("u", withRules("{resource: {type: topic}, operation: Read}")), "4: spec.authorization.acls.resource needs the field name")
	f(userFile("u", withRules("{resource: {type: cluster}}")), "4: spec.authorization.acls needs the field operations")
	f(userFile("u", withRules("{resource: {type: cluster}, operation: All, operations: [All]}")), "4: a rule can't have both")
	f(userFile("u", withRules("{resource: {type: cluster}, operations: [read]}")), `4: spec.authorization.acls.operations can't be "read"`)
	f(strings.Replace(userFile("u", withRules("{resource: {type: cluster}, operation: All}")), "v1beta2", "v1", 1), `4: spec.authorization.acls has no field "operation"`)

	f("&a {<<: *a}", "1: the aliases here refer to themselves")
	f("&a {kind: List, items: [*a, *a]}", "1: the aliases here refer to themselves")
	bomb := "a0: &a0 {k: v}, "
	for i := range 25 {
		bomb += fmt.Sprintf("a%d: &a%[1]d {<<: [*a%d, *a%[2]d, *a%[2]d]}, ", i+1, i)
	}
	f("{"+bomb+"<<: *a25}", "1: the aliases here")
}

func TestFilesOfTwoClusters(t *testing.T) {
	text := topicFile("a, labels: {strimzi.io/cluster: test}", "") + topicFile("b, labels: {strimzi.io/cluster: live}", "") + topicFile("c", "")
	if got := fmt.Sprint(read(text).Errors); !strings.Contains(got, "--strimzi-cluster") {
		t.Error(got)
	}
	f := &Files{OnlyCluster: "live"}
	f.Read("f.yaml", []byte(text))
	if got := fmt.Sprint(sortedKeys(f.Topics), f.Errors); got != "[b c] []" {
		t.Error(got)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(topicFile("a", "partitions: &n 1, replicas: *n, config: {a: [b], retention.ms: 1d}"))
	f.Add(userFile("u", "authentication: {type: tls}, quotas: {requestPercentage: 1}, "+withRules("{resource: {type: group, name: g}, operations: [Read]}")))
	f.Fuzz(func(t *testing.T, text string) {
		for _, err := range read(text).Errors {
			if !strings.HasPrefix(err.Error(), "f.yaml, line ") {
				t.Errorf("%v doesn't name the file and the line", err)
			}
		}
	})
}
