package cli

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// commandsWithDefaults has a line for each tool and sub-command that has an option for servers.
// With "@" it gets the servers and the file, and with "%" only the servers. After "!", the cluster
// is named.
const commandsWithDefaults = `
topics
topics --help
topics -version
topics --list --bootstrap-server b:1
topics --list -bootstrap-server=b:1
topics @ --list
topics @ --describe --topic --help
topics % --list --command-config EMPTY
! topics @ --create --topic --list
! topics @ -delete --topic t
! console-producer @ --topic t
! console-producer % --topic t --producer.config EMPTY
! console-producer @ --topic t --reader-property bootstrap.servers=b:1
console-producer --topic t --command-property bootstrap.servers=b:1
console-consumer @ --topic t
console-consumer % --topic t --consumer.config EMPTY
! console-consumer @ --topic t --group g
! console-consumer @ --topic t --consumer-property group.id=g
! console-consumer % --topic t --command-config GROUP
console-consumer --topic t --consumer.config SERVERS
! console-share-consumer % --topic t --consumer-config EMPTY
get-offsets @
! delete-records @ --offset-json-file f
groups @ --list
consumer-groups @ --describe --group g
consumer-groups @ --reset-offsets --group g --to-earliest
! consumer-groups @ --reset-offsets --group g --to-earliest --execute
consumer-groups @ --delete --group g --dry-run
consumer-groups --validate-regex x
share-groups @ --list
! share-groups @ --delete --group g
streams-groups @ --list
! streams-groups @ --delete --group g
! streams-application-reset % --application-id a --config-file EMPTY
transactions
transactions -v
transactions @ list
transactions @ describe --transactional-id abort
transactions @ describe-producers
transactions @ find-hanging
! transactions @ abort
! transactions @ forceTerminateTransaction
configs @ --describe --topic t
! configs @ --alter --topic t --add-config bootstrap.servers=b:1
configs --describe --bootstrap-controller c:1
features @ describe
features --bootstrap-c c:1 describe
features % --command-c EMPTY describe
features describe -h
! features @ upgrade
features @ upgrade --dry-run
! features @ downgrade
! features @ disable
features version-mapping
features feature-dependencies
client-metrics @ --list
! client-metrics @ --delete --name n
acls @ --list
! acls @ --add
delegation-tokens @ --describe
! delegation-tokens @ --renew
safe stop @ 1
safe --json drain @ 1
safe reassign @ f
safe remove-controller @ 1
safe min-isr @ 2
! roll @ --restart=--dry-run
! drain @ -- 1
drain @ 1 --dry-run
! balance @
! apply @ f
apply @ f --dry-run
export @
undelete @ --list
! undelete @ --topic t
! backup run @ --store s
! backup restore @ --store s
backup list --store s
backup verify --store s
backup expire --store s
backup upgrade --store s
standby status @
! standby follow @ --source b:1
! standby switch @
! standby promote @
! standby rejoin @
! standby detach @
reassign-partitions @ --generate --broker-list 1,2
! reassign-partitions @ --verify
reassign-partitions --list --bootstrap-controller c:1
! leader-election % --admin.config EMPTY
cluster cluster-id @
cluster cluster-id -bb:1
cluster cluster-id -C c:1
cluster list-endpoints % -c EMPTY
cluster api-versions % --config EMPTY
! cluster unregister @ --id 1
! cluster unregister-controller @ --id 1
metadata-quorum @ describe --status
! metadata-quorum % add-controller
! metadata-quorum % --command-config EMPTY add-controller
! metadata-quorum @ remove-controller
! metadata-backup @ 1
metadata-backup 1 --bootstrap-controller c:1
lag @
doctor @
clients @
top @
isr-changes @
isr-changes --broker-list b:1
log-dirs @ --describe --broker-list 1
replica-verification @
replica-verification --broker-list b:1
broker-api-versions @
metadata-shell @ ls /
metadata-shell -s f ls /
bundle @ --output f
bundle server.properties
! revive-dir @ --broker 1
! skip-lost @ --topic t
! acknowledge-loss @ --all
! commit-transaction @ --topic t
recover-records @ dir --print
! recover-records @ dir --write
! rewind-groups @
! tiered rebuild @ --config SERVERS
! tiered resume @ --config f
! tiered adopt @ --config f
! tiered take-over @ --config f
tiered diverged @ --config f
! tiered diverged @ --config f --release
! producer-perf-test @ --topic t --producer-props acks=1 linger.ms=1
producer-perf-test --topic t --producer-props acks=1 bootstrap.servers=b:1
producer-perf-test --topic t --producer.config SERVERS
! consumer-perf-test @ --topic t
! share-consumer-perf-test @ --topic t
! e2e-latency @ --topic t
e2e-latency b:1 t 1 all 1
! verifiable-producer @ --topic t
! verifiable-consumer @ --topic t
! verifiable-share-consumer @ --topic t
! transactional-message-copier % --input-topic t
migrate status server.properties
`

