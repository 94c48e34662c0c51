//go:build system

package chaos

import (
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

var tieredHistory = flag.Bool("tiered", false, "TestHistory uses tiered topics, with an S3 server that is often slow, down or failing")

// tieredTopics makes local segments go so soon that a client or follower finds its next records
// only in the store after a fault.
var tieredTopics = []string{"remote.storage.enable=true", "internal.segment.bytes=8192", "local.retention.bytes=1"}

// startStore starts the S3 server. Its proxy listens on the bridge of the test's own network.
func startStore(t *testing.T) *peer.S3 {
	t.Setenv("NO_PROXY", "*")
	return peer.StartS3(t, "10.77.0.254")
}

// troubleStore gives the store one fault after the other, until the result is called.
func (s *scene) troubleStore() (stop func()) {
	if s.store == nil {
		return func() {}
	}
	rng, done := rand.New(rand.NewPCG(s.rng.Uint64(), 0)), make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		defer s.store.Set(peer.S3Healthy)
		for {
			for _, f := range []peer.S3Fault{peer.S3Down, peer.S3Healthy, peer.S3Failing, peer.S3Healthy, peer.S3Slow, peer.S3Healthy} {
				s.store.Set(f)
				select {
				case <-done:
					return
				case <-time.After(time.Duration(1000+rng.IntN(5000)) * time.Millisecond):
				}
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); running.Wait() })
	s.t.Cleanup(stop)
	return stop
}

// checkStore verifies that the run has used the store, and that no object is missing.
func (s *scene) checkStore() {
	reads, spoiled := s.store.Reads.Load(), s.store.Spoiled.Load()
	s.t.Logf("the store served %d reads, and %d requests met a fault", reads, spoiled)
	if reads == 0 || spoiled == 0 {
		s.t.Error("the run has not tested the store")
	}
	for _, n := range s.Nodes {
		if out, err := peer.Tool(peer.Highwater, "fsck", "--config", n.Config(), "--remote", "--quiet").CombinedOutput(); err != nil {
			s.t.Errorf("fsck of node %d: %v\n%s", n.ID(), err, out)
		} else {
			s.t.Logf("fsck of node %d: %s", n.ID(), last(string(out), 1000))
		}
	}
}
