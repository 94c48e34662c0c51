package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/cli/traffic"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/alerttest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// session runs commands on one store. In their lines, B stands for the options that name a node.
type session struct {
	*testing.T
	dir, address string
}

func newSession(t *testing.T, address string) *session {
	return &session{t, filepath.Join(t.TempDir(), "store"), address}
}

func (s *session) args(line string) []string {
	return append(strings.Fields(strings.Replace(line, " B", " --bootstrap-server "+s.address, 1)), "--store", "file://"+s.dir)
}

func (s *session) expect(line string, status int, pattern string) string {
	s.Helper()
	got, out, errs := tooltest.Call(s.T, Run, s.args(line)...)
	if got != status || !regexp.MustCompile("(?s)"+pattern).MatchString(out+errs) {
		s.Errorf("%s ended with %d, and printed\n%s%s\nwant %d and %s", line, got, out, errs, status, pattern)
	}
	return out
}

func (s *session) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func TestMistakes(t *testing.T) {
	s := newSession(t, "localhost:1")
	for line, want := range map[string]string{
		"lsit":                         "name one of the commands run, list",
		"list":                         "doesn't exist.*mounted",
		"expire --keep 7d":             "doesn't exist",
		"expire":                       "--keep 7d",
		"expire --keep 1d --keep 2d":   "more than once",
		"verify --at 2027-01-05 14:30": "needs quotes",
		"verify --at now --point a":    "only one of",
		"run":                          "name a broker",
		"run --encryption-key-file=":   "needs a value",
		"run --topics --once":          "--topics needs a value",
		"run --interval 0s":            "must be positive",
		"restore --topic=":             "needs a value",
		"restore B --topic a --resume": "needs --point",
		"restore --as a":               "needs --topic",
		"restore --yes=false":          "takes no value",
	} {
		s.expect(line, 2, want)
	}
}

func TestLifeOfAStore(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Create("b")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	s := newSession(t, v.Addr)
	s.expect("run B --dry-run --exclude-topics b", 0, "copy:\n  a\n.*omitted")
	s.expect("run B --once --cluster-id other", 2, "names cluster")
	s.expect("list", 2, "doesn't exist")
	s.expect("run B --once --topics a --topics typo", 1, "Created a new store.*typo in --topics")
	s.expect("run B --once --strict", 0, "2 topics")
	s.expect("run B --once", 0, "Copied 0 B")
	s.expect("list --limit 1", 0, "2 older points")
	s.expect("list --cluster-id other", 2, "but of")
	s.expect("list --encryption-key-file "+tooltest.WriteIn(t, t.TempDir(), "key", strings.Repeat("ab", 32)), 2, "--encryption-key-file")

	var list struct{ Points []pointRow }
	s.must(json.Unmarshal([]byte(s.expect("list --json --verbose", 0, `"names": \[\s+"b"`)), &list))
	for _, p := range list.Points {
		s.expect("verify --at "+p.Time, 0, p.ID+".*"+p.Time+".*10 records")
		s.expect("list --limit 1 --point "+p.ID, 0, p.Time+" +"+p.ID)
	}
	s.expect("verify --at -1d", 2, "the oldest is from "+list.Points[0].Time)
	s.expect("verify --at 2200-01-01T00:00Z", 2, "check the date")

	damage := func(pattern string) (name string) {
		files, err := filepath.Glob(filepath.Join(s.dir, pattern))
		s.must(err)
		s.must(os.Truncate(files[0], 20))
		return filepath.Base(files[0])
	}
	s.expect("list", 1, "unreadable.*"+list.Points[2].ID+".*"+damage("points/*/*"))
	s.expect("verify", 1, damage("packs/*/*/*")+".*--full")
	s.expect("run B --once --full", 0, "")
	s.expect("expire --keep 0s --dry-run", 0, "Would remove 3 points")
	s.expect("expire --keep 0s", 0, "Removed 3 points.*Kept 1 point")
	s.expect("verify", 0, "10 records")
}

// The packs are removed when the plan asks, so the records must come from the first read.
func TestTopicIsDownloadedOnce(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	spoolDir := t.TempDir()
	for _, options := range []string{"--as memory", "--as file --spool-dir " + spoolDir} {
		s := newSession(t, v.Addr)
		s.expect("run B --once --topics a", 0, "")
		s.expect("restore B --topic a --as b --yes --spool-dir "+spoolDir+"/absent", 2, "--spool-dir: .*no such file")
		s.expect("restore B --topic a --as b --dry-run --spool-dir "+spoolDir+"/absent", 2, "--spool-dir: .*no such file")
		var out strings.Builder
		yes := lateAnswer{func() { s.must(os.RemoveAll(filepath.Join(s.dir, "packs"))) }}
		e := &tool.Env{Args: s.args("restore B --topic a " + options), Stdin: yes, Stdout: &out, Stderr: &out, Context: t.Context(), Stoppable: func() {}}
		if status := Run(e); status != 0 || !strings.Contains(out.String(), "Restored 10 records") {
			t.Errorf("%s: exit status %d:\n%s", options, status, &out)
		}
	}
	if left, err := os.ReadDir(spoolDir); len(left) > 0 || err != nil {
		t.Errorf("the directory has %v, %v", left, err)
	}
}

func TestSpoolLeavesSpace(t *testing.T) {
	if _, err := createSpool(t.TempDir(), 1<<60); err == nil || !strings.Contains(err.Error(), "needs twice") {
		t.Error(err)
	}
}

// lateAnswer does something before it says yes.
type lateAnswer struct{ before func() }