// TestDefaultsOfAllTools fails for a tool or sub-command that the list above lacks.
func TestDefaultsOfAllTools(t *testing.T) {
	dir := t.TempDir()
	files := strings.NewReplacer("EMPTY", tooltest.WriteIn(t, dir, "empty", ""), "GROUP", tooltest.WriteIn(t, dir, "group", "group.id=g"),
		"SERVERS", tooltest.WriteIn(t, dir, "servers", "bootstrap.servers=b:1"))
	d := defaults{servers: "default:1", file: tooltest.WriteIn(t, dir, "default", "")}
	covered := map[string]bool{}
	for line := range strings.Lines(strings.TrimSpace(commandsWithDefaults)) {
		rest, announces := strings.CutPrefix(line, "! ")
		words := strings.Fields(rest)
		subject := lookup(words[0])
		var args []string
		for _, word := range words[1:] {
			if word != "@" && word != "%" {
				args = append(args, files.Replace(word))
				covered[subject.Name+" "+word] = true
			}
		}
		wantFile := slices.Contains(words, "@")
		wantServers := wantFile || slices.Contains(words, "%")
		covered[subject.Name] = covered[subject.Name] || wantServers
		var p filled
		var servers, file bool
		onParse(t, subject, args, func(e *tool.Env, l *tool.Line) {
			var err error
			if p, err = d.fill(e, l); err != nil {
				t.Error(err)
			}
			servers, file = slices.Contains(l.Values(tool.Servers), d.servers), slices.Contains(l.Values(tool.ClientFile), d.file)
		})
		if servers != wantServers || file != wantFile || p.announce != announces {
			t.Errorf("%s: gets the servers: %v, the file: %v, names the cluster: %v", strings.TrimSpace(line), servers, file, p.announce)
		}
	}
	for _, subject := range tools() {
		u := subject.usage()
		if want := connects(u); covered[subject.Name] != want {
			t.Errorf("%s has an option for servers: %v; add it to this test", subject.Name, want)
		}
		for _, c := range u.Commands {
			if covered[subject.Name] && !covered[subject.Name+" "+c.Name] {
				t.Errorf("add %s %s to this test", subject.Name, c.Name)
			}
		}
	}
}

// onParse runs a tool until it has parsed its arguments, and calls look instead of the defaults.
func onParse(t *testing.T, subject *Tool, args []string, look func(*tool.Env, *tool.Line)) {
	t.Helper()
	tooltest.Call(t, func(e *tool.Env) int {
		e.Own, e.Defaults = subject.Own, func(e *tool.Env, l *tool.Line) error {
			look(e, l)
			return tool.Exit(0)
		}
		return subject.Run(e)
	}, args...)
}

// option returns the option with a name, or nil.
func option(u tool.Usage, name string) *tool.UsageOption {
	if i := slices.IndexFunc(u.Options, func(o tool.UsageOption) bool { return slices.Contains(o.Names, name) }); i >= 0 {
		return &u.Options[i]
	}
	return nil
}

const mainVariable = "HIGHWATER_TEST_ARGV"

// TestMainProcess is the program that terminal runs.
func TestMainProcess(t *testing.T) {
	if argv := os.Getenv(mainVariable); argv != "" {
		os.Exit(Main(strings.Fields(argv)))
	}
}

// terminal runs commands in processes of their own, with the two variables.
type terminal struct {
	t                    *testing.T
	servers, file, input string
}

func (m terminal) run(command string) (status int, stdout, stderr string) {
	m.t.Helper()
	var out, errs bytes.Buffer
	c := exec.CommandContext(m.t.Context(), os.Args[0], "-test.run=^TestMainProcess$")
	c.Env = append(os.Environ(), mainVariable+"="+command, tool.ServersVariable+"="+m.servers, tool.ConfigVariable+"="+m.file)
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(m.input), &out, &errs
	err := c.Run()
	if c.ProcessState == nil {
		m.t.Fatal(err)
	}
	return c.ProcessState.ExitCode(), out.String(), errs.String()
}

// succeeds checks a part of standard output, and all of standard error.
func (m terminal) succeeds(command, wantOut, wantErr string) {
	m.t.Helper()
	if status, out, errs := m.run(command); status != 0 || !strings.Contains(out, wantOut) || errs != wantErr {
		m.t.Errorf("%s: status %d\n%s\n%s\nwant %q and %q", command, status, out, errs, wantOut, wantErr)
	}
}

