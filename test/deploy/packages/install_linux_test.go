//go:build system

package packages

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
)

// TestGoInstall installs the module from its git URL, which git redirects to a local repository.
// The binary must be static, because it runs in an otherwise empty root directory.
func TestGoInstall(t *testing.T) {
	const module = "github.com/highwater/highwater"
	m, repo, env := newMachine(t, t.TempDir()), t.TempDir(), os.Environ()
	run := func(name string, args ...string) string {
		t.Helper()
		var stderr bytes.Buffer
		c := exec.CommandContext(t.Context(), name, args...)
		c.Dir, c.Env, c.Stderr = tree.Path("."), env, &stderr
		out, err := c.Output()
		if err != nil {
			t.Fatalf("%s %v: %v\n%s", name, args, err, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
	git := func(args ...string) {
		t.Helper()
		run("git", append([]string{"--git-dir=" + repo, "--work-tree=.", "-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	}
	env = append(env, "GIT_CONFIG_GLOBAL="+os.DevNull)
	run("git", "init", "--bare", repo)
	git("add", ".")
	git("commit", "--message", "release")
	git("tag", "v0.0.1")

	// The made-up release must stay out of the user's module cache, which only serves the
	// dependencies. With -trimpath and a fixed version, the build cache still applies.
	env = append(env,
		"GOPROXY=file://"+run("go", "env", "GOMODCACHE")+"/cache/download", "GONOPROXY="+module, "GOSUMDB=off",
		"GOMODCACHE="+t.TempDir(), "GOFLAGS=-modcacherw -trimpath", "GOBIN="+m.root+"/bin", "CGO_ENABLED=0",
		"GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+repo+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	run("go", "install", module+"/cmd/highwater@latest")

	if err := os.Mkdir(m.root+"/etc", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(m.root+"/etc/hosts", []byte("127.0.0.1 localhost\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	m.path = "/bin/"
	stop := m.start("highwater", "dev", "--dir", "/node")
	m.run("hello\n", "highwater", "console-producer", "--bootstrap-server", server, "--topic", "greetings")
	got := m.run("", "highwater", "console-consumer", "--bootstrap-server", server, "--topic", "greetings", "--from-beginning", "--max-messages", "1")
	if got != "hello\n" {
		t.Errorf("produced hello, consumed %q", got)
	}
	stop()
}
