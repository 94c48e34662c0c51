package maintain

// A partition that goes on from an earlier end gives the offsets after that to new records. So
// resume, and a release that ends a leader's hold, first move back the groups that have passed it.
// Stopping in between only repeats records.

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// reader is a group with its positions.
type reader struct {
	name           string
	shares, active bool
	positions      map[kafka.TopicPartition]client.CommittedOffset
}

func (g *reader) String() string {
	if g.shares {
		return "share group " + g.name
	}
	return "group " + g.name
}

// unknownStart is the position of a share group in a partition without a leader. Coordinators don't
// describe that, so such a group is only moved once the partition has gone on.
const unknownStart = math.MaxInt64

// groupMove is the new position of a group in one partition.
type groupMove struct {
	*reader
	to    kafka.Offset
	later bool
}

// groupSearch is what a tool knows of the cluster's groups.
type groupSearch struct {
	leaveGroups bool // those with members
	groups      func() []*reader
	unchecked   []string
}

// groupPlan has the moves of groups in one partition, and the lines that announce them.
type groupPlan struct {
	partition kafka.TopicPartition
	moves     []groupMove
	notes     []string
}

const uncheckedGroups = "These groups can't be checked. Move them back yourself, if they have passed the first lost offset:"

// readGroups notes the groups that it can't read, so that they don't hold up a recovery.
func (t *tieredTool) readGroups() (all []*reader) {
	listed, err := t.Admin.ListGroups(nil, nil)
	if err != nil {
		t.unchecked = append(t.unchecked, fmt.Sprintf("all groups: %v", err))
	}
	for _, p := range t.named(kafka.ConsumerOffsetsTopic).Partitions {
		if p.Leader < 0 {
			t.unchecked = append(t.unchecked, fmt.Sprintf("the groups in %s-%d, which has no leader", kafka.ConsumerOffsetsTopic, p.Partition))
		}
	}
	slices.SortFunc(listed, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	for _, l := range listed {
		g := &reader{name: l.Group, shares: strings.EqualFold(l.GroupType, "share"), active: l.GroupState != "Empty" && l.GroupState != "Dead"}
		if g.shares {
			g.positions, err = t.sharePositions(g.name)
		} else {
			g.positions, err = t.Admin.GroupOffsets(g.name, false)
		}
		if err != nil {
			t.unchecked = append(t.unchecked, fmt.Sprintf("%v: %v", g, err))
		}
		all = append(all, g)
	}
	return all
}

// planGroups resets each share group, because it may have acknowledged records beyond its start.
func (t *tieredTool) planGroups(tp kafka.TopicPartition, end kafka.Offset) (groupPlan, error) {
	s := groupPlan{partition: tp}
	var active []string
	for _, g := range t.groups() {
		at, reads := g.positions[tp]
		move := groupMove{g, min(at.Offset, end), at.Offset == unknownStart}
		switch {
		case !reads || at.Offset < 0 || (!g.shares && at.Offset == move.to):
		case g.active && t.leaveGroups:
			s.notes = append(s.notes, fmt.Sprintf("Leave %v as it is, because it has members. It may skip new records.", g))
		case g.active:
			active = append(active, g.String())
		case move.later:
			s.moves, s.notes = append(s.moves, move), append(s.notes, fmt.Sprintf("Move %v back to offset %d, if it has passed that. Start its members only afterwards.", g, move.to))
		case at.Offset == move.to:
			s.moves, s.notes = append(s.moves, move), append(s.notes, fmt.Sprintf("Let %v get all records from offset %d on again.", g, move.to))
		default:
			s.moves, s.notes = append(s.moves, move), append(s.notes, fmt.Sprintf("Move %v back from offset %d to %d.", g, at.Offset, move.to))
		}
	}
	if active != nil {
		return s, fmt.Errorf("%s may skip new records; stop the members so that this command can move them back, or use --leave-groups", t.someOf(active))
	}
	return s, nil
}

func (t *tieredTool) moveGroups(s groupPlan) (err error) {
	for _, g := range s.moves {
		switch {
		case g.later:
		case g.shares:
			err = t.resetShareGroup(g.name, s.partition, g.to)
		default:
			err = t.Admin.AlterGroupOffsets(g.name, map[kafka.TopicPartition]int64{s.partition: g.to})
		}
		if err != nil {
			return fmt.Errorf("move %v back: %w", g.reader, err)
		}
	}
	return nil
}

// moveLaterGroups notes its failures, because a repetition of the command wouldn't find them.
func (t *tieredTool) moveLaterGroups(s groupPlan) {
	for _, g := range s.moves {
		if !g.later {
			continue
		}
		err := t.poll(func(waited time.Duration) (bool, error) {
			positions, err := t.sharePositions(g.name)
			switch at, reads := positions[s.partition]; {
			case !reads || at.Offset < 0:
				return true, err
			case at.Offset != unknownStart:
				return true, t.resetShareGroup(g.name, s.partition, min(at.Offset, g.to))
			case waited > resumeTimeout:
				return false, kerr.LeaderNotAvailable
			}
			return false, nil
		})
		if err != nil {
			t.unchecked = append(t.unchecked, g.String())
			t.Env.Printf("Could not move %v: %v. If it has passed offset %d of %v, reset it with highwater share-groups.\n", g.reader, err, g.to, s.partition)
		}
	}
}

func (t *tieredTool) sharePositions(group string) (map[kafka.TopicPartition]client.CommittedOffset, error) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	var answer kmsg.DescribeShareGroupOffsetsResponseGroup
	_, _, err := t.Admin.GroupCoordinator("listShareGroupOffsets", group, req, func(resp kmsg.Response) int16 {
		for _, answer = range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		}
		return answer.ErrorCode
	})
	positions := map[kafka.TopicPartition]client.CommittedOffset{}
	for _, topic := range answer.Topics {
		for _, p := range topic.Partitions {
			tp := kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			if p.ErrorCode == 0 {
				positions[tp] = client.CommittedOffset{Offset: p.StartOffset}
			} else if p.ErrorCode == kerr.LeaderNotAvailable.Code || p.ErrorCode == kerr.NotLeaderOrFollower.Code {
				positions[tp] = client.CommittedOffset{Offset: unknownStart}
			} else if err == nil {
				err = fmt.Errorf("%s-%d: %w", topic.Topic, p.Partition, kerr.ForCode(p.ErrorCode))
			}
		}
	}
	return positions, cmp.Or(err, kerr.ForCode(answer.ErrorCode))
}

func (t *tieredTool) resetShareGroup(group string, tp kafka.TopicPartition, start kafka.Offset) error {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: tp.Topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: tp.Partition, StartOffset: start}},
	}}}
	var code int16
	_, _, err := t.Admin.GroupCoordinator("alterShareGroupOffsets", group, req, func(resp kmsg.Response) int16 {
		answer := resp.(*kmsg.AlterShareGroupOffsetsResponse)
		code = answer.ErrorCode
		for _, topic := range answer.Topics {
			for _, p := range topic.Partitions {
				code = cmp.Or(code, p.ErrorCode)
			}
		}
		return code
	})
	return cmp.Or(err, kerr.ForCode(code))
}