// fails checks the status, and a part of what the command prints.
func (m terminal) fails(command string, wantStatus int, want string) {
	m.t.Helper()
	if status, out, errs := m.run(command); status != wantStatus || !strings.Contains(out+errs, want) {
		m.t.Errorf("%s: status %d\n%s\n%s\nwant %d and %q", command, status, out, errs, wantStatus, want)
	}
}

const eastID, westID = "test-cluster-AAAAAAAAA", "west-cluster-AAAAAAAAA"

func using(cluster, servers string) string {
	return fmt.Sprintf("Using %s at %s (HIGHWATER_BOOTSTRAP_SERVER).\n", cluster, servers)
}

func TestDefaultServers(t *testing.T) {
	v, other := clitest.Start(t), clitest.StartCluster(t, westID, 11)
	m, line := terminal{t: t, servers: v.Addr, input: "hello\n"}, using("cluster "+eastID, v.Addr)
	m.succeeds("highwater topics --create --topic orders", "Created topic orders.", line)
	v.Settle()
	m.succeeds("highwater topics --list", "orders\n", "")
	m.succeeds("highwater console-producer --topic orders --sync", "", line)
	const consume = "highwater console-consumer --topic orders --from-beginning --max-messages 1 --command-property group.protocol=consumer"
	const processed = "Processed a total of 1 messages\n"
	m.succeeds(consume, "hello", processed)
	m.succeeds(consume+" --group g", "hello", line+processed)
	m.succeeds("highwater doctor", "Examined 1 broker", "")
	m.succeeds("highwater cluster cluster-id", eastID, "")
	m.succeeds("highwater metadata-quorum describe --status", eastID, "")

	m.succeeds("highwater topics --create --topic other --bootstrap-server "+other.Addr, "Created topic other.", "")
	other.Settle()
	if other.Image().Topic("other") == nil {
		t.Error("the option has not won")
	}
	for _, name := range []string{"kafka-topics.sh", "/bin/kafka-topics", "highwater kafka-topics.sh", "kafka-run-class.sh kafka.admin.TopicCommand"} {
		m.fails(name+" --delete --topic orders", 1, "--bootstrap-server must be specified")
	}
	named := tooltest.WriteIn(t, t.TempDir(), "named", "bootstrap.servers="+other.Addr)
	m.fails("highwater topics --delete --topic orders --command-config "+named, 1, "HIGHWATER_BOOTSTRAP_SERVER is not used, because")
	m.succeeds("highwater producer-perf-test --topic other --num-records 1 --record-size 1 --throughput -1 --command-config "+named, "1 records sent", "")
	m.file = named
	m.succeeds("highwater cluster cluster-id", eastID, "")
	m.fails("highwater verifiable-producer --topic other --max-messages 1", 1, "which would override HIGHWATER_BOOTSTRAP_SERVER")
}

// The command names another cluster than the default. Its advice and its script must not go there.
func TestDefaultsStayAwayFromAnotherCluster(t *testing.T) {
	v, other := clitest.Start(t), clitest.StartCluster(t, westID, 11)
	m := terminal{t: t, servers: v.Addr}
	m.succeeds("highwater doctor --bootstrap-server "+v.Addr, "Examined 1 broker", "")
	m.succeeds("highwater doctor --bootstrap-server "+other.Addr, "Examined 1 broker",
		"These are not the servers of HIGHWATER_BOOTSTRAP_SERVER. An advised command for this cluster needs the same connection options.\n")
	script := tooltest.WriteIn(t, t.TempDir(), "restart", `echo "sees <$HIGHWATER_BOOTSTRAP_SERVER>"; exit 1`)
	roll := "highwater roll --yes --force --restart /bin/sh<" + script + "&&{id}"
	m.fails(roll, 2, "sees <"+v.Addr+">")
	m.fails(roll+" --bootstrap-server "+other.Addr, 2, "sees <>")
}

func TestDefaultFile(t *testing.T) {
	v, open := clitest.StartSecured(t), clitest.StartCluster(t, westID, 11)
	login := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=" + tooltest.PlainModule + "username=admin password=p;"
	dir := t.TempDir()
	good, missing := tooltest.WriteIn(t, dir, "admin", login), filepath.Join(dir, "missing")
	m, line := terminal{t: t, servers: v.Addr, file: good}, using("cluster "+eastID, v.Addr)
	m.succeeds("highwater topics --create --topic a", "Created", line)
	m.succeeds("highwater cluster cluster-id --bootstrap-server "+open.Addr, westID, "")

	m.file = tooltest.WriteIn(t, dir, "wrong", strings.Replace(login, "password=p", "password=wrong", 1))
	m.fails("highwater topics --create --topic b", 1, using("the cluster", v.Addr))

	m.file = missing
	m.fails("highwater topics --list", 1, "highwater topics: HIGHWATER_COMMAND_CONFIG: read "+missing+": no such file or directory\n")
	m.fails("highwater safe stop 1", 2, "HIGHWATER_COMMAND_CONFIG")
	m.succeeds("highwater topics --create --topic c --command-config "+good, "Created", line)
	m.succeeds("highwater features version-mapping", "metadata.version", "")
	m.succeeds("kafka-cluster.sh cluster-id --bootstrap-server "+open.Addr, westID, "")
	m.input = login // a pipe can be read only once
	m.succeeds("highwater topics --create --topic d --command-config /dev/stdin", "Created", using("the cluster", v.Addr))

	m.servers = ""
	m.succeeds("highwater cluster cluster-id --bootstrap-server "+open.Addr, westID, "")
	m.fails("highwater topics --create --topic e", 1, "--bootstrap-server must be specified")
}

