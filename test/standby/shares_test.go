//go:build integration

package standby

import (
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// newQueue returns a pair in which the primary's second broker has only an unrelated topic.
func newQueue(t *testing.T, properties ...string) *regions {
	r := newRegions(t, peer.Options{Properties: append(properties, peer.QuickShares...)})
	for _, topic := range []string{"jobs --replica-assignment 1", "other --replica-assignment 2", "__share_group_state --replica-assignment 1",
		"__consumer_offsets --replica-assignment 1 --config cleanup.policy=compact"} {
		r.primary.Await("topics --create --if-not-exists --topic "+topic, 0)
	}
	r.primary.Produce("jobs", 0, "a", "b")
	return r
}

// loseQueue kills the primary once the standby has the jobs and the groups' states.
func (r *regions) loseQueue() {
	local := " --command-config " + file(r.t, "client.id=highwater-local")
	for _, topic := range []string{"jobs", "__share_group_state", "__consumer_offsets"} {
		r.standby.Await("get-offsets --topic "+topic+local, 0, r.primary.Run("get-offsets --topic "+topic, 0))
	}
	r.primary.Kill(r.primary.Nodes...)
}

// TestShareGroupsAfterCut has a group that goes on, one that is reset, and one that begins, while
// the copy of an unrelated topic is stuck.
func TestShareGroupsAfterCut(t *testing.T) {
	t.Parallel()
	r := newQueue(t)
	east, west := r.primary, r.standby
	east.BeginShared("old", "jobs", "a", "b")
	east.BeginShared("reset", "jobs", "a", "b")
	west.catchUp()
	r.links[east][1].down.Store(true)
	west.Await("standby status", 1, "other-0")

	east.Produce("jobs", 0, "c")
	east.ExpectShared("old", "jobs", "c")
	east.Await("share-groups --reset-offsets --group reset --topic jobs --to-earliest --execute", 0, "NEW-OFFSET")
	east.BeginShared("new", "jobs", "a", "b", "c")
	east.Produce("jobs", 0, "d")
	r.loseQueue()
	west.Await("standby promote --yes", 0, "go back, and repeat records: old, reset.", "repeat all records there: new.")
	west.ExpectShared("old", "jobs", "c", "d")
	west.ExpectShared("reset", "jobs", "a", "b", "c", "d")
	west.ExpectShared("new", "jobs", "a", "b", "c", "d")
}

// TestShareGroupAfterOutage lets the primary prune the only states that the standby has.
func TestShareGroupAfterOutage(t *testing.T) {
	t.Parallel()
	r := newQueue(t, "share.coordinator.state.topic.prune.interval.ms=100", "share.coordinator.snapshot.update.records.per.snapshot=1")
	east, west := r.primary, r.standby
	east.BeginShared("workers", "jobs", "a", "b")
	west.catchUp()
	for _, l := range r.links[east] {
		l.down.Store(true)
	}
	west.Await("standby status", 1, "doesn't answer")
	copied := east.Run("get-offsets --topic __share_group_state", 0)
	for _, job := range []string{"c", "d", "e"} {
		east.Produce("jobs", 0, job)
		east.ExpectShared("workers", "jobs", job)
	}
	wait.Until(t, "the pruning", func() bool {
		return offsetIn(east.Run("get-offsets --topic __share_group_state --time earliest", 0)) > offsetIn(copied)
	})
	east.Produce("jobs", 0, "waiting")
	r.links[east][0].down.Store(false)
	r.loseQueue()
	west.Await("standby promote --yes", 0, "repeat all records there: workers.")
	west.ExpectShared("workers", "jobs", "a", "b", "c", "d", "e", "waiting")
}

// offsetIn takes what get-offsets prints for one partition.
func offsetIn(out string) int {
	offset, _ := strconv.Atoi(strings.TrimSpace(out[strings.LastIndexByte(out, ':')+1:])) // 0 makes the caller wait
	return offset
}
