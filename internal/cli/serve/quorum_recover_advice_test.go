package serve_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestOldControllerKeepsItsRecords follows quorum-recover's advice on a node that was a controller,
// and has the only copy of a partition.
func TestOldControllerKeepsItsRecords(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old := clitest.Start(t)
	old.Create("a")
	producer, err := kgo.NewClient(kgo.SeedBrokers(old.Addr))
	check(err)
	check(producer.ProduceSync(ctx, &kgo.Record{Topic: "a", Value: []byte("kept")}).FirstErr())
	producer.Close()
	old.Stop()

	ports, err := freeport.Find(2)
	check(err)
	dir := t.TempDir()
	common := fmt.Sprintf("controller.listener.names=CONTROLLER\ncontroller.quorum.voters=9@127.0.0.1:%d\n", ports[0])
	controller := common + fmt.Sprintf("process.roles=controller\nnode.id=9\nlisteners=CONTROLLER://127.0.0.1:%d\nlog.dirs=%s/9\n", ports[0], dir)
	broker := common + fmt.Sprintf("process.roles=broker\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:%d\nlog.dirs=%s\n", ports[1], old.Dir)
	status, out, errs := tooltest.Call(t, serve.RunQuorumRecover, "--yes", "--force", "--lost", "none", "--controller", tooltest.WriteIn(t, dir, "9.properties", controller), old.Dir)
	if status != 0 || !strings.Contains(out, "move only __cluster_metadata-0 out of its log directory, and start it with process.roles=broker") {
		t.Fatal(out, errs)
	}
	check(os.Rename(old.Dir+"/__cluster_metadata-0", dir+"/aside"))
	for _, text := range []string{controller, broker} {
		p, err := config.ParseProperties([]byte(text))
		check(err)
		c, err := config.NewBroker(p)
		check(err)
		n, err := node.Start(ctx, node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
		check(err)
		defer func() { check(n.Stop(ctx)) }()
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprint("127.0.0.1:", ports[1])), kgo.ConsumeTopics("a"), kgo.MetadataMinAge(50*time.Millisecond))
	check(err)
	defer consumer.Close()
	if got := consumer.PollFetches(ctx); got.NumRecords() != 1 || string(got.Records()[0].Value) != "kept" {
		t.Errorf("got %v, %v", got.Records(), got.Err())
	}
}