func (a lateAnswer) Read(b []byte) (int, error) {
	a.before()
	return copy(b, "y\n"), nil
}

func TestVerifyReadsDroppedCopies(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", traffic.RunVerifiableProducer, "--topic", "a", "--max-messages", "10")
	v.Create("b")
	s := newSession(t, v.Addr)
	s.expect("run B --once", 0, "2 topics")
	c, err := kgo.NewClient(kgo.SeedBrokers(v.Addr))
	s.must(err)
	defer c.Close()
	_, err = c.Request(t.Context(), &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: kmsg.StringPtr("a")}}, TimeoutMillis: 60_000})
	s.must(err)
	v.Settle()
	s.expect("run B --once", 0, "deleted")
	s.expect("verify", 0, "intact")
	packs, err := filepath.Glob(filepath.Join(s.dir, "packs/*/*/*"))
	s.must(err)
	s.must(os.Remove(packs[0]))
	s.expect("verify", 1, "--dropped.*"+filepath.Base(packs[0]))
}

func TestOfflinePartitionIsNoSuccess(t *testing.T) {
	if testing.Short() {
		t.Skip("a point waits 15 seconds for the partition")
	}
	t.Parallel()
	v := clitest.Start(t)
	v.CreateHalfOffline("a")
	s := newSession(t, v.Addr)
	s.expect("run B --once", 1, "behind: .*a-1")

	// After a restart, the metrics describe the stored point.
	s.awaitMetrics(`lacks\{kind="behind"\} 1\n`)
}

func TestLogin(t *testing.T) {
	t.Parallel()
	s := newSession(t, clitest.StartSecured(t).Addr)
	run := func(user string) string {
		return "run B --once --strict --command-config " + tooltest.WriteIn(t, t.TempDir(), "client.properties",
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+tooltest.PlainModule+"username="+user+" password=p;")
	}
	s.expect("run B --once", 2, "for TLS or SASL")
	s.expect(run("nobody"), 2, "SASL login")
	s.expect(run("ops"), 1, "denied: .*--strict")
	s.expect(run("admin"), 0, "")
}

func TestRenewedCertificate(t *testing.T) {
	t.Parallel()
	ca := tlstest.Authority(t, "ca")
	v := clitest.Start(t, "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"ssl.client.auth=required", "ssl.keystore.type=PEM", "ssl.keystore.location="+ca.Issue(t, "node").File,
		"ssl.truststore.type=PEM", "ssl.truststore.certificates="+ca.CertPEM)
	s, file := newSession(t, v.Addr), ca.Issue(t, "old", tlstest.Expired).File
	s.expect("run B --once", 2, "for TLS or SASL")
	login, err := backuploop.NewLogin(map[string]string{"security.protocol": "SSL", "ssl.keystore.type": "PEM", "ssl.keystore.location": file,
		"ssl.truststore.type": "PEM", "ssl.truststore.certificates": ca.CertPEM}, nil)
	s.must(err)
	n := backuploop.NewNetwork(t.Context(), login, "")
	defer n.Close()
	if _, err := n.Request(v.Addr, kmsg.NewPtrMetadataRequest(), wait.Patience); err == nil {
		t.Error("the node has taken an expired certificate")
	}
	s.must(os.Rename(ca.Issue(t, "new").File, file))
	wait.For(t, "the new certificate", func() error {
		_, err := n.Request(v.Addr, kmsg.NewPtrMetadataRequest(), wait.Patience)
		return err
	})
}

// awaitMetrics runs a backup until its metrics match, and returns them.
func (s *session) awaitMetrics(pattern string) (body []byte) {
	ports, err := freeport.Find(1)
	s.must(err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	ctx, stop := context.WithCancel(s.Context())
	var service sync.WaitGroup
	defer service.Wait()
	defer stop()
	service.Go(func() {
		e := &tool.Env{Args: s.args("run B --metrics-listener " + address), Stdout: s.Output(), Stderr: s.Output(), Context: ctx, Stoppable: func() {}}
		if status := Run(e); status != 0 {
			s.Errorf("the backup ended with %d", status)
		}
	})
	wait.For(s.T, pattern, func() error {
		resp, err := http.Get("http://" + address + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); err == nil && !regexp.MustCompile("(?s)"+pattern).Match(body) {
			return fmt.Errorf("got %s", body)
		}
		return err
	})
	return body
}

func TestMetricsOfAlertsExist(t *testing.T) {
	t.Parallel()
	s := newSession(t, clitest.Start(t).Addr)
	body := s.awaitMetrics(`timestamp_seconds \d{10}\n.*points_total [1-9]`)
	s.must(alerttest.Inputs(t, "backup-alerts.yaml").FindIn(string(body)))
}

func TestExpireKeepsWhatNewerPointsLack(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Create("b")
	s := newSession(t, v.Addr)
	s.expect("run B --once", 0, "2 topics")
	s.expect("run B --once --topics a", 0, "not whole, with 0 partitions behind and 1 topic missing")
	s.expect("list --json", 0, `"whole": true.*"whole": false`)
	s.expect("list", 0, "not whole")
	s.expect("restore B --topic a --as c --dry-run", 0, "not whole")
	s.expect("expire --keep 0s", 0, "Removed 0 points.*newer points lack b-0.*--give-up")
	s.expect("expire --keep 0s --keep-daily 1w", 0, "Removed 0 points")
	s.expect("expire --keep 0s --give-up b", 0, "Removed 0 points.*each day stays for 7 days")
	s.expect("expire --keep 0s --give-up b --keep-daily 0", 0, "Removed 1 point")
}
