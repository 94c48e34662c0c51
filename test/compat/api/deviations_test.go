//go:build integration

package api

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// deviations lists the responses and outputs where Highwater intentionally differs from Kafka, with
// the reasons. The key is the name that the test reports for the failure: "API/step/vN" for a
// request, "tools/name" for a tool invocation. The test also fails if a request no longer differs,
// so that the list remains accurate.
var deviations = map[string]string{
	"tools/dump offset index": "the newest entries of an active segment's indexes are in memory until there are many or the segment is flushed; a crash makes them anew",
}

// deviates reports whether a difference is intentional.
func deviates(id string) bool { return software() == "highwater" && deviations[id] != "" }

// rule describes a difference that is intentional wherever it occurs. apply removes the difference
// from the two responses, and reports whether there was one. The test fails if a rule was never
// needed for its file.
type rule struct {
	why   string
	file  string
	key   int16
	apply func(want, got map[string]any) bool
}

var rules = []rule{
	{
		why:  "Kafka answers UNKNOWN_SERVER_ERROR to batches on which its code falls into an exception that it did not foresee; we say what is wrong with them",
		file: "batches.jsonl.gz", key: 0, apply: foreseen,
	},
	{why: "as above", file: "requests.jsonl.gz", key: 0, apply: foreseen},
	{
		why:  "Metadata waits briefly for a topic that it creates; Kafka answers UNKNOWN_TOPIC_OR_PARTITION first",
		file: "requests.jsonl.gz", key: 3, apply: alreadyCreated,
	},
	{
		why:  "configs of our own are described like the others",
		file: "requests.jsonl.gz", key: 32,
		apply: func(_, got map[string]any) (used bool) {
			for _, r := range list(got["Resources"]) {
				r := r.(map[string]any)
				if r["Configs"] == nil {
					continue
				}
				r["Configs"] = slices.DeleteFunc(list(r["Configs"]), func(c any) bool {
					ours := strings.HasPrefix(c.(map[string]any)["Name"].(string), "highwater.")
					used = used || ours
					return ours
				})
			}
			return used
		},
	},
}

// foreseen accepts our CORRUPT_MESSAGE or INVALID_RECORD where Kafka responds to a Produce request
// with UNKNOWN_SERVER_ERROR.
func foreseen(want, got map[string]any) (used bool) {
	partition := func(answer map[string]any) map[string]any {
		for _, t := range list(answer["Topics"]) {
			for _, p := range list(t.(map[string]any)["Partitions"]) {
				return p.(map[string]any)
			}
		}
		return map[string]any{}
	}
	w, g := partition(want), partition(got)
	if w["ErrorCode"] != -1.0 || (g["ErrorCode"] != 2.0 && g["ErrorCode"] != 87.0) {
		return false
	}
	for _, field := range []string{"ErrorCode", "ErrorMessage", "LogStartOffset"} {
		w[field] = g[field]
	}
	return true
}

// alreadyCreated accepts a description of the topics that the steps create by asking for them.
func alreadyCreated(want, got map[string]any) (used bool) {
	for _, w := range list(want["Topics"]) {
		w := w.(map[string]any)
		name, _ := w["Topic"].(string)
		if w["ErrorCode"] != 3.0 || !(strings.HasPrefix(name, "asked") || name == "data.v" || name == "data_v") {
			continue
		}
		for _, g := range list(got["Topics"]) {
			if g := g.(map[string]any); g["Topic"] == name && g["ErrorCode"] == 0.0 && len(list(g["Partitions"])) > 0 {
				maps.Copy(w, g)
				used = true
			}
		}
	}
	return used
}

func list(x any) []any { l, _ := x.([]any); return l }

// meant applies the rules to Kafka's response and ours.
func (r *recording) meant(key int16, want, got json.RawMessage) (json.RawMessage, json.RawMessage) {
	if software() != "highwater" {
		return want, got
	}
	for i := range rules {
		if rules[i].key != key || rules[i].file != r.name {
			continue
		}
		var w, g map[string]any
		if json.Unmarshal(want, &w) != nil || json.Unmarshal(got, &g) != nil || !rules[i].apply(w, g) {
			continue
		}
		r.used[i] = true
		want, _ = json.Marshal(w)
		got, _ = json.Marshal(g)
	}
	return want, got
}

// unused returns the reasons of the rules that were never needed.
func (r *recording) unused() (out []string) {
	for i := range rules {
		if software() == "highwater" && rules[i].file == r.name && !r.used[i] {
			out = append(out, rules[i].why)
		}
	}
	return out
}
