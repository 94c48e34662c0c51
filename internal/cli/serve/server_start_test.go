package serve

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// notFormatted is the output of a node with an unformatted directory.
var notFormatted = []string{
	"ERROR Exiting Kafka due to fatal exception",
	"java.lang.RuntimeException: No readable meta.properties files found.",
	"WARN {FILES}/data is not formatted. If it had data, check that its disk is mounted. If it is new, generate an ID with `kafka-storage.sh random-uuid`, then run `kafka-storage.sh format -t ID -c server.properties`.",
}

// startDeviations contains the cases in which our message deliberately differs from Kafka's, with
// the reason and the expected lines. The last line, a WARN, explains how to solve the problem.
var startDeviations = map[string]struct {
	why   string
	lines []string
}{
	"authorizer-missing": {
		"Kafka looks for a Java class; none can be loaded here, and a node without the authorizer that was asked for would let everybody in",
		[]string{
			"ERROR Exiting Kafka due to fatal exception",
			"org.apache.kafka.common.config.ConfigException: Invalid value no.such.Authorizer for configuration authorizer.class.name: Java plug-ins cannot be loaded",
			"WARN Set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer, and express the rules as ACLs. Don't remove the key: everyone could then do everything.",
		},
	},
	"ssl-without-keystore": {
		"Kafka reports a failed handshake with itself; we name the missing key",
		[]string{
			"ERROR Exiting Kafka due to fatal exception",
			"org.apache.kafka.common.config.ConfigException: Listener SSL: TLS needs a certificate; set ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain",
		},
	},
	"sasl-without-jaas": {
		"we add the listener and the fix",
		[]string{
			"ERROR Exiting Kafka due to fatal exception",
			"java.lang.IllegalArgumentException: Listener SASL_PLAINTEXT: sasl.mechanism.inter.broker.protocol=GSSAPI: Could not find a 'KafkaServer' or 'sasl_plaintext.KafkaServer' entry in the JAAS configuration. System property 'java.security.auth.login.config' is not set. Set listener.name.sasl_plaintext.gssapi.sasl.jaas.config, or choose other mechanisms",
		},
	},
	"no-controller-listener-names": {
		"the key is assumed, because it is clear from the others; the directory is not formatted",
		notFormatted,
	},
	"listener-not-in-map-with-name": {
		"the listener's protocol is assumed; the directory is not formatted",
		notFormatted,
	},
	"port-in-use": {
		"Kafka logs the error once for each part that it passes through, with the same end; here it is told once",
		[]string{
			"ERROR Unable to start acceptor for PLAINTEXT",
			"org.apache.kafka.common.KafkaException: Socket server failed to bind to {B1}: Address already in use.",
			"WARN Stop the process that listens there, or give PLAINTEXT another port in listeners.",
		},
	},
}

// startRun runs the tool in this process. If the node starts, it is stopped after a timeout.
func startRun(t *testing.T, args []string) (status int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	var out, errs bytes.Buffer
	e := &tool.Env{Name: "kafka-server-start", Args: args, Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Context: ctx, Stoppable: func() {}}
	status = RunServerStart(e)
	if ctx.Err() != nil {
		t.Errorf("the node started and had to be stopped")
	}
	return status, out.String(), errs.String()
}

var (
	startLog   = regexp.MustCompile(`^\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\] (DEBUG|INFO|WARN|ERROR) (\[[^\]]*\] )?(.*) \([\w.$]+\)$`)
	startUsage = regexp.MustCompile(`^Option\s+Description\s*$`)
)

// startLines returns the part of a start's output that is compared: log lines of the given levels,
// without their time and logger, and plain text. A usage text is replaced by {USAGE}, together with
// the text before it if usageOnly is set.
func startLines(text string, usageOnly bool, levels ...string) []string {
	var out []string
	for _, l := range strings.Split(strings.TrimSuffix(text, "\n"), "\n") {
		if m := startLog.FindStringSubmatch(l); m != nil {
			if slices.Contains(levels, m[1]) {
				out = append(out, m[1]+" "+m[3])
			}
			continue
		}
		if startUsage.MatchString(l) {
			if usageOnly {
				out = nil
			}
			return append(out, "{USAGE}")
		}
		if l != "" {
			out = append(out, l)
		}
	}
	return out
}

