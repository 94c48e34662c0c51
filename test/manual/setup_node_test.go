//go:build integration

package manual

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/test/peer"
)

// TestOneNodeGuides follows the guides for which one node is enough.
func TestOneNodeGuides(t *testing.T) {
	t.Parallel()
	const (
		monitoring    = "docs/operations/monitoring/set-up.md"
		cruiseControl = "docs/move/cruise-control.md"
	)
	s := newSetup(t, 1, peer.Options{})
	agentPort := s.freePort()
	s.sh.Map("localhost:9092", s.Node(1).Addr())
	s.sh.Map(":9404", ":"+s.freePort())
	s.sh.Map("7071", agentPort)
	s.sh.Env = []string{"no_proxy=*"}
	s.sh.Prelude += "\ncd /etc/highwater"

	s.sh.Must(t, writeCommand("rules.yml", `lowercaseOutputName: true
rules: [{pattern: 'kafka.server<type=(\w+), name=(\w+)><>Value', name: kafka_server_$1_$2}]
`))
	agents := s.sh.Open(t, "docs/move/agents.md")
	agents.Once("config check", anyAdvice, Shows("7071"))
	s.set(Block(t, monitoring, "highwater.http.listener") + Block(t, cruiseControl, "metric.reporters") +
		`cruise.control.metrics.reporter.bootstrap.servers=kafka-1:9092
		cruise.control.metrics.reporter.metrics.reporting.interval.ms=1000`)
	agent := "KAFKA_OPTS=-javaagent:jmx_prometheus_javaagent-0.20.0.jar=127.0.0.1:" + agentPort + ":" + s.Node(1).Home() + "/rules.yml"
	s.Start(s.runAs(1, peer.Existing{Software: peer.Highwater, Env: []string{agent}}))
	agents.Await("curl")
	agents.Done()

	page := s.sh.Open(t, cruiseControl)
	page.Await("get-offsets", Shows(`:0:[1-9]`), Vary(`\d+$`))
	page.Done()

	page = s.sh.Open(t, monitoring)
	page.Await("/health", Shows("true"))
	page.Await("/metrics", Shows("highwater_ready 1"))
	s.sh.Must(t, writeCommand("prometheus.yml", Block(t, monitoring, "scrape_configs"))+"cp "+tree.Path("deploy/prometheus/alerts.yaml")+" .")
	page.Once("promtool", Vary(`\d\d rules`))
	page.Done()

	page = s.sh.Open(t, "docs/operations/monitoring/client-metrics.md")
	page.Once("--alter")
	page.Once("--delete")
	page.Done()

	page = s.sh.Open(t, "docs/applications/streams-groups.md")
	page.Once("--alter")
	page.Done()

	page = s.sh.Open(t, "docs/applications/share-groups.md")
	page.Once("--create")
	page.Once("console-producer")
	page.Once("--alter")
	page.Once("console-share-consumer", Shows("resize-image"))
	page.Await("--describe", Shows(`jobs +0 +\d +0`), VaryColumns("START-OFFSET"))
	page.Done()
}
