package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// script directs one cluster. Unlike a rig, it reaches the controller only over the network, and
// notices a change within two milliseconds, so it can check how long the cluster takes.
type script struct {
	*RaftCluster
	director
}

func newScript(c *RaftCluster, r *rand.Rand) script { return script{c, director{c.w, r}} }

// calmQuorum has no random faults and no snapshots.
func calmQuorum(voters, observers, maxDelayMs int) RaftConfig {
	return RaftConfig{
		Voters: voters, Observers: observers, SnapshotBytes: 1 << 40, Retention: 1 << 40, FetchBytes: 1 << 20,
		Net: NetConfig{MinDelay: 100 * time.Microsecond, MaxDelay: time.Duration(maxDelayMs) * time.Millisecond},
	}
}

// calmData has the usual settings of a script's brokers.
func calmData(segmentBytes int) DataConfig {
	return DataConfig{MinISR: 1, PartitionBytes: 1 << 16, SegmentBytes: int32(segmentBytes), AlterTimeout: time.Second, Timeouts: shortTimeouts, Silences: defaultSilence}
}

// must ends the run unless ok is set.
func (s script) must(ok bool, invariant, format string, args ...any) {
	if !ok {
		panic(&Violation{invariant, fmt.Sprintf(format, args...)})
	}
}

// inTime demands that done becomes true within d.
func (s script) inTime(invariant string, d time.Duration, what string, done func() bool) {
	for end := s.Now.Add(d); !done(); s.sleep(2 * time.Millisecond) {
		s.must(s.Now.Before(end), invariant, "waited %v for %s", d, what)
	}
}

func (s script) until(what string, done func() bool) { s.inTime("X1", time.Minute, what, done) }

// boot starts all nodes, and waits for their brokers.
func (s script) boot() {
	for _, n := range s.nodes {
		n.start()
	}
	s.until("the brokers", s.serving)
}

func (s script) serving() bool {
	return !slices.ContainsFunc(s.nodes, func(n *raftNode) bool { return n.up && n.broker != nil && !n.serves() })
}
