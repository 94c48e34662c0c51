package setup

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/testkit/must"
)

var realTool = Tool{Storage: serve.RunStorage, Config: serve.RunConfig}

// out is a cluster's directory.
type out struct {
	t   *testing.T
	dir string
}

func newOut(t *testing.T, args ...string) out {
	t.Helper()
	o := out{t, filepath.Join(t.TempDir(), "my clüster")}
	if args != nil {
		o.must(args...)
	}
	return o
}

func (o out) run(args ...string) (int, string) {
	status, stdout, stderr := tooltest.CallNative(o.t, realTool.Run, append(args, "--out", o.dir)...)
	return status, stdout + stderr
}

func (o out) must(args ...string) string {
	o.t.Helper()
	status, printed := o.run(args...)
	if status != 0 {
		o.t.Fatalf("%q: %s", args, printed)
	}
	return printed
}

// refuses also checks that nothing changes.
func (o out) refuses(want string, args ...string) {
	o.t.Helper()
	before := filesIn(o.t, o.dir)
	if status, printed := o.run(args...); status != 1 || !strings.Contains(printed, want) {
		o.t.Errorf("%q ended with %d, and lacks %q: %s", args, status, want, printed)
	}
	if !maps.Equal(before, filesIn(o.t, o.dir)) {
		o.t.Errorf("%q has changed files", args)
	}
}

// changes returns the existing files that a run changes.
func (o out) changes(args ...string) (names []string) {
	o.t.Helper()
	before := filesIn(o.t, o.dir)
	o.must(args...)
	after := filesIn(o.t, o.dir)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if before[name] != after[name] {
			names = append(names, name)
		}
	}
	return names
}

func (o out) path(name string) string { return filepath.Join(o.dir, name) }

func (o out) read(name string) []byte {
	o.t.Helper()
	content, err := os.ReadFile(o.path(name))
	must.Succeed(o.t, err)
	return content
}

func (o out) has(host string, want map[string]string) {
	o.t.Helper()
	p, err := tool.LoadProperties(o.path(host + "/" + configFile))
	must.Succeed(o.t, err)
	for key, value := range want {
		if got, _ := p.Get(key); got != value {
			o.t.Errorf("%s has %s=%s, want %s", host, key, got, value)
		}
	}
}

// check runs config check on the files of the hosts, each with its own stores and all together.
func (o out) check(hosts ...string) {
	o.t.Helper()
	args := []string{"check"}
	for _, host := range hosts {
		home := o.t.TempDir()
		text := strings.NewReplacer(configDir, o.path(host), "/var/", home+"/").Replace(string(o.read(host + "/" + configFile)))
		args = append(args, tooltest.WriteIn(o.t, home, configFile, text))
		_, err := verifyKeystore(o.read(host+"/"+keystoreFile), o.read(trustFile), host, time.Now())
		must.Succeed(o.t, err)
	}
	if status, printed, errs := tooltest.Call(o.t, serve.RunConfig, args...); status != 0 || !strings.Contains(printed, "No mistakes") {
		o.t.Errorf("config check of %v: %s%s", hosts, printed[max(len(printed)-1500, 0):], errs)
	}
}

func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	if !exists(dir) {
		return files
	}
	must.Succeed(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			files[name] = "a directory"
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	}))
	return files
}

var sixHosts = []string{"--controllers", "c1@a,c2,c3", "--brokers", "b1@a,b2@b,b3@c"}

func TestFolders(t *testing.T) {
	o := newOut(t)
	printed := o.must(sixHosts...)
	o.check("c1", "c2", "c3", "b1", "b2", "b3")
	o.has("c1", map[string]string{"node.id": "101", "process.roles": "controller", "broker.rack": "a", topicrules.MinReplicasKey: "3"})
	o.has("b2", map[string]string{"node.id": "2", "process.roles": "broker", "broker.rack": "b", topicrules.MinISRKey: "2", "highwater.topic.rules.unclean.elections": "false"})
	for _, name := range []string{adminPasswordFile, prometheusDir + "/" + scrapePasswordFile} {
		if strings.Contains(printed, strings.TrimSpace(string(o.read(name)))) {
			t.Errorf("%s is printed", name)
		}
	}
	for name, content := range filesIn(t, o.dir) {
		info, err := os.Stat(o.path(name))
		must.Succeed(t, err)
		if info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
		if name != caKeyFile && strings.Contains(content, string(o.read(caKeyFile))) {
			t.Errorf("%s has the authority's key", name)
		}
	}
}

