//go:build system

package containers

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
)

var campaign = flag.Bool("campaign", false, "also run Testcontainers and three nodes, and build for both architectures")

const (
	image = "highwater-full"

	// patience limits how long a command or a wait may take on a busy machine.
	patience = 5 * time.Minute

	// These variables tell the process beside the engine what the first process has prepared.
	archiveVariable = "CONTAINERS_ARCHIVE"
	modulesVariable = "CONTAINERS_MODULES"
)

// TestMain prepares all that needs the network, and then runs the tests again beside an engine.
func TestMain(m *testing.M) {
	flag.Parse()
	wait.Patience = patience
	step := prepare
	if os.Getenv(archiveVariable) != "" {
		step = load
	}
	if err := step(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	if os.Getenv(archiveVariable) != "" {
		m.Run()
	}
}

func prepare() error {
	dir, err := os.MkdirTemp("", "containers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	build := exec.Command("go", "run", "./packaging", "full-image", "-o", dir)
	build.Dir = tree.Path(".")
	modules := ""
	if !*campaign {
		build.Args = append(build.Args, "-platforms", "linux/"+runtime.GOARCH)
	} else if modules, err = output(exec.Command("modules/install")); err != nil {
		return err
	}
	archive, err := output(build)
	if err != nil {
		return err
	}
	c := exec.Command(tree.Path("test/peer/engine"), os.Args...)
	c.Env = append(os.Environ(), archiveVariable+"="+archive, modulesVariable+"="+modules)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	return c.Run()
}

func load() error {
	if _, err := output(exec.Command("docker", "load", "-i", os.Getenv(archiveVariable))); err != nil {
		return err
	}
	_, err := output(exec.Command("docker", "tag", image+":latest-"+runtime.GOARCH, image))
	return err
}

// output runs a command, and returns its standard output without the surrounding space.
func output(c *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(c.Args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// run runs a command that must succeed. It also works while a test cleans up.
func run(t *testing.T, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := output(exec.CommandContext(ctx, command[0], command[1:]...))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// logs returns both streams of a container, with the time before each line.
func logs(t *testing.T, id string) string {
	t.Helper()
	return run(t, "sh", "-c", `docker logs --timestamps "$0" 2>&1`, id)
}

// await waits until done returns true. It fails as soon as the container has ended.
func await(t *testing.T, id, what string, done func() bool) {
	t.Helper()
	err := wait.Poll(func() error {
		if done() {
			return nil
		}
		if inspect(t, id, ".State.Running") != "true" {
			return wait.Final(errors.New("it has ended"))
		}
		return errors.New("it still runs")
	})
	if err != nil {
		t.Fatalf("the container is not %s: %v: %s\n%s", what, err, inspect(t, id, "json .State"), logs(t, id))
	}
}

func inspect(t *testing.T, id, expression string) string {
	t.Helper()
	return run(t, "docker", "inspect", "--format", "{{"+expression+"}}", id)
}

// composeCommand is Docker's plug-in if it is installed, or else Debian's program.
var composeCommand = sync.OnceValue(func() string {
	if exec.Command("docker", "compose", "version").Run() == nil {
		return "docker compose"
	}
	return "docker-compose"
})

// project is a compose file.
type project struct {
	t          *testing.T
	file, name string
}

// newProject returns a project whose containers are removed at the end of the test.
func newProject(t *testing.T, file string) *project {
	p := &project{t, file, strings.TrimSuffix(filepath.Base(file), ".yaml")}
	t.Cleanup(func() {
		ids := p.containers()
		for _, id := range ids {
			if t.Failed() {
				t.Log(logs(t, id))
			}
			run(t, "docker", "rm", "--force", id)
		}
	})
	return p
}

// up starts the containers, and waits until all are healthy.
func (p *project) up(options ...string) {
	p.t.Helper()
	command := append(strings.Fields(composeCommand()), "--file", p.file, "--project-name", p.name, "up", "--detach")
	run(p.t, append(command, options...)...)
	for _, id := range p.containers() {
		await(p.t, id, "healthy", func() bool { return inspect(p.t, id, ".State.Health.Status") == "healthy" })
	}
}

// containers returns the ids of the project's containers, or only those of some services.
func (p *project) containers(services ...string) []string {
	p.t.Helper()
	command := []string{"docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project=" + p.name}
	for _, s := range services {
		command = append(command, "--filter", "label=com.docker.compose.service="+s)
	}
	return strings.Fields(run(p.t, command...))
}

// shell runs a script in the container of a service.
func (p *project) shell(service, script string) string {
	p.t.Helper()
	return run(p.t, "docker", "exec", p.containers(service)[0], "sh", "-ec", script)
}
