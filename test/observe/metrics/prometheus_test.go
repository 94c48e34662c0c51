//go:build integration

package metrics

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// minute is what a minute in the rules becomes in the test. The shortest range, of five minutes,
// then contains four scrapes.
const minute = 400 * time.Millisecond

type prometheus struct {
	t       *testing.T
	address string
}

// scale shortens all durations in the rules, including numbers of seconds such as 15 * 60.
func scale(rules string) string {
	minutes := map[byte]int{'m': 1, 'h': 60, 'd': 24 * 60}
	rules = regexp.MustCompile(`\b\d+[mhd]\b`).ReplaceAllStringFunc(rules, func(d string) string {
		n, _ := strconv.Atoi(d[:len(d)-1])
		return fmt.Sprint(n*minutes[d[len(d)-1]]*int(minute.Milliseconds()), "ms")
	})
	return strings.NewReplacer("* 60\n", fmt.Sprintln("*", minute.Seconds()), "* 3600", fmt.Sprint("* ", 60*minute.Seconds())).Replace(rules)
}

func startPrometheus(t *testing.T, targets []string) *prometheus {
	return startPrometheusWith(t, targets, scale)
}

// startPrometheusWith passes the rules through edit.
func startPrometheusWith(t *testing.T, targets []string, edit func(string) string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	rules, err := os.ReadFile(tree.Path("deploy/prometheus/alerts.yaml"))
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"), []byte(edit(string(rules))), 0o644))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil, `
global: {scrape_interval: 500ms, evaluation_interval: 500ms}
rule_files: [alerts.yaml]
scrape_configs: [{job_name: kafka, static_configs: [{targets: ["%s"]}]}]
`, strings.Join(targets, `", "`)), 0o644))
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	p := &prometheus{t, fmt.Sprint("127.0.0.1:", ports[0])}
	var output strings.Builder
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+p.address)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &output, &output
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		err := cmd.Wait()
		if t.Failed() {
			t.Logf("prometheus: %v\n%s", err, &output)
		}
	})
	return p
}

// get calls Prometheus' API.
func (p *prometheus) get(path string, data any) error {
	resp, err := http.Get("http://" + p.address + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return err
	}
	if body.Error != "" {
		p.t.Fatalf("%s: %s", path, body.Error) // waiting won't repair an expression
	}
	return nil
}

// awaitData waits until an expression has a value that is a number.
func (p *prometheus) awaitData(expression string) {
	p.t.Helper()
	wait.For(p.t, expression, func() error {
		var data struct{ Result []struct{ Value [2]any } }
		err := p.get("query?query="+url.QueryEscape(expression), &data)
		for _, r := range data.Result {
			if r.Value[1] != "NaN" {
				return nil
			}
		}
		return fmt.Errorf("no data for %s (error: %v)", expression, err)
	})
}

type rule struct {
	Name, Query, Health, LastError string
	Annotations                    map[string]string
	Alerts                         []struct {
		State       string
		Annotations map[string]string
	}
}

func (p *prometheus) rules() (all []rule) {
	p.t.Helper()
	var data struct{ Groups []struct{ Rules []rule } }
	wait.For(p.t, "the rules", func() error { return p.get("rules", &data) })
	for _, g := range data.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

// awaitAlert waits until an alert fires with a summary that contains a text.
func (p *prometheus) awaitAlert(name, summary string) {
	p.t.Helper()
	wait.For(p.t, "an alert", func() error {
		var others []string
		for _, r := range p.rules() {
			for _, a := range r.Alerts {
				if r.Name == name && a.State == "firing" && strings.Contains(a.Annotations["summary"], summary) {
					return nil
				}
				others = append(others, a.State+": "+a.Annotations["summary"])
			}
		}
		return fmt.Errorf("%s doesn't fire with %q; the alerts are %q", name, summary, others)
	})
}

// awaitCalm waits until all rules work, and no alert is pending or firing. It doesn't demand this
// at once, because a scrape may time out on a busy machine.
func (p *prometheus) awaitCalm() {
	p.t.Helper()
	wait.For(p.t, "the end of all alerts", func() error {
		for _, r := range p.rules() {
			if r.Health != "ok" || len(r.Alerts) > 0 {
				return fmt.Errorf("%s is %s %s, with the alerts %v", r.Name, r.Health, r.LastError, r.Alerts)
			}
		}
		return nil
	})
}
