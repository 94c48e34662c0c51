package cli

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// Every secret and every record of TestBadNight contains "planted".
const plantedProperties = `process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%[2]d
controller.quorum.voters=1@127.0.0.1:%[2]d
highwater.http.listener=https://127.0.0.1:%[3]d
log.dirs=%[4]s/data
highwater.server.log.file=%[4]s/server.log
highwater.server.log.format=json
highwater.slow.request.ms=1
ssl.keystore.type=PEM
# The old password was planted-comment.
highwater.http.users=ops:planted-http
highwater.telemetry.otlp.endpoint=http://127.0.0.1:1/v1/metrics?key=planted-query
highwater.telemetry.otlp.headers=Authorization=Bearer%%20planted-header
sasl.oauthbearer.jwks.endpoint.url=https://me:planted-url@127.0.0.1:1/
listener.name.other.ssl.key.password=planted-key
listener.name.other.plain.sasl.jaas.config=Module required username="a" \
  password="planted jaas" user_b=planted-user;
  user_c="planted-broken-line";
planted+a+line+of+a+key
plugin.license=planted-unknown
ssl.keystore.pasword=planted-typo
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
delegation.token.secret.key=${env:TOKEN_KEY}
metric.reporters=\
ssl.truststore.password=planted-swallowed
`

// Gaps in text that everybody knows would show a password that is one of its words.
func TestBundleHidesCommonWordsAmongTheOthers(t *testing.T) {
	const settings = "process.roles=broker,controller\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n" +
		"super.users=User:zelda\nlisteners=PLAINTEXT://127.0.0.1:1234\n"
	const log = "Kafka Server started; the leader reads kafka.server\n"
	for _, password := range []string{"kafka", "Kafka", "controller", "password", "leader", "zelda", "1234", "kafka.server", "apache.kafka"} {
		dir := t.TempDir()
		secrets := "ssl.key.password=" + password + "\nssl.keystore.password=unguessable\n"
		files := bundleOf(t, tooltest.WriteIn(t, dir, "server.properties", settings+secrets),
			"--log", tooltest.WriteIn(t, dir, "journal", log+"password="+password+" unguessable\n"))
		if got := files["server.properties"] + files["logs/journal"]; got != settings+
			"ssl.key.password=[hidden]\nssl.keystore.password=[hidden]\n"+log+"password=[hidden] [hidden]\n" {
			t.Errorf("with the password %s:\n%s", password, got)
		}
	}
}

// bundleOf runs the tool, and returns the files of the archive.
func bundleOf(t *testing.T, args ...string) map[string]string {
	t.Helper()
	status, out, errs := tooltest.Call(t, runBundle, append(args, "--output", "-")...)
	z, err := gzip.NewReader(strings.NewReader(out))
	if status != 0 || err != nil {
		t.Fatal(status, err, errs)
	}
	files := map[string]string{"stderr": errs}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		content, _ := io.ReadAll(r)
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(content)
	}
}

