package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// Each change of a topic should be logged once, and not again after a restart.
func TestTopicChangesAreLogged(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	o := node.Options{Config: format(t), FS: osfs.New(""), Log: slog.New(slog.NewTextHandler(file, nil))}
	ctx := patient(t)
	n, err := node.Start(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	adm := kadm.NewClient(client(t, n))
	logged := func(line string) func() bool {
		return func() bool {
			text, err := os.ReadFile(file.Name())
			return err == nil && strings.Count(string(text), line) == 1
		}
	}
	f := func(line string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		wait.Until(t, line, logged(line))
	}
	_, err = adm.CreateTopics(ctx, 1, 1, nil, "a", "b")
	f(`"created topic" topic=a`, err)
	_, err = adm.UpdatePartitions(ctx, 3, "a")
	f(`"added partitions to topic" topic=a from=1 to=3`, err)
	_, err = adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: kadm.StringPtr("5")}}, "a")
	f(`"changed topic configuration" topic=a`, err)
	_, err = adm.DeleteTopic(ctx, "b")
	f(`"deleted topic" topic=b`, err)
	adm.Close()
	stop(t, n)

	n, err = node.Start(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	stop(t, n)
	f(`"created topic" topic=a`, nil)
}

// The suggested format command should work for a controller of a dynamic quorum.
func TestFormatHint(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := configure(t, dir).Voters[0]
	c := configure(t, dir, "controller.quorum.voters=", "controller.quorum.bootstrap.servers="+fmt.Sprintf("127.0.0.1:%d", at.Port))
	_, err := node.Start(t.Context(), node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	var refused *node.StartError
	if !errors.As(err, &refused) || !strings.Contains(refused.Hint, "--standalone") {
		t.Errorf("start: %#v", err)
	}
}
