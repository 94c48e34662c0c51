package node

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/quorum/raftloop/raftlooptest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A controller must repeat a failed registration even if no further image arrives, and stop once it
// is registered. The attempts fail here because the quorum has no leader.
func TestRegistrationIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		n, fsys := &Node{shared: &shared{id: 1, log: slog.New(slog.DiscardHandler)}}, memfs.New()
		p, err := config.ParseProperties([]byte("process.roles=controller\nnode.id=1\ncontroller.listener.names=C\nlisteners=C://localhost:9093\ncontroller.quorum.voters=1@localhost:9093"))
		must(err)
		n.static, err = config.NewBroker(p)
		must(err)
		must(fsys.MkdirAll("data"))
		n.quorum, err = raftloop.Open(raftloop.Options{
			NodeID: 1, FS: fsys, MetadataLogDir: "data", Rand: rand.New(rand.NewPCG(1, 1)),
			OpenLog: func(dir string, _ kafka.Offset) (raftloop.Log, error) { return raftlooptest.OpenFileLog(fsys, dir) },
		}, time.Now())
		must(err)
		defer func() { must(n.quorum.Close()) }()

		n.image.Store(metadata.Empty())
		var at metadata.Provenance
		commit := func(records ...schema.Record) {
			delta := metadata.NewDelta(n.Image())
			for _, r := range records {
				b, err := schema.AppendFrame(nil, r, 0)
				must(err)
				at.Offset++
				must(delta.ReplayBytes(at, b))
			}
			image, _ := delta.Apply()
			n.image.Store(image)
		}
		c := &registration{shared: n.shared, request: n.controllerRegistration(), ask: n.askController}
		asksAgain := func() bool {
			time.Sleep(registerAgain)
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.askedAt.Equal(time.Now())
		}

		commit(metadata.Bootstrap(metadata.BootstrapOptions{Version: metadata.LatestProductionVersion})...)
		c.register(n.Image())
		for i := range 3 {
			if !asksAgain() {
				t.Fatalf("the controller gave up after attempt %d", i+1)
			}
		}
		r := schema.NewRegisterControllerRecord()
		r.ControllerID, r.IncarnationID = 1, c.request.IncarnationID
		commit(r)
		if asksAgain() {
			t.Error("a registered controller asked again")
		}
	})
}
