package serve

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

const monitoredFile = `process.roles=broker,controller
node.id=1
controller.quorum.voters=1@h:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://h:9092,CONTROLLER://h:9093
`

func (b *bench) expectPage(port int, path string, parts ...string) {
	b.t.Helper()
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(fmt.Sprint("http://127.0.0.1:", port, path))
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	for _, part := range parts {
		if !strings.Contains(string(body), part) {
			b.t.Errorf("%s lacks %s: %v\n%s", path, part, err, body)
		}
	}
}

func TestMonitoringThatWorks(t *testing.T) {
	b := newBench(t)
	exporter, jolokia, reporter := b.ports[9], b.ports[10], b.ports[11]
	// This file is from a separate exporter, as after the advice about JMX_PORT.
	rules := tooltest.WriteIn(t, b.files, "rules.yml", `hostPort: h:1
rules:
- {pattern: 'raft-metrics><>current-state: (\w+)', name: state_$1, value: 1}
- {pattern: 'app-info, id=(.+)><>Version: (.+)', name: version, value: 1, labels: {id: $1, version: $2}}
- {pattern: 'name=(Re\w+Queue\w+)(, request=BrokerRegistration)?><>(Value|Max)', name: $1}
`)
	t.Setenv("KAFKA_OPTS", fmt.Sprintf("-javaagent:jmx_prometheus_javaagent-0.20.0.jar=127.0.0.1:%d:%s", exporter, rules))
	t.Setenv("KAFKA_JMX_OPTS", fmt.Sprint("-javaagent:/opt/jolokia.jar -Djolokia.port=", jolokia))
	const strimzi = "io.strimzi.kafka.metrics.prometheus."
	file := b.prepare(monitoredFile, "metric.reporters="+strimzi+"ServerKafkaMetricsReporter", "kafka.metrics.reporters="+strimzi+"ServerYammerMetricsReporter",
		fmt.Sprint("prometheus.metrics.reporter.listener=http://127.0.0.1:", reporter), "prometheus.metrics.reporter.allowlist=kafka_server_.*")
	if _, _, findings := b.check(file); strings.Contains(findings, "agent") || strings.Contains(findings, "reporter") {
		t.Error(findings)
	}
	started, log := b.start(file, func() {
		b.expectPage(exporter, "/metrics", "state_leader 1.0", `version{id="1",version="4.4.0"} 1.0`, "RequestQueueSize 0.0", "ResponseQueueSize 0.0", "RequestQueueTimeMs 0.0")
		b.expectPage(jolokia, "/jolokia/read/kafka.server:type=KafkaServer,name=ClusterId", "4L6g3nShT-eMCtK--X86sw")
		b.expectPage(reporter, "/metrics", "kafka_server_brokertopicmetrics_bytesinpersec_total 0", `kafka_server_app_info_version_info{version="4.4.0"} 1`)
	})
	if !started || strings.Contains(log, "no effect") {
		t.Errorf("started: %t\n%s", started, log)
	}
}

func TestMonitoringThatIsNamed(t *testing.T) {
	b := newBench(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	good, bad := tooltest.WriteIn(t, b.files, "good.yml", ""), tooltest.WriteIn(t, b.files, "bad.yml", "rules: [")
	t.Setenv("KAFKA_OPTS", fmt.Sprintf("%s%s:%s %[1]s127.0.0.1:0:%[4]s %[1]s127.0.0.1:%[5]d:%[3]s", "-javaagent:jmx_prometheus.jar=", taken.Addr(), good, bad, b.ports[11]))
	t.Setenv("EXTRA_ARGS", "-javaagent:/opt/vendor-agent.jar=/etc/vendor.yml -javaagent:jolokia.jar=port=0,authMode=jaas,password=hunter2")
	t.Setenv("JMX_PORT", "1")
	file := b.prepare(monitoredFile, fmt.Sprint("highwater.http.listener=http://127.0.0.1:", b.ports[11]), "prometheus.metrics.reporter.allowlist=.*")
	status, errors, findings := b.check(file)
	started, log := b.start(file, func() { b.expectPage(b.ports[11], "/metrics", "highwater_ready") })
	if status != 1 || errors > 0 || !started || strings.Contains(log, "hunter2") || !strings.Contains(log, taken.Addr().String()+": bind") {
		t.Errorf("status %d, started: %t\n%s%s", status, started, findings, log)
	}
	for _, want := range []string{"bad.yml: yaml: line 1", "highwater.http.listener has the port", "-javaagent:vendor-agent.jar", "authMode=jaas",
		"JMX_PORT", "separate jmx_exporter", "metrics reporter stays closed"} {
		if !strings.Contains(findings, want) || !strings.Contains(log, want) {
			t.Errorf("no %q in the findings, or in the log:\n%s", want, findings)
		}
	}
}

func TestJolokiaPolicyNearTheFile(t *testing.T) {
	b := newBench(t)
	t.Setenv("KAFKA_OPTS", fmt.Sprint("-javaagent:jolokia.jar=port=", b.ports[10]))
	file := b.prepare(monitoredFile)
	libs := fstest.MapFS{"libs/jolokia-access.xml": {Data: []byte("<restrict><remote><host>watcher</host></remote></restrict>")}}
	if err := os.CopyFS(filepath.Dir(file), libs); err != nil {
		t.Fatal(err)
	}
	_, _, findings := b.check(file)
	started, log := b.start(file, func() { b.expectPage(b.ports[10], "/jolokia/version", "doesn't allow the client") })
	if !started || !strings.Contains(findings, "watcher") || !strings.Contains(log, "policy=true") {
		t.Errorf("started: %t\n%s%s", started, findings, log)
	}
}

func TestCheckListsThePortsOfAgents(t *testing.T) {
	b := newBench(t)
	t.Setenv("KAFKA_OPTS", "-javaagent:jolokia.jar=host=*,user=ann,password=hunter2")
	file := b.prepare(monitoredFile)
	f := func(want string, args ...string) {
		t.Helper()
		if _, out, _ := tooltest.Call(t, RunConfig, args...); !strings.Contains(out, want) || strings.Contains(out, "hunter2") {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
	f("address=*:8778 tls=false login=true policy=false", "check", file)
	f(`"address": "*:8778"`, "check", "--json", file)
}
