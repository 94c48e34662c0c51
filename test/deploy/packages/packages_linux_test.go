//go:build system

package packages

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/test/manual"
)

// patience limits how long a command may take on a busy machine.
const patience = time.Minute

// made is the directory containing the packages and the image for this machine's architecture.
var made string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		if os.Geteuid() != 0 {
			println("these tests need root, for network namespaces and chroot")
			return 1
		}
		var err error
		if made, err = os.MkdirTemp("", "packages-"); err != nil {
			panic(err)
		}
		defer os.RemoveAll(made)
		for _, what := range []string{"package", "image"} {
			c := exec.Command("go", "run", "./packaging", what, "-o", made, "-platforms", "linux/"+runtime.GOARCH)
			c.Dir = tree.Path(".")
			if out, err := c.CombinedOutput(); err != nil {
				println(string(out))
				return 1
			}
		}
		return m.Run()
	}())
}

func TestArchive(t *testing.T) {
	m := newMachine(t, t.TempDir())
	f, err := os.Open(theOnly(t, "*.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unpack(t, f, m.root)
	home, err := filepath.Glob(filepath.Join(m.root, "highwater-*"))
	if err != nil || len(home) != 1 {
		t.Fatalf("want one directory, got %v, %v", home, err)
	}
	m.dir = "/" + filepath.Base(home[0])
	m.path = m.dir + "/bin/"
	checkShellFiles(t, filepath.Join(home[0], "share"), "site-functions")
	checkSite(t, filepath.Join(home[0], "share/doc/manual"))

	id := strings.TrimSpace(m.run("", "kafka-storage.sh", "random-uuid"))
	m.run("", "kafka-storage.sh", "format", "--standalone", "-t", id, "-c", "config/server.properties")
	stop := m.start("kafka-server-start.sh", "config/server.properties")
	m.roundTrip()
	stop()
}

// checkBackupUnits runs their commands in a shell, which expands these variables as systemd does.
func checkBackupUnits(t *testing.T, m *machine) {
	out := m.run("", "sh", "-ec", `stat --format=%a /etc/highwater/backup.env; . /etc/highwater/backup.env
		STORE="--store file:///var/lib/highwater/backup" CONNECT="--bootstrap-server localhost:9092 --once" KEEP=7d
		for unit in backup backup-expire; do
			eval "setpriv --reuid=highwater --regid=highwater --clear-groups $(sed -n s/^ExecStart=//p /usr/lib/systemd/system/highwater-$unit.service)"
		done`)
	if !strings.HasPrefix(out, "600\n") || !strings.Contains(out, "Kept 1 point") {
		t.Errorf("the units of a backup:\n%s", out)
	}
}

// TestDebianPackage runs in a copy of this machine's root directory because the Debian package's
// scripts need a shell and other programs. Only the package is new there.
func checkSite(t *testing.T, dir string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(dir, "runbooks/disk-full.html"))
	index, _ := filepath.Glob(filepath.Join(dir, "assets/chunks/@localSearchIndex*")) // the pattern is valid
	if !strings.Contains(string(page), "<title>A disk is full") || index == nil {
		t.Errorf("%s lacks the manual's pages or its search: %v", dir, err)
	}
}

func TestDebianPackage(t *testing.T) {
	m := newMachine(t, "")
	m.root = overlay(t)
	deb, err := os.ReadFile(theOnly(t, "*.deb"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(m.root, "highwater.deb"), deb, 0o644); err != nil {
		t.Fatal(err)
	}
	m.path = "/usr/bin/"
	// Small images of Debian tell dpkg to leave out manual pages.
	if err := os.RemoveAll(filepath.Join(m.root, "etc/dpkg/dpkg.cfg.d")); err != nil {
		t.Fatal(err)
	}
	m.run("", "dpkg", "--install", "/highwater.deb")

	checkShellFiles(t, filepath.Join(m.root, "usr/share"), "vendor-completions")
	checkSite(t, filepath.Join(m.root, "usr/share/doc/highwater/manual"))
	for line, want := range map[string]string{
		"highwater topi":                 "topics",
		"kafka-topics.sh --list --boot":  "--bootstrap-server",
		"/usr/bin/kafka-storage f":       "format feature-dependencies",
		"kafka-topics --command-config ": "", // bash then offers files
	} {
		if got := m.completeInBash(line); got != want {
			t.Errorf("bash completes %q to %q, want %q", line, got, want)
		}
	}

	private := func(when string) {
		t.Helper()
		got := m.run("", "stat", "--format=%a %G", "/etc/highwater/server.properties", "/var/lib/highwater", "/var/log/highwater")
		if want := "640 highwater\n750 highwater\n750 highwater\n"; got != want {
			t.Errorf("%s, the modes and groups are %q, want %q", when, got, want)
		}
	}
	private("after the installation")

	// There is no systemd here, so run the commands from the unit directly.
	unit, err := os.ReadFile(filepath.Join(m.root, "usr/lib/systemd/system/highwater.service"))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"StateDirectoryMode=0750", "LogsDirectoryMode=0750", "UMask=0027"} {
		if !strings.Contains(string(unit), "\n"+line+"\n") {
			t.Errorf("the unit lacks %s, so systemd lets every user read the node's files", line)
		}
	}
	command, user := "", ""
	for line := range strings.Lines(string(unit)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), "="); key {
		case "ExecStart":
			command = value
		case "User":
			user = value
		}
	}
	as := append([]string{"--reuid=" + user, "--regid=" + user, "--clear-groups"}, strings.Fields(command)...)
	stop := m.start("setpriv", as...)
	sh := &manual.Shell{Exec: func(command string) (string, int) { return m.run("", "sh", "-c", command+" 2>&1"), 0 }}
	page := sh.Open(t, "docs/start/install.md").Section("Debian and Ubuntu")
	page.Once("--create")
	page.Once("producer")
	page.Once("consumer", manual.Shows("(?m)^Hello$"))
	page.Done()
	checkBackupUnits(t, m)
	stop()
	if b, err := os.ReadFile(filepath.Join(m.root, "var/log/highwater/server.log")); !strings.Contains(string(b), "shut down completed") {
		t.Errorf("server.log has no end: %v\n%s", err, b)
	}

	// Reinstalling the package should keep the node, and close a configuration that all can read.
	m.run("", "sh", "-c", "chmod 644 /etc/highwater/server.properties && chgrp root /etc/highwater/server.properties")
	m.run("", "dpkg", "--install", "/highwater.deb")
	private("after another installation")
	stop = m.start("setpriv", as...)
	if got := m.consume(); got != "Hello\n" {
		t.Errorf("after another installation, got %q", got)
	}
	stop()
	m.run("", "dpkg", "--purge", "highwater")
	if _, err := os.Stat(filepath.Join(m.root, "var/lib/highwater/data/meta.properties")); err != nil {
		t.Errorf("the data does not outlive the package: %v", err)
	}
}

