package safety

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Refetch decides whether a voter that doesn't run may give up its copy of the metadata, and fetch
// it again. It takes a series of descriptions from leaders of the same cluster.
//
// A leader's word is not enough, because it may have been replaced. So a majority without this
// voter must be seen to follow it. Voters that are damaged too don't fetch, and those that are
// catching up fetch without their ID. Neither kind counts, so they can't vouch for each other.
type Refetch struct {
	ID        kafka.BrokerID
	Directory kafka.DirectoryID
	// Epoch and Committed come from the voter's quorum-state. A quorum that is behind them is
	// outdated, or has begun another history.
	Epoch     kafka.LeaderEpoch
	Committed kafka.Offset

	proof Liveness // of one leader in one epoch
}

// Add takes the next DescribeQuorum response. It returns nil if the quorum can do without this
// voter, and otherwise the reason. The caller must still compare the logs, because a quorum with
// another history can be ahead too.
func (r *Refetch) Add(q *kmsg.DescribeQuorumResponseTopicPartition) error {
	if old := r.proof.newest; old != nil && (old.LeaderID != q.LeaderID || old.LeaderEpoch != q.LeaderEpoch) {
		r.proof = Liveness{} // another leader has another clock
	}
	r.proof.Add(q)
	following := 0
	for _, v := range r.proof.Voters(true) {
		if v.Live && v.ID != r.ID {
			following++
		}
	}
	switch {
	case kafka.BrokerID(q.LeaderID) == r.ID:
		return errors.New("the leader has this node's ID")
	case !slices.ContainsFunc(q.CurrentVoters, r.isSelf):
		// It may have been formatted with --standalone, and have a history of its own.
		return errors.New("this node is not among the leader's voters")
	case following <= len(q.CurrentVoters)/2:
		return fmt.Errorf("only %d of %d voters were seen to work, which is no majority", following, len(q.CurrentVoters))
	case kafka.LeaderEpoch(q.LeaderEpoch) < r.Epoch:
		return fmt.Errorf("the leader's epoch %d is below this node's epoch %d", q.LeaderEpoch, r.Epoch)
	case q.HighWatermark < r.Committed:
		return fmt.Errorf("the leader's high watermark %d is below this node's committed offset %d", q.HighWatermark, r.Committed)
	}
	return nil
}

// isSelf reports whether v is this voter. A static quorum has no directory IDs.
func (r *Refetch) isSelf(v replicaState) bool {
	directory := kafka.DirectoryID(v.ReplicaDirectoryID)
	return kafka.BrokerID(v.ReplicaID) == r.ID && (directory.IsZero() || directory == r.Directory)
}