func TestSmallClusters(t *testing.T) {
	one := newOut(t, "--controllers", "solo", "--brokers", "solo")
	one.check("solo")
	one.has("solo", map[string]string{"process.roles": "broker,controller", topicrules.MinReplicasKey: "1", topicrules.MinISRKey: "1", "offsets.topic.replication.factor": "1"})
	two := newOut(t, "--controllers", "k1,k2,tie", "--brokers", "k1,k2")
	two.check("k1", "k2", "tie")
	two.has("tie", map[string]string{topicrules.MinReplicasKey: "2", topicrules.MinISRKey: "1"})
	if printed := two.must("--brokers", "k3"); !strings.Contains(printed, topicrules.MinReplicasKey+"=3,"+topicrules.MinISRKey+"=2") {
		t.Errorf("it doesn't say how to raise the minimums: %s", printed)
	}
	two.check("k1", "k2", "k3", "tie")
}

func TestNamesAreText(t *testing.T) {
	const rack = `zöne#1 = a\b @ "$x"/..`
	o := newOut(t, "--controllers", "[2001:DB8::1], 192.0.2.1,kafka.example.com", "--brokers", "2001:db8:0::1@"+rack, "--brokers", "Kafka.Example.com@b")
	o.check("2001:db8:0::1", "192.0.2.1", "Kafka.Example.com")
	o.has("2001:db8:0::1", map[string]string{"broker.rack": rack, "process.roles": "broker,controller",
		"controller.quorum.bootstrap.servers": "[2001:db8:0::1]:9093,Kafka.Example.com:9093,192.0.2.1:9093"})
	p, err := tool.LoadProperties(o.path(adminFile))
	must.Succeed(t, err)
	if got, _ := p.Get("ssl.truststore.location"); got != o.path(trustFile) {
		t.Errorf("the administrator trusts %q", got)
	}
}

func TestBadHosts(t *testing.T) {
	o := newOut(t)
	f := func(brokers, want string) {
		t.Helper()
		o.refuses(want, "--controllers", "c1@a", "--brokers="+brokers)
	}
	for _, name := range []string{"", "..", ".", "../x", "a/b", "a..b", "-a", "a b", "a\nb", "b1,", "b1:9092", "a_b", "ü", "*.a", "192.0.2.256", "1.2.3", "@a", strings.Repeat("a.", 130) + "a"} {
		f(name, "is no host")
	}
	f("0.0.0.0", "is no address")
	f("fe80::1%eth0", "is no address")
	f("CA.pem", "for itself")
	f("127.0.0.1", "can't reach")
	f("b1,B1", "twice")
	f("c1@b", "two racks")
	f("b1@", "write a rack")
	f("b1@a\nnode.id=7", "write a rack")
	f("b1@a #1", "choose another name or rack")
	f("b1@a,b2", "b2 has none")
	o.refuses("needs --controllers and --brokers", "--brokers", "b1")
	o.refuses("needs --controllers and --brokers", "--renew")
	o.refuses("belongs to no option", "--controllers", "c1", "c2", "--brokers", "b1")
	o.refuses("would be ignored", "--ca-cert", "x")
	must.Succeed(t, os.MkdirAll(o.path("notes"), 0o755))
	o.refuses("has files, but no cluster.json", sixHosts...)
}

