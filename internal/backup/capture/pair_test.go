package capture

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/standby"
)

// pairNetwork shows one node as the primary of a pair. That is east in odd terms, and west in even.
type pairNetwork struct {
	backup.Network
	term, pairing atomic.Int64
}

func (n *pairNetwork) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	term, names := n.term.Load(), []string{"west", "east"}
	cluster, peer := names[term%2], names[1-term%2]
	resp, err := n.Network.Request(address, req, timeout)
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		resp.ClusterID = &cluster
	case *kmsg.DescribeClusterResponse:
		resp.UnknownTags = kmsg.Tags{}
		calls.Standby.Field.SetJSON(&resp.UnknownTags, standby.Answer{ClusterID: cluster, State: pair.State{Role: pair.Primary, Term: term, Link: pair.Link{PairID: kafka.UUID{byte(n.pairing.Load())}, PeerClusterID: peer}}})
	}
	return resp, err
}

// The first point after a switch can't be stored, so the run goes back to one of the old primary.
func TestSwitchOutlastsAFailedPoint(t *testing.T) {
	f := newFixture(t)
	network := &pairNetwork{Network: f.Network}
	network.term.Store(1)
	f.Network, f.Store.Runtime = network, hurriedRuntime{f.Store.Runtime}
	var fails atomic.Bool
	f.Store.Bucket = &objstoretest.Faulty{Decide: func(op, key string) objstoretest.Fault {
		if op == "put" && strings.HasPrefix(key, "states/") && fails.Load() {
			return objstoretest.Fail
		}
		return objstoretest.None
	}}
	f.Failed = func(err error) {
		if !fails.Swap(false) {
			t.Fatal(err)
		}
	}
	f.run(func(n int, s *backup.Summary) bool {
		if n == 1 {
			network.term.Store(2)
			fails.Store(true)
		} else if s.Cluster != "west" {
			t.Errorf("the point is of %s", s.Cluster)
		}
		return n == 2
	})
}

// A new pair counts its terms from 1 again.
func TestSwitchInLaterPair(t *testing.T) {
	f := newFixture(t)
	network := &pairNetwork{Network: f.Network}
	network.term.Store(3)
	f.Network, f.Failed = network, func(err error) { t.Fatal(err) }
	f.run(func(_ int, s *backup.Summary) bool {
		network.pairing.Store(1)
		network.term.Store(2)
		return s.Cluster == "west"
	})
}
