package node_test

import (
	"errors"
	"log/slog"
	"testing"

	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestTwoProcessesWithOneID starts a second broker with the same node.id and a directory of its
// own. It should give up without ever serving, and the first broker should keep running. When the
// first one is restarted, it should not wait for its old session to expire, which takes ten minutes
// here.
func TestTwoProcessesWithOneID(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	d := newDynamicCluster(t, 1, 1, "broker.session.timeout.ms=600000")
	d.start()
	first := *d.nodes[1].Image().Broker(2)

	ports, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	second := d.configure(2, ports[0], "initial.broker.registration.timeout.ms=2000")
	d.format(second, 'b', raft.VoterSet{})
	n, err := node.Start(t.Context(), node.Options{Config: second, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		stop(t, n)
	}
	if !errors.Is(err, lifecycle.ErrRegistrationTimeout) {
		t.Errorf("the second process: %v", err)
	}
	d.allLive()
	if b := d.nodes[1].Image().Broker(2); b.Fenced || b.Epoch != first.Epoch || b.Incarnation != first.Incarnation {
		t.Errorf("the first process is no longer in service: %+v", b)
	}

	stop(t, d.nodes[1])
	d.nodes[1] = start(t, d.configs[1])
	d.stop()
}