// TestServerStartGolden replays every golden case of kafka-server-start. The exit status and the
// reason for the failure should match Kafka's. Where our message differs, it should also explain
// how to solve the problem.
func TestServerStartGolden(t *testing.T) {
	var cases []storageCase
	fixture.JSON(t, "golden/tools/server-start.json", &cases)
	if len(cases) != 52 {
		t.Fatalf("%d cases", len(cases))
	}
	for name := range startDeviations {
		if !slices.ContainsFunc(cases, func(c storageCase) bool { return c.Name == name }) {
			t.Errorf("no case %s, which deviates", name)
		}
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			dir := t.TempDir()
			taken, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer taken.Close()
			// The cases use fixed ports, which other tests on this machine may also use.
			into, back := []string{"{FILES}", dir, "{B1}", taken.Addr().String()}, []string{dir, "{FILES}", taken.Addr().String(), "{B1}"}
			ports, err := freeport.Find(3)
			if err != nil {
				t.Fatal(err)
			}
			for i, port := range ports {
				fixed, free := fmt.Sprint(22981+i), fmt.Sprint(port)
				into, back = append(into, fixed, free), append(back, free, fixed)
			}
			fill, places := strings.NewReplacer(into...).Replace, strings.NewReplacer(back...).Replace
			args := func(list []string) []string {
				out := slices.Clone(list)
				for i := range out {
					out[i] = fill(out[i])
				}
				return out
			}
			for name, text := range c.Files {
				path := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(fill(text)), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			for _, s := range c.Setup {
				if status, _, errs := storageRun(t, args(s[1:])); status != 0 {
					t.Fatalf("setup %q: %d %s", s, status, errs)
				}
			}
			status, out, errs := startRun(t, args(c.Argv))
			out, errs = places(out), places(errs)
			if status != c.Exit {
				t.Errorf("exit status %d, want %d", status, c.Exit)
			}
			wantOut, wantErrs, levels := c.Stdout, c.tidy(c.Stderr), []string{"ERROR"}
			if d, ok := startDeviations[c.Name]; ok {
				wantErrs, levels = d.lines, append(levels, "WARN")
			}
			rules := func(lines []string) []string {
				for i := range lines {
					switch c.Name {
					case "version":
						lines[i] = regexp.MustCompile(`^\d+\.\d+\.\d+.*`).ReplaceAllString(lines[i], "{VERSION}")
					case "one-directory-id-twice": // the case's expression uses look-around, which Go doesn't support
						lines[i] = strings.ReplaceAll(lines[i], "JEXY6aqzQY-32P5TStzaFg", "{ID}")
					}
				}
				return lines
			}
			if got := rules(startLines(out, c.UsageOnly, "ERROR")); !slices.Equal(got, wantOut) {
				t.Errorf("standard output\n%q\nwant\n%q", got, wantOut)
			}
			if got := rules(startLines(errs, c.UsageOnly, levels...)); !slices.Equal(got, wantErrs) {
				t.Errorf("standard error\n%q\nwant\n%q", got, wantErrs)
			}
			// An error in the security of a listener contains its own fix.
			if strings.Contains(errs, "] ERROR ") && !strings.Contains(errs, "] WARN ") && !strings.Contains(errs, ": Listener ") {
				t.Errorf("no way out in %q", errs)
			}
		})
	}
}

// TestGrowth checks the tuning of the garbage collector. A small heap may triple in size. A large
// one may grow by the amount of garbage that a busy node usually produces.
func TestGrowth(t *testing.T) {
	for live, want := range map[uint64]int{0: 200, 8 << 20: 200, 64 << 20: 200, 128 << 20: 100, 200 << 20: 64, 1 << 30: 50} {
		if got := growth(live); got != want {
			t.Errorf("%d MB live: %d %%, want %d", live>>20, got, want)
		}
	}
}

func TestBuffersDontRaiseGrowth(t *testing.T) {
	for buffers, want := range map[uint64]int{0: 80, 120 << 20: 50, 200 << 20: 20} {
		if got := growthBeside(160<<20, buffers); got != want {
			t.Errorf("%d MB of buffers: %d %%, want %d", buffers>>20, got, want)
		}
	}
}

// TestServerStartZooKeeperMode verifies that the file of a broker in ZooKeeper mode is rejected,
// with an explanation of how to migrate to KRaft.
func TestServerStartZooKeeperMode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("broker.id=1\nzookeeper.connect=127.0.0.1:2181\nlog.dirs="+t.TempDir()+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	status, _, errs := startRun(t, []string{file})
	if status != 1 || !strings.Contains(errs, `Missing required configuration "process.roles"`) || !strings.Contains(errs, "Migrate the cluster to KRaft") {
		t.Errorf("exit %d:\n%s", status, errs)
	}
}
