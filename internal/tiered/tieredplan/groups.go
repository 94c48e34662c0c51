package tieredplan

// A partition that goes on from an earlier end gives the offsets after that to new records. So
// resume, and a release that ends a leader's hold, first move back the groups that have passed it.
// Stopping in between only repeats records.

import (
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/kafka"
)

// Group is a group with its positions.
type Group struct {
	Name      string
	Shares    bool
	Active    bool // it has members
	Positions map[kafka.TopicPartition]kafka.Offset
}

func (g *Group) String() string {
	if g.Shares {
		return "share group " + g.Name
	}
	return "group " + g.Name
}

// UnknownStart is the position of a share group in a partition without a leader. Coordinators don't
// describe that, so such a group is only moved once the partition has gone on.
const UnknownStart = math.MaxInt64

// GroupPlan has the moves of groups in one partition, and the lines that announce them.
type GroupPlan struct {
	Partition kafka.TopicPartition
	Moves     []Move
	Notes     []string
}

// Move is the new position of a group in one partition.
type Move struct {
	*Group
	To    kafka.Offset
	Later bool // its position is UnknownStart; it moves afterwards, if it has passed To
}

// planGroups resets each share group, because it may have acknowledged records beyond its start.
func (t *Planner) planGroups(tp kafka.TopicPartition, end kafka.Offset) (GroupPlan, error) {
	s := GroupPlan{Partition: tp}
	var active []string
	for _, g := range t.Facts.Groups() {
		at, reads := g.Positions[tp]
		move := Move{g, min(at, end), at == UnknownStart}
		switch {
		case !reads || at < 0 || (!g.Shares && at == move.To):
		case g.Active && t.LeaveGroups:
			s.Notes = append(s.Notes, fmt.Sprintf("Leave %v as it is, because it has members. It may skip new records.", g))
		case g.Active:
			active = append(active, g.String())
		case move.Later:
			s.Moves, s.Notes = append(s.Moves, move), append(s.Notes, fmt.Sprintf("Move %v back to offset %d, if it has passed that. Start its members only afterwards.", g, move.To))
		case at == move.To:
			s.Moves, s.Notes = append(s.Moves, move), append(s.Notes, fmt.Sprintf("Let %v get all records from offset %d on again.", g, move.To))
		default:
			s.Moves, s.Notes = append(s.Moves, move), append(s.Notes, fmt.Sprintf("Move %v back from offset %d to %d.", g, at, move.To))
		}
	}
	if active != nil {
		return s, fmt.Errorf("%s may skip new records; stop the members so that this command can move them back, or use --leave-groups", t.SomeOf(active))
	}
	return s, nil
}
