package alerttest

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// Case is a test of promtool. It asks for the series ALERTS.
type Case struct {
	Name    string
	Inputs  []struct{ Series string } `yaml:"input_series"`
	Queries []query                   `yaml:"promql_expr_test"`
}

type query struct {
	Expr     string
	Expected []struct{ Labels string } `yaml:"exp_samples"`
}

// Rule is an alert.
type Rule struct{ Alert, Expr string }

// Files returns the paths of all files with cases.
func Files() []string {
	files, _ := filepath.Glob(tree.Path("test/observe/metrics/testdata") + "/*-alerts.yaml") // the pattern is valid
	return files
}

// Cases returns the cases for the file of rules with this base name.
func Cases(t *testing.T, rules string) (all []Case) {
	t.Helper()
	for _, name := range Files() {
		var file struct {
			Rules []string `yaml:"rule_files"`
			Tests []Case
		}
		read(t, name, &file)
		if slices.ContainsFunc(file.Rules, func(r string) bool { return path.Base(r) == rules }) {
			all = append(all, file.Tests...)
		}
	}
	return all
}

// Rules returns the alerts of a file in deploy/prometheus.
func Rules(t *testing.T, name string) (all []Rule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []Rule } }
	read(t, tree.Path("deploy/prometheus/"+name), &file)
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

func read(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile(name)
	if err == nil {
		err = yaml.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

const firing = `ALERTS{alertstate="firing"`

// FiresIn reports whether a case expects the alert.
func (r Rule) FiresIn(c Case) bool {
	for _, q := range c.Queries {
		for _, sample := range q.Expected {
			if strings.Contains(q.Expr, firing) && strings.Contains(sample.Labels, `alertname="`+r.Alert+`"`) {
				return true
			}
		}
	}
	return false
}

var metricName = regexp.MustCompile(`\b(up|(highwater|kafka|process|go|jvm)_\w+)\b`)

// QuietIn reports whether a case is named healthy, and expects no alert at any time. It must have
// all metrics of the rule, because a rule without data is quiet even if it is wrong.
func (r Rule) QuietIn(c Case) bool {
	has := map[string]bool{}
	for _, input := range c.Inputs {
		has[nameOf(input.Series)] = true
	}
	lacksMetric := slices.ContainsFunc(metricName.FindAllString(r.Expr, -1), func(name string) bool { return !has[name] })
	expectsNone := slices.ContainsFunc(c.Queries, func(q query) bool {
		asksForAll := strings.Contains(q.Expr, "_over_time("+firing) && !strings.Contains(q.Expr, "alertname=")
		return asksForAll && len(q.Expected) == 0
	})
	return strings.Contains(c.Name, "healthy") && expectsNone && !lacksMetric
}