func TestLaterRuns(t *testing.T) {
	o := newOut(t, sixHosts...)
	f := func(want string, args ...string) {
		t.Helper()
		if got := strings.Join(o.changes(args...), " "); got != want {
			t.Errorf("%q changes %q, want %q", args, got, want)
		}
	}
	tooltest.WriteIn(t, o.dir, "b1/"+configFile, string(o.read("b1/"+configFile))+"num.partitions=1\n")
	f("", sixHosts...)
	f("", "--controllers", "c3,c1")
	f("c3/node.json cluster.json", "--brokers", "b4@a,b1")
	o.has("b4", map[string]string{"node.id": "4"})
	if !strings.Contains(string(o.read("c3/"+identityFile)), `"b4"`) || !exists(o.path("prometheus/targets/b4.json")) {
		t.Error("the founder or Prometheus doesn't know b4")
	}
	o.refuses("changes no host", "--controllers", "b1")
	o.refuses("changes no host", "--brokers", "b1@z")
	o.refuses("b5 has none", "--brokers", "b5")

	// A host whose folder is gone stays away, and keeps its id.
	must.Succeed(t, os.RemoveAll(o.path("b4")))
	f("b1/node.pem b2/node.pem b3/node.pem c1/node.pem c2/node.pem c3/node.pem", "--renew")
	o.must("--brokers", "b5@a", "--controllers", "c4")
	o.has("b5", map[string]string{"node.id": "5"})
	o.has("c4", map[string]string{"node.id": "104"})
	if exists(o.path("b4")) {
		t.Error("b4 is back")
	}
	must.Succeed(t, os.Remove(o.path(clusterFile)))
	o.refuses("restore that file", sixHosts...)
}

// TestInterruptedRun ends a first run after each of its files.
func TestInterruptedRun(t *testing.T) {
	args := []string{"--controllers", "c1", "--brokers", "b1"}
	want := slices.Sorted(maps.Keys(filesIn(t, newOut(t, args...).dir)))
	named, founder, err := parseHosts(args[1:2], args[3:])
	must.Succeed(t, err)
	for n := range len(want) {
		o := newOut(t)
		must.Succeed(t, os.Mkdir(o.dir, 0o700))
		w := &writer{request: request{dir: o.dir}, now: time.Now()}
		must.Succeed(t, w.load(named, founder))
		must.Succeed(t, w.plan(named))
		if n >= len(w.files) {
			break
		}
		w.files[n].name = "\x00" // can't be written
		if w.commit() == nil {
			t.Fatal("the run has not failed")
		}
		o.must(args...)
		if got := slices.Sorted(maps.Keys(filesIn(t, o.dir))); !slices.Equal(got, want) {
			t.Errorf("after %d files: %v", n, got)
		}
		o.check("c1", "b1")
	}
}

func TestOwnAuthority(t *testing.T) {
	now, files := time.Now(), t.TempDir()
	newCA := func(name string, by *authority, change func(*x509.Certificate)) (*authority, []string) {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(0, 1, 0), IsCA: true, BasicConstraintsValid: true}
		change(c)
		certificate, key, err := sign(c, by)
		must.Succeed(t, err)
		if by != nil {
			certificate = slices.Concat(encodeCertificates(by.all...), certificate)
		}
		a, _ := parseAuthority(certificate, key) // nil if it is none
		// One file with everything, as Windows saves it.
		both := tooltest.WriteIn(t, files, name, "\uFEFF"+strings.ReplaceAll(string(certificate)+string(key), "\n", "\r\n"))
		return a, []string{"--controllers", "c1.example.com", "--brokers", "c1.example.com", "--ca-cert", both, "--ca-key", both}
	}
	plain := func(*x509.Certificate) {}
	root, _ := newCA("root", nil, plain)
	_, args := newCA("team", root, plain)
	o := newOut(t, args...)
	o.check("c1.example.com")
	expires, err := verifyKeystore(o.read("c1.example.com/"+keystoreFile), encodeCertificates(root.certificate), "c1.example.com", now)
	if err != nil || expires.After(now.AddDate(0, 1, 0)) {
		t.Errorf("a client that only knows the root: %v, until %v", err, expires)
	}
	if exists(o.path(caKeyFile)) || strings.Contains(string(o.read(trustFile)), "KEY") {
		t.Error("the key was copied")
	}
	o.refuses("--ca-cert and --ca-key", "--renew")
	o.must(append(args, "--renew")...)
	_, other := newCA("other", nil, plain)
	o.refuses("would refuse a certificate", append(other, "--renew")...)
	o.refuses("belongs to none", args[4], args[5], other[6], other[7])

	f := func(want string, change func(*x509.Certificate)) {
		t.Helper()
		_, args := newCA("bad", root, change)
		newOut(t).refuses(want, args...)
	}
	f("CA:TRUE", func(c *x509.Certificate) { c.IsCA = false })
	f("expired", func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Minute) })
	f("would refuse", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.org"} })
	f("would refuse", func(c *x509.Certificate) { c.ExtKeyUsage = nodeUsages[:1] })
}
