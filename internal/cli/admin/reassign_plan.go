package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// anyLogDir in a plan lets the broker choose the log directory.
const anyLogDir = "any"

// replicaKey identifies one replica of a partition.
type replicaKey struct {
	kafka.TopicPartition
	broker int32
}

func (k replicaKey) String() string { return fmt.Sprintf("%s-%d", k.TopicPartition, k.broker) }

// sortedReplicas returns the keys of m, sorted by broker, topic and partition.
func sortedReplicas[T any](m map[replicaKey]T) []replicaKey {
	return slices.SortedFunc(maps.Keys(m), func(a, b replicaKey) int {
		return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// Plan is the parsed --reassignment-json-file.
type Plan struct {
	Partitions []kafka.TopicPartition // in the order of the file, which may contain duplicates
	Replicas   [][]int32              // parallel to partitions
	dirs       map[replicaKey]string
}

// target returns the target replicas of each partition.
func (p *Plan) target() map[kafka.TopicPartition][]int32 {
	out := make(map[kafka.TopicPartition][]int32, len(p.Partitions))
	for i, k := range p.Partitions {
		out[k] = p.Replicas[i]
	}
	return out
}

// topics returns the plan's topics, in the order of the file.
func (p *Plan) topics() (names []string) {
	seen := map[string]bool{}
	for _, k := range p.Partitions {
		if !seen[k.Topic] {
			seen[k.Topic], names = true, append(names, k.Topic)
		}
	}
	return names
}

func adminFailed(format string, args ...any) error {
	return &client.JavaError{Class: "org.apache.kafka.tools.AdminCommandFailedException", Text: fmt.Sprintf(format, args...)}
}

func adminOperation(text string) error {
	return &client.JavaError{Class: "org.apache.kafka.tools.AdminOperationException", Text: text}
}

// jsonFault returns the error for text that isn't JSON. In the most common case, text that starts
// with a word, it has the same message as Jackson's.
func jsonFault(text []byte) error {
	start := bytes.TrimLeft(text, " \t\r\n")
	end := bytes.IndexFunc(start, func(r rune) bool {
		return r != '_' && r != '$' && (r < '0' || r > '9') && (r|32 < 'a' || r|32 > 'z') && r < 128
	})
	if end < 0 {
		end = len(start)
	}
	if end > 0 && (start[0]|32 >= 'a' && start[0]|32 <= 'z') {
		before := text[:len(text)-len(start)]
		line, column := 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n')
		return adminOperation(fmt.Sprintf("Unrecognized token '%s': was expecting (JSON String, Number, Array, Object or token 'null', 'true' or 'false')\n"+
			" at [Source: REDACTED (`StreamReadFeature.INCLUDE_SOURCE_IN_LOCATION` disabled); line: %d, column: %d]", start[:end], line, column))
	}
	err := json.Unmarshal(text, new(json.RawMessage))
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		return adminOperation(fmt.Sprintf("The file is not valid JSON: %s at byte %d", syntax, syntax.Offset))
	}
	return adminOperation("The file is not valid JSON")
}

// checkVersion returns an error if the file's version is not 1. The version defaults to 1.
func (o jsonObject) checkVersion() error {
	v, ok := o["version"]
	if !ok {
		return nil
	}
	n, err := v.number("Integer", 32)
	if err == nil && n != 1 {
		err = adminOperation(fmt.Sprintf("Not supported version field value %d", n))
	}
	return err
}

// list returns the elements of v.
func (v jsonValue) list() ([]jsonValue, error) {
	var raw []json.RawMessage
	if err := json.Unmarshal(v, &raw); err != nil || raw == nil {
		return nil, mapping("Expected JSON array, received %s", v)
	}
	out := make([]jsonValue, len(raw))
	for i := range raw {
		out[i] = jsonValue(raw[i])
	}
	return out, nil
}

// ParsePlan parses a plan. It only rejects contents it can't parse; check validates the rest.
func ParsePlan(text []byte) (*Plan, error) {
	root, ok := parseJSON(text)
	if !ok {
		return nil, jsonFault(text)
	}
	top, err := root.object()
	if err != nil {
		return nil, err
	}
	if err := top.checkVersion(); err != nil {
		return nil, err
	}
	out := &Plan{dirs: map[replicaKey]string{}}
	if top["partitions"] == nil {
		return out, nil
	}
	elements, err := top["partitions"].list()
	if err != nil {
		return nil, err
	}
	for _, e := range elements {
		o, err := e.object()
		if err != nil {
			return nil, err
		}
		var k kafka.TopicPartition
		if k.Topic, err = o.text("topic"); err != nil {
			return nil, err
		}
		n, err := o.number("partition", "Integer", 32)
		if err != nil {
			return nil, err
		}
		k.Partition = int32(n)
		v, err := o.get("replicas")
		if err != nil {
			return nil, err
		}
		ids, err := v.list()
		if err != nil {
			return nil, err
		}
		replicas := []int32{}
		for _, id := range ids {
			n, err := id.number("Integer", 32)
			if err != nil {
				return nil, err
			}
			replicas = append(replicas, int32(n))
		}
		out.Partitions, out.Replicas = append(out.Partitions, k), append(out.Replicas, replicas)
		if o["log_dirs"] == nil {
			continue
		}
		var dirs []string
		if err := json.Unmarshal(o["log_dirs"], &dirs); err != nil {
			return nil, mapping("Expected JSON array of strings, received %s", o["log_dirs"])
		}
		if len(dirs) != len(replicas) {
			return nil, adminFailed("Size of replicas list [%s] is different from size of log dirs list [%s] for partition %s", tool.JoinInts(replicas, ", "), strings.Join(dirs, ", "), k)
		}
		for i, dir := range dirs {
			if dir != anyLogDir {
				out.dirs[replicaKey{k, replicas[i]}] = cmp.Or(strings.TrimRight(dir, "/"), dir) // as brokers name it
			}
		}
	}
	return out, nil
}

// Check returns an error if the plan can't be executed.
func (p *Plan) Check() error {
	if len(p.Partitions) == 0 {
		return adminFailed("Partition reassignment list cannot be empty")
	}
	for _, r := range p.Replicas {
		if len(r) == 0 {
			return adminFailed("Partition replica list cannot be empty")
		}
	}
	if twice := duplicates(p.Partitions); len(twice) > 0 {
		return adminFailed("Partition reassignment contains duplicate topic partitions: %s", tool.JoinStrings(twice, ","))
	}
	var faults []string
	for i, k := range p.Partitions {
		if twice := duplicates(p.Replicas[i]); len(twice) > 0 {
			faults = append(faults, fmt.Sprintf("%s contains multiple entries for %s", k, tool.JoinInts(twice, ",")))
		}
	}
	if len(faults) > 0 {
		return adminFailed("Partition replica lists may not contain duplicate entries: %s", strings.Join(faults, ". "))
	}
	return nil
}

// duplicates returns the elements that occur more than once in list.
func duplicates[T comparable](list []T) (twice []T) {
	n := map[T]int{}
	for _, x := range list {
		n[x]++
		if n[x] == 2 {
			twice = append(twice, x)
		}
	}
	return twice
}

// parseTopics returns the topics in --topics-to-move-json-file.
func parseTopics(text []byte) ([]string, error) {
	root, ok := parseJSON(text)
	if !ok {
		return nil, adminOperation("The input string is not a valid JSON")
	}
	top, err := root.object()
	if err != nil {
		return nil, err
	}
	if err := top.checkVersion(); err != nil || top["topics"] == nil {
		return nil, err
	}
	elements, err := top["topics"].list()
	if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range elements {
		o, err := e.object()
		if err != nil {
			return nil, err
		}
		name, err := o.text("topic")
		if err != nil {
			return nil, err
		}
		out = append(out, name)
	}
	if twice := duplicates(out); len(twice) > 0 {
		return nil, adminFailed("List of topics to reassign contains duplicate entries: [%s]", strings.Join(twice, ", "))
	}
	return out, nil
}

// parseBrokers returns the brokers in --broker-list.
func parseBrokers(text string) ([]int32, error) {
	var out []int32
	for _, s := range strings.Split(text, ",") {
		n, err := strconv.ParseInt(s, 10, 32)
		if err != nil {
			return nil, &client.JavaError{Class: "java.lang.NumberFormatException", Text: fmt.Sprintf("For input string: \"%s\"", s)}
		}
		out = append(out, int32(n))
	}
	if twice := duplicates(out); len(twice) > 0 {
		return nil, adminFailed("Broker list contains duplicate entries: [%s]", tool.JoinInts(twice, ", "))
	}
	return out, nil
}

type planJSON struct {
	Version    int                 `json:"version"`
	Partitions []planPartitionJSON `json:"partitions"`
}

type planPartitionJSON struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

// planText formats replicas and their log directories as JSON that ParsePlan can read.
func planText(replicas map[kafka.TopicPartition][]int32, dirs map[replicaKey]string) (string, error) {
	out := planJSON{Version: 1, Partitions: []planPartitionJSON{}}
	for _, k := range client.SortedPartitions(replicas) {
		p := planPartitionJSON{k.Topic, k.Partition, replicas[k], []string{}}
		for _, id := range replicas[k] {
			p.LogDirs = append(p.LogDirs, cmp.Or(dirs[replicaKey{k, id}], anyLogDir))
		}
		out.Partitions = append(out.Partitions, p)
	}
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(out); err != nil {
		return "", err
	}
	return strings.TrimSuffix(b.String(), "\n"), nil
}

// PartitionMove contains the brokers from which and to which a partition is copied.
type PartitionMove struct{ sources, destinations []int32 }

// MovesOf returns all moves that will be in progress: the ongoing ones and those of target. current
// contains the current replicas of target's partitions.
func MovesOf(ongoing map[kafka.TopicPartition]client.Reassignment, target, current map[kafka.TopicPartition][]int32) map[kafka.TopicPartition]PartitionMove {
	without := func(list, remove []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(remove, id) })
	}
	out := map[kafka.TopicPartition]PartitionMove{}
	for k, r := range ongoing {
		out[k] = PartitionMove{without(r.Replicas, r.Adding), r.Adding}
	}
	for k, replicas := range target {
		sources := current[k]
		if m, ok := out[k]; ok {
			sources = m.sources
		}
		out[k] = PartitionMove{sources, without(replicas, sources)}
	}
	return out
}
