package metadata

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Elections counts the elections of leaders from outside the ISR. Comparing images would miss some,
// because an image can contain both an election and the leader's recovery.
type Elections struct {
	Unclean, FromELR int64
}

func (e *Elections) count(before *Partition, r *schema.PartitionChangeRecord) {
	if RecoveryState(r.LeaderRecoveryState) == Recovering {
		e.Unclean++
	}
	if slices.Contains(before.ELR, kafka.BrokerID(r.Leader)) {
		e.FromELR++
	}
}

// TakeElections returns the elections that were replayed since the last call.
func (d *Delta) TakeElections() Elections {
	e := d.elections
	d.elections = Elections{}
	return e
}
