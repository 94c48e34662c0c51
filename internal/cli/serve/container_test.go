package serve

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
)

func TestContainerLevels(t *testing.T) {
	env := map[string]string{"KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN", "KAFKA_LOG4J_LOGGERS": "kafka.controller=INFO, state.change.logger=trace"}
	want := []client.Property{{Key: "root", Value: "WARN"}, {Key: "kafka.controller", Value: "INFO"}, {Key: "state.change.logger", Value: "trace"}}
	if got := containerLevels(env); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestContainerNamesTheFix(t *testing.T) {
	dir := t.TempDir()
	format := func(data string, variables ...string) string {
		for pair := range slices.Chunk(variables, 2) {
			t.Setenv(pair[0], pair[1])
		}
		file := tooltest.WriteIn(t, dir, "server.properties", "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=C\n"+
			"listeners=PLAINTEXT://127.0.0.1:1,C://127.0.0.1:2\ncontroller.quorum.voters=1@127.0.0.1:2\nlog.dirs="+data)
		_, _, stderr := tooltest.Call(t, RunContainer, "format", file)
		return stderr
	}
	if said := format(filepath.Join(dir, "data"), "CLUSTER_ID", "first"); said != "" {
		t.Fatal(said)
	}
	if said := format(filepath.Join(dir, "data"), "CLUSTER_ID", "second"); !strings.Contains(said, "Set CLUSTER_ID") || strings.Contains(said, "Bootstrap") {
		t.Error(said)
	}
	for errno, want := range map[error]string{syscall.EROFS: "tmpfs", syscall.EACCES: "--user"} {
		if got := remedy(&fs.PathError{Err: errno}); !strings.Contains(got, want) {
			t.Errorf("%v: %q", errno, got)
		}
	}
}