func TestGroupOfDefaultFileIsIgnored(t *testing.T) {
	v := clitest.Start(t)
	v.Create("orders")
	file := tooltest.WriteIn(t, t.TempDir(), "shop", "group.id=shop\ngroup.protocol=consumer\nauto.offset.reset=earliest\n")
	m := terminal{t: t, servers: v.Addr, file: file, input: "hello\n"}
	m.succeeds("highwater console-producer --topic orders --sync", "", using("cluster "+eastID, v.Addr))
	const consume, processed = "highwater console-consumer --topic orders --max-messages 1 --timeout-ms 60000", "Processed a total of 1 messages\n"
	m.succeeds(consume, "hello", processed) // with the file's other keys
	m.succeeds(consume+" --partition 0 --offset 0", "hello", processed)
	m.fails("highwater consumer-groups --describe --group shop", 1, "not found")
	m.succeeds(consume+" --command-config "+file, "hello", using("cluster "+eastID, v.Addr)+processed)
	m.succeeds("highwater consumer-groups --list", "shop", "")
}

// The status depends on the name, even if the binary is called highwater.
func TestNamesDecideTheStatus(t *testing.T) {
	m := terminal{t: t}
	for name, status := range map[string]int{
		"highwater consumer-groups": 1, "kafka-consumer-groups.sh": 0, "highwater kafka-consumer-groups": 0,
		"highwater run-class kafka.admin.ConsumerGroupCommand": 0,
	} {
		m.fails(name+" --validate-regex (", status, "is invalid")
	}
}

func TestDefaultsAreMentioned(t *testing.T) {
	m := terminal{t: t}
	for _, name := range []string{tool.ServersVariable, tool.ConfigVariable} {
		m.succeeds("highwater help", name, "")
		m.fails("highwater drain 1", 2, name)
		m.fails("highwater backup run --store file://"+t.TempDir(), 2, name)
	}
	m.fails("highwater doctor", 1, tool.ServersVariable)
}

// TestDefaultsOnStandby checks that the line names the cluster that gets the change.
func TestDefaultsOnStandby(t *testing.T) {
	const key = "highwater.protected.topics"
	const alter = "highwater configs " + alterDefaults + "--add-config " + key
	east, west := startPair(t)
	m := terminal{t: t, servers: west.Addr}
	m.succeeds(alter+"=orders", "Completed", using("cluster "+eastID, west.Addr))
	m.fails("highwater standby detach", 1, using("cluster "+westID, west.Addr))
	m.succeeds("highwater console-producer --topic orders --command-property client.id=highwater-local", "", using("cluster "+westID, west.Addr))
	m.file = tooltest.WriteIn(t, t.TempDir(), "local", "client.id=highwater-local\n")
	m.succeeds(alter+"=order.*", "Completed", using("cluster "+westID, west.Addr))
	if e, w := defaultOf(east, key), defaultOf(west, key); e != "orders" || w != "order.*" {
		t.Errorf("east has %q, and west %q", e, w)
	}
}

func TestClusterIDOfBadServers(t *testing.T) {
	v := clitest.Start(t)
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	silent, down := listen(), listen()
	down.Close()
	f := func(servers, want string) {
		t.Helper()
		var errs strings.Builder
		e := &tool.Env{Stderr: &errs, Context: t.Context()}
		start := time.Now()
		if err := (defaults{servers: servers}).apply(e, lookup("topics").usage().Read([]string{"--delete"})); err != nil || errs.String() != using(want, servers) {
			t.Errorf("%s: %q, %v", servers, errs.String(), err)
		}
		if took := time.Since(start); took > min(4*idLimit, wait.Patience) {
			t.Errorf("%s: it took %v", servers, took)
		}
	}
	f(down.Addr().String(), "the cluster")
	f(down.Addr().String()+","+v.Addr, "cluster "+eastID)
	f(silent.Addr().String(), "the cluster")
	f(v.Addr+","+silent.Addr().String(), "cluster "+eastID)
	f("no-port", "the cluster")
}