func TestImage(t *testing.T) {
	blobs := t.TempDir()
	f, err := os.Open(theOnly(t, "*-image.tar"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unpack(t, f, blobs)
	type ref struct{ Digest string }
	var index, all struct{ Manifests []ref }
	var manifest struct {
		Config ref
		Layers []ref
	}
	var image struct {
		Config struct {
			User     string
			Cmd, Env []string
		}
	}
	blob := func(r ref) string { return strings.Replace(r.Digest, "sha256:", "blobs/sha256/", 1) }
	read := func(name string, v any) {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(blobs, name))
		if err == nil {
			err = json.Unmarshal(b, v)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	read("index.json", &index)
	read(blob(index.Manifests[0]), &all)
	read(blob(all.Manifests[0]), &manifest)
	read(blob(manifest.Config), &image)

	// container returns a machine with the image's contents and runs the image's command in it.
	container := func(t *testing.T, files map[string]string, env ...string) (m *machine, stop func()) {
		m = newMachine(t, t.TempDir())
		for _, l := range manifest.Layers {
			f, err := os.Open(filepath.Join(blobs, blob(l)))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			unpack(t, f, m.root)
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(m.root, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if image.Config.User != "1000" {
			t.Errorf("user %s", image.Config.User)
		}
		m.user, m.path = &syscall.Credential{Uid: 1000, Gid: 1000}, "/opt/kafka/bin/"
		m.env = append(image.Config.Env, env...)
		return m, m.start(image.Config.Cmd[0], image.Config.Cmd[1:]...)
	}
	variables := []string{ // from Kafka's example for a single node
		"KAFKA_NODE_ID=7", "KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
		"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://127.0.0.1:9092,PLAINTEXT://127.0.0.1:19092",
		"KAFKA_CONTROLLER_QUORUM_VOTERS=7@127.0.0.1:29093", "KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT",
		"KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092",
		"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1", "KAFKA_LOG_DIRS=/var/lib/kafka/data", "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw",
	}
	t.Run("variables", func(t *testing.T) {
		m, stop := container(t, nil, variables...)
		m.roundTrip()
		stop()
		b, err := os.ReadFile(filepath.Join(m.root, "var/lib/kafka/data/meta.properties"))
		if err != nil || !strings.Contains(string(b), "cluster.id=4L6g3nShT-eMCtK--X86sw") || !strings.Contains(string(b), "node.id=7") {
			t.Errorf("meta.properties: %v\n%s", err, b)
		}
		stop = m.start(image.Config.Cmd[0]) // a restart finds the formatted directory
		if got := m.consume(); got != "hello\n" {
			t.Errorf("after a restart, got %q", got)
		}
		stop()
	})
	t.Run("mounted file", func(t *testing.T) {
		text := "node.id=3\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n" +
			"advertised.listeners=PLAINTEXT://127.0.0.1:9092\ncontroller.quorum.voters=4@127.0.0.1:9093\nlog.dirs=/var/lib/kafka/data\n" +
			"offsets.topic.replication.factor=1"
		m, stop := container(t, map[string]string{"mnt/shared/config/server.properties": text}, "KAFKA_NODE_ID=4")
		m.roundTrip()
		stop()
	})
	t.Run("nothing", func(t *testing.T) {
		m, stop := container(t, map[string]string{"etc/hosts": "127.0.0.1 localhost\n"})
		m.roundTrip()
		stop()
		if b, err := os.ReadFile(filepath.Join(m.root, "etc/ssl/certs/ca-certificates.crt")); !x509.NewCertPool().AppendCertsFromPEM(b) {
			t.Errorf("the image has no certificate authorities: %v", err)
		}
	})
}

// theOnly returns the only file in made matching a pattern.
func theOnly(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(made, pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("%s: want one file, got %v, %v", pattern, files, err)
	}
	return files[0]
}

// unpack unpacks a tar archive, which may be compressed.
func unpack(t *testing.T, r io.ReadSeeker, dir string) {
	t.Helper()
	var in io.Reader = r
	if z, err := gzip.NewReader(r); err == nil {
		in = z
	} else if _, err := r.Seek(0, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	for a := tar.NewReader(in); ; {
		h, err := a.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		if err = os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		switch h.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(path, 0o755)
		case tar.TypeSymlink:
			err = os.Symlink(h.Linkname, path)
		case tar.TypeReg:
			var b []byte
			if b, err = io.ReadAll(a); err == nil {
				err = os.WriteFile(path, b, 0o644)
			}
		}
		if err == nil && h.Typeflag != tar.TypeSymlink {
			err = errors.Join(os.Chown(path, h.Uid, h.Gid), os.Chmod(path, os.FileMode(h.Mode)&os.ModePerm))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// machine runs commands below a root directory, in a separate network namespace.
type machine struct {
	t    *testing.T
	root string
	dir  string // the working directory
	path string // the directory of the tools, with a trailing slash
	env  []string
	user *syscall.Credential
}

// newMachine moves the calling goroutine into a new network namespace, which the processes it
// starts inherit. The goroutine's thread exits at the end of the test, and the namespace disappears
// with the last process.
func newMachine(t *testing.T, root string) *machine {
	t.Helper()
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatalf("make a network namespace: %v", err)
	}
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(s)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		t.Fatal(err)
	}
	lo.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, lo); err != nil {
		t.Fatalf("set lo up: %v", err)
	}
	return &machine{t: t, root: root, dir: "/"}
}

// overlay returns a directory with the contents of /. Changes to it are discarded after the test.
func overlay(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	mount := func(source, target, kind, options string) {
		t.Helper()
		if err := unix.Mount(source, target, kind, 0, options); err != nil {
			t.Fatalf("mount %s: %v", kind, err)
		}
		t.Cleanup(func() {
			if err := unix.Unmount(target, unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
	mount("tmpfs", dir, "tmpfs", "")
	for _, d := range []string{"upper", "work", "root"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	root := filepath.Join(dir, "root")
	mount("overlay", root, "overlay", "lowerdir=/,upperdir="+dir+"/upper,workdir="+dir+"/work")
	return root
}

func (m *machine) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	if !strings.HasPrefix(name, "/") {
		name = m.path + name
	}
	c := exec.CommandContext(ctx, name, args...)
	c.Dir, c.Env = m.dir, append([]string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, m.env...)
	c.SysProcAttr = &syscall.SysProcAttr{Chroot: m.root, Credential: m.user}
	return c
}

// run runs a command that must succeed and returns its output.
func (m *machine) run(stdin, name string, args ...string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	c := m.command(ctx, name, args...)
	var stderr bytes.Buffer
	c.Stdin, c.Stderr = strings.NewReader(stdin), &stderr
	out, err := c.Output()
	if err != nil {
		m.t.Fatalf("%s %v: %v\n%s%s", name, args, err, out, stderr.String())
	}
	return string(out)
}

// start starts a server and waits until it notifies systemd that it is ready. stop stops it.
func (m *machine) start(name string, args ...string) (stop func()) {
	m.t.Helper()
	ready, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(m.root, "notify"), Net: "unixgram"})
	if err != nil {
		m.t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(m.root, "notify"), 0o666); err != nil {
		m.t.Fatal(err)
	}
	c := m.command(context.Background(), name, args...)
	c.Env = append(c.Env, "NOTIFY_SOCKET=/notify")
	var out lockedBuffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		m.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { // exits with the process
		ended <- c.Wait()
		ready.Close()
	}()
	m.t.Cleanup(func() {
		_ = c.Process.Kill() // it has exited, unless the test failed
		if m.t.Failed() {
			m.t.Logf("%s printed:\n%s", name, out.String())
		}
	})
	await := func(state string) {
		m.t.Helper()
		b := make([]byte, 100)
		if err := ready.SetReadDeadline(time.Now().Add(patience)); err != nil {
			m.t.Fatal(err)
		}
		if n, err := ready.Read(b); err != nil || string(b[:n]) != state {
			m.t.Fatalf("%s says %q instead of %s: %v", name, b[:n], state, err)
		}
	}
	await("READY=1")
	return func() {
		m.t.Helper()
		if err := c.Process.Signal(syscall.SIGTERM); err != nil {
			m.t.Fatal(err)
		}
		await("STOPPING=1")
		if err := <-ended; err != nil {
			m.t.Errorf("stop %s: %v", name, err)
		}
		if err := os.Remove(filepath.Join(m.root, "notify")); err != nil && !errors.Is(err, os.ErrNotExist) {
			m.t.Error(err)
		}
	}
}

const server = "127.0.0.1:9092"

// roundTrip produces a record with the installed tools and consumes it.
func (m *machine) roundTrip() {
	m.t.Helper()
	m.run("hello\n", "kafka-console-producer.sh", "--bootstrap-server", server, "--topic", "greetings")
	if got := m.consume(); got != "hello\n" {
		m.t.Errorf("produced hello, consumed %q", got)
	}
}

func (m *machine) consume() string {
	m.t.Helper()
	return m.run("", "kafka-console-consumer.sh", "--bootstrap-server", server, "--topic", "greetings", "--from-beginning", "--max-messages", "1")
}

// lockedBuffer collects the output of a process.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer // guarded by mu
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
