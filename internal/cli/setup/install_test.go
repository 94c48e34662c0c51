package setup

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// bed is a host below a temporary directory. test/manual/hosts has real users and nodes.
type bed struct {
	out
	root, folder string
	answers      map[string]answer // by address; the others are silent
	commands     []string          // of systemctl
	failAt       string            // "format", or a command of systemctl
}

var (
	empty  = answer{}
	filled = answer{hasMetadata: true}
)

// newBed has the folder of a host of the cluster b1, c1 and c2, which c2 begins.
func newBed(t *testing.T, name string) *bed {
	b := &bed{out: newOut(t, "--controllers", "c1,c2", "--brokers", "b1"), root: t.TempDir()}
	b.folder = b.path(name)
	b.edit(filepath.Join(b.folder, configFile), "/var/", b.root+"/var/")
	must.Succeed(t, os.MkdirAll(b.at("etc"), 0o755))
	if name == "c2" {
		b.answers = map[string]answer{"b1:9404": empty, "c1:9404": empty}
	}
	return b
}

const dataDir = "var/lib/highwater/data"

func (b *bed) at(name string) string { return filepath.Join(b.root, name) }

func (b *bed) edit(path, from, to string) {
	text, err := os.ReadFile(path)
	must.Succeed(b.t, err)
	must.Succeed(b.t, os.WriteFile(path, []byte(strings.ReplaceAll(string(text), from, to)), 0o600))
}

func (b *bed) put(name, text string) {
	must.Succeed(b.t, os.MkdirAll(filepath.Dir(b.at(name)), 0o750))
	tooltest.WriteIn(b.t, b.root, name, text)
}

func (b *bed) install() (int, string) {
	step := func(name string) error {
		if name == b.failAt {
			return errors.New("interrupted")
		}
		return nil
	}
	m := machine{configDir: b.at("etc"), service: caller,
		asService: func(f func() error) error {
			if err := step("format"); err != nil {
				return err
			}
			return f()
		},
		systemctl: func(args ...string) error { b.commands = append(b.commands, args[0]); return step(args[0]) },
		ask: func(_ context.Context, address string, _ scrapeLogin) answer {
			if a, ok := b.answers[address]; ok {
				return a
			}
			return answer{err: errors.New("connection refused")}
		},
	}
	status, stdout, stderr := tooltest.CallNative(b.t, func(e *tool.Env) int {
		return tool.Run(func() error { return (&installer{Env: e, machine: m, tools: realTool}).install(b.folder) }, func(err error) { e.Errorf("%v", err) })
	})
	if printed := stdout + stderr; strings.Contains(printed, strings.TrimSpace(string(b.read(adminPasswordFile)))) || strings.Contains(printed, "storedKey") {
		b.t.Errorf("a secret is printed: %s", printed)
	}
	return status, stdout + stderr
}

func (b *bed) installs(want string) {
	b.t.Helper()
	if status, printed := b.install(); status != 0 || !strings.Contains(printed, want) {
		b.t.Fatalf("status %d, want 0 and %q: %s", status, want, printed)
	}
}

// refuses also checks that nothing changes.
func (b *bed) refuses(want string) {
	b.t.Helper()
	before, commands := filesIn(b.t, b.root), len(b.commands)
	if status, printed := b.install(); status != 1 || !strings.Contains(printed, want) {
		b.t.Fatalf("status %d, want 1 and %q: %s", status, want, printed)
	}
	if !maps.Equal(before, filesIn(b.t, b.root)) || len(b.commands) > commands {
		b.t.Errorf("the refusal %q has changed the host", want)
	}
}

func (b *bed) meta() logfile.Meta {
	m, err := logfile.ReadMeta(osfs.New(""), b.at(dataDir))
	must.Succeed(b.t, err)
	return m
}

// isVoter reports whether the first snapshot lists the node's directory.
func (b *bed) isVoter() bool {
	id := b.meta().DirectoryID
	return strings.Contains(filesIn(b.t, b.at(dataDir))[metadataLog+"/00000000000000000000-0000000000.checkpoint"], string(id[:]))
}

func (b *bed) lose(names ...string) {
	for _, name := range names {
		must.Succeed(b.t, os.RemoveAll(b.at(name)))
	}
}

// startPackage leaves what the Debian package does.
func (b *bed) startPackage() {
	b.put("etc/"+configFile, "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"+
		"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\nlog.dirs="+b.at(dataDir))
	if status, _, errs := tooltest.Call(b.t, realTool.Storage, "format", "-s", "-t", "package-AAAAAAAAAAAAAA", "-c", b.at("etc/"+configFile)); status != 0 {
		b.t.Fatal(errs)
	}
	b.put(dataDir+"/"+metadataLog+"/00000000000000000000.log", "records")
}

func TestOnlyTheFounderBegins(t *testing.T) {
	for name, want := range map[string]string{"b1": "joins", "c1": "joins", "c2": "begins"} {
		b := newBed(t, name)
		b.installs(want)
		if b.isVoter() != (want == "begins") {
			t.Errorf("%s is a voter: %v", name, b.isVoter())
		}
		before := filesIn(t, b.root)
		b.answers = nil
		b.installs("is starting")
		if !maps.Equal(before, filesIn(t, b.root)) {
			t.Errorf("a repetition has changed %s", name)
		}
	}
}