// TestBadNight runs a node with a log in JSON and with slow requests, and makes bundles of it.
func TestBadNight(t *testing.T) {
	t.Setenv("TOKEN_KEY", "planted-variable")
	ports, err := freeport.Find(3)
	if err != nil {
		t.Fatal(err)
	}
	dir, pair := t.TempDir(), tlstest.Authority(t, "a").Issue(t, "node")
	text := fmt.Sprintf(plantedProperties, ports[0], ports[1], ports[2], dir) +
		config.FormatProperty("ssl.keystore.key", pair.KeyPEM) + "\n" + config.FormatProperty("ssl.keystore.certificate.chain", pair.CertPEM)
	file := tooltest.WriteIn(t, dir, "server.properties", text)
	if status, out, errs := tooltest.Call(t, serve.RunStorage, "format", "-t", "test-cluster-AAAAAAAAA", "-c", file, "--add-scram", "SCRAM-SHA-256=[name=planted,password=planted]"); status != 0 {
		t.Fatal(out, errs)
	}
	ctx, stop := context.WithTimeout(t.Context(), wait.Patience)
	defer stop()
	v := &clitest.Node{T: t, Addr: fmt.Sprintf("127.0.0.1:%d", ports[0])}
	printed := make(chan string, 1)
	go func() {
		_, out := v.Run(ctx, func(e *tool.Env) int { e.Args = []string{file}; return serve.RunServerStart(e) }, nil)
		printed <- out
	}()
	logged := func(want string) error {
		select {
		case out := <-printed:
			return wait.Final(fmt.Errorf("the node ended: %s", out))
		default:
		}
		if log, err := os.ReadFile(filepath.Join(dir, "server.log")); !strings.Contains(string(log), want) {
			return fmt.Errorf("no %s in %s (%v)", want, log, err)
		}
		return nil
	}
	wait.For(t, "the start", func() error { return logged("Kafka Server started") })
	v.Create("a")
	v.Expect("", admin.RunConfigs, "--alter", "--broker", "1", "--add-config", "listener.name.other.ssl.keystore.password=planted-dynamic,plugin.pin=planted-pin")
	v.Expect("", admin.RunConfigs, "--alter", "--client", "slow", "--add-config", "producer_byte_rate=1000")
	wait.For(t, "a slow request", func() error {
		v.Run(ctx, traffic.RunConsoleProducer, strings.NewReader(strings.Repeat("planted", 300)), "--topic", "a", "--command-property", "client.id=slow")
		return logged(`"touched":"partition:a-0","client":"slow"`)
	})
	leaks := tooltest.WriteIn(t, dir, "journal", "planted-http planted-header planted-key planted jaas planted-user planted-unknown planted-variable planted-client\n"+
		"password=planted-other\n"+pair.KeyPEM+"the end\n")
	clientFile := tooltest.WriteIn(t, dir, "client.properties", "ssl.key.password=planted-client")
	check := func(files map[string]string, wants ...string) {
		t.Helper()
		for name, content := range files {
			for line := range strings.Lines(content) {
				if strings.Contains(line, "planted") || strings.Contains(line, strings.Split(pair.KeyPEM, "\n")[2]) {
					t.Errorf("%s has %q", name, line)
				}
			}
		}
		for _, w := range wants {
			if name, want, _ := strings.Cut(w, " "); !strings.Contains(files[name], want) {
				t.Errorf("%s lacks %q:\n%.2000s\n%s", name, want, files[name], files["README.txt"])
			}
		}
	}
	local := []string{"version.txt highwater", "server.properties node.id=1\n", "server.properties plugin.license=[hidden]", "logs/server.log slow request",
		"logs/journal the end", "files.txt a-0/00000000000000000000.log", "checkpoints.txt cluster.id=", "disks.txt are free", "system.txt CPUs"}
	args := []string{file, "--log", leaks, "--command-config", clientFile, "--timeout", "2m"}
	files := bundleOf(t, args...)
	check(files, append(local, "node/metrics.txt highwater_ready 1", "node/goroutines.txt raftloop", "node/heap.pprof \x1f\x8b", "cluster/doctor.txt Examined 1 broker",
		"cluster/quorum.txt LeaderId", "cluster/dynamic-configs.txt plugin.pin")...)
	if files["stderr"] != "" {
		t.Errorf("with a running node: %s", files["stderr"])
	}

	stop()
	_, _, refused := tooltest.Call(t, serve.RunServerStart, file, "--override", "node.id=x")
	for line := range strings.Lines(<-printed + refused) {
		if !json.Valid([]byte(line)) {
			t.Errorf("the node printed %s", line)
		}
	}
	segment := filepath.Join(dir, "data/a-0/00000000000000000000.log")
	check(bundleOf(t, append(args, "--log", segment)...), append(local, "README.txt name a running node with --bootstrap-server", "README.txt may have records")...)
	check(bundleOf(t, append(args, "--override", "node.id=x")...), "README.txt the configuration is invalid", "logs/server.log slow request")

	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	check(bundleOf(t, "--bootstrap-server", silent.Addr().String(), "--timeout", "100ms"), "README.txt not finished after 100ms")
	if status, _, errs := tooltest.Call(t, runBundle, file, "--output", file); status != 1 || !strings.Contains(errs, "file exists") {
		t.Errorf("an existing file: %d, %s", status, errs)
	}
}
