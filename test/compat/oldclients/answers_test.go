//go:build integration

package oldclients

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
)

var record = flag.Bool("record", false, "with -kafka, write its answers to testdata")

var subjects = []struct {
	name string
	talk func(*conversation)
}{
	{"produce", produceFormats}, {"produce-mistakes", produceMistakes}, {"fetch", fetchFormats}, {"fetch-limits", fetchLimits},
	{"offsets", listOffsets}, {"commits", commits}, {"topics", topics}, {"replicas", replicas}, {"acls", acls}, {"tokens", tokens},
}

// differences are the parts of Kafka's answers that Highwater changes on purpose.
var differences = map[string]struct{ kafka, highwater string }{
	// Kafka sends the batch after a marker twice.
	"Fetch 3, from a marker": {`(3 v1 a0 t0 "k"="value 0") (4 v1 a0 t1 "k"="value 1") `, ""},
	// Clients take Kafka's padding for a record that is too large.
	"Fetch 3, only a marker": {"incomplete", "[]"},
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	c := start(t, underTest(), 1, "log.retention.ms=-1", "delegation.token.secret.key=secret", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for _, s := range subjects {
		t.Run(s.name, func(t *testing.T) {
			talk := &conversation{cluster: c, t: t}
			s.talk(talk)
			want := recorded(t, s.name, talk.lines)
			if len(talk.lines) != len(want) {
				t.Fatalf("there are %d answers, and %d recorded ones; run make record", len(talk.lines), len(want))
			}
			for i, got := range talk.lines {
				question, _, _ := strings.Cut(got, ":")
				if d, differs := differences[question]; differs && !*useKafka {
					want[i] = strings.Replace(want[i], d.kafka, d.highwater, 1)
				}
				if got != want[i] {
					t.Errorf("\n got %s\nwant %s", got, want[i])
				}
			}
		})
	}
}

// TestVersions checks that a broker offers each version that Kafka 3.9 does, and that TestAnswers
// asks for each of them that Kafka 4 lacks.
func TestVersions(t *testing.T) {
	t.Parallel()
	c := &conversation{cluster: start(t, underTest(), 1), t: t}
	var table, offered, answers []string
	for _, api := range c.call(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		table = append(table, fmt.Sprintf("%d %d %d %s", api.ApiKey, api.MinVersion, api.MaxVersion, kmsg.NameForKey(api.ApiKey)))
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			offered = append(offered, nameOf(api.ApiKey, v))
		}
	}
	for _, s := range subjects {
		answers = append(answers, recorded(t, s.name, nil)...)
	}
	for _, row := range recorded(t, "versions", table) {
		var key, first, last int16
		_, err := fmt.Sscan(row, &key, &first, &last)
		must.Succeed(t, err)
		for v := first; v <= last; v++ {
			name := nameOf(key, v)
			if !slices.Contains(offered, name) {
				t.Errorf("%s is not offered", name)
			}
			asked := slices.ContainsFunc(answers, func(line string) bool { return strings.HasPrefix(line, name+",") })
			if v < schema.APIs[key].Min && !asked {
				t.Errorf("%s has no recorded answer", name)
			}
		}
	}
}

// recorded returns the lines of a file in testdata. With -record, it first writes fresh to it.
func recorded(t *testing.T, name string, fresh []string) []string {
	file := "testdata/" + name + ".txt"
	if *record && *useKafka && fresh != nil {
		must.Succeed(t, os.WriteFile(file, []byte(strings.Join(fresh, "\n")+"\n"), 0o644))
	}
	text, err := os.ReadFile(file)
	must.Succeed(t, err)
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}