func TestLostDisk(t *testing.T) {
	b := newBed(t, "c2")
	b.installs("begins")
	former := b.meta().DirectoryID
	b.lose(dataDir)
	b.refuses("has been a node of the cluster") // all disks may be unmounted

	b.lose("etc/"+receiptFile, "etc/"+configFile)
	delete(b.answers, "b1:9404")
	b.refuses("b1: connection refused")
	b.answers = map[string]answer{"b1:9404": filled} // one copy is enough, also a broker's
	b.installs("joins")
	if b.isVoter() || b.meta().DirectoryID == former {
		t.Error("the controller votes, or is its former self")
	}
}

func TestFolderOnAnotherHost(t *testing.T) {
	b := newBed(t, "c1")
	b.answers = map[string]answer{"c1:9404": filled}
	b.refuses("runs already")
	b.answers = nil
	b.installs("joins")
	b.folder = b.path("b1")
	b.refuses("has data of node 101")
}

func TestDataStays(t *testing.T) {
	b := newBed(t, "b1")
	b.startPackage()
	b.put(dataDir+"/greetings-0/00000000000000000000.log", "Hello")
	b.refuses("move the directory away")
	b.lose(dataDir + "/greetings-0")

	// A dedicated controller of another cluster has no topics either.
	b.edit(b.at("etc/"+configFile), "127.0.0.1", "192.0.2.1")
	b.refuses("of the cluster package-")
	b.edit(filepath.Join(b.folder, configFile), dataDir, "elsewhere")
	b.refuses("of the cluster package-")
	b.edit(filepath.Join(b.folder, configFile), "elsewhere", dataDir)
	b.lose(dataDir + "/meta.properties")
	b.refuses("has data, but no meta.properties")
	b.put(dataDir+"/meta.properties", "version=x")
	b.refuses("meta.properties")

	must.Succeed(t, os.Rename(b.at(dataDir), b.at("away")))
	b.installs("joins")
	b.edit(filepath.Join(b.folder, configFile), dataDir, "elsewhere")
	b.refuses("no longer names it")
	b.edit(b.at("etc/"+configFile), dataDir, "elsewhere")
	b.installs("joins")
}

func TestInterruptedInstallation(t *testing.T) {
	for _, step := range []string{"stop", "format", "meta.properties", "enable"} {
		b := newBed(t, "c2")
		b.startPackage()
		before := filesIn(t, b.at(dataDir))
		b.failAt = strings.Replace(step, "meta.properties", "enable", 1)
		if status, printed := b.install(); !strings.Contains(printed, "interrupted") {
			t.Fatalf("at %s: status %d: %s", step, status, printed)
		}
		if step == "meta.properties" {
			b.lose(dataDir+"/meta.properties", "etc/"+receiptFile)
		}
		b.failAt = ""
		b.installs("is starting")
		if !b.isVoter() || !maps.Equal(before, filesIn(t, b.at(dataDir+".initial"))) || !exists(b.at("etc/server.properties.initial")) {
			t.Errorf("at %s: the node doesn't begin the cluster, or the package's files are gone", step)
		}
	}
}

func TestEdits(t *testing.T) {
	b := newBed(t, "b1")
	inFolder, onHost := filepath.Join(b.folder, configFile), b.at("etc/"+configFile)
	b.edit(inFolder, "log.retention.hours", "log.retension.hours")
	b.refuses("log.retention.hours") // as the fix
	b.edit(inFolder, "log.retension.hours", "log.retention.hours")
	b.installs("joins")
	b.edit(inFolder, "hours=168", "hours=100")
	b.installs("Installed server.properties in")

	b.edit(onHost, "hours=100", "hours=200")
	b.must("--renew")
	b.installs("Installed node.pem in")
	b.installs("was edited on this host, and stays")
	b.edit(inFolder, "hours=100", "hours=300")
	b.refuses("both on this host and in the folder")
	b.lose("etc/" + configFile)
	b.installs("Installed server.properties in")

	tooltest.Call(t, func(e *tool.Env) int {
		must.Succeed(t, request{dir: b.dir, renew: true}.write(e, time.Now().AddDate(2, 0, 0)))
		return 0
	})
	b.refuses("Check this host's clock")
}

func TestEmptyDirectoryOfARunningNode(t *testing.T) {
	s := survey{clusterID: "a", nodeID: 1, metadataDir: "/1", dirs: []directory{
		{path: "/1", wanted: true, clusterID: "a", nodeID: 1, hasData: true, inUse: true}, {path: "/2", wanted: true}}}
	if _, err := s.plan(); err == nil {
		t.Error("an unmounted disk of a running node is formatted")
	}
	s.dirs[0].inUse = false
	if p, err := s.plan(); err != nil || !slices.Equal(p.format, []string{"/2"}) || p.newMetadata {
		t.Errorf("once it has stopped: %+v, %v", p, err)
	}
	s.metadataDir = "/2"
	if p, err := s.plan(); err != nil || !p.newMetadata || !p.hasHistory {
		t.Errorf("if the metadata's disk is lost: %+v, %v", p, err)
	}
}
