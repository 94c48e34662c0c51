package maintain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// groupSearch is what a tool knows of the cluster's groups.
type groupSearch struct {
	groups    func() []*tieredplan.Group
	unchecked []string
}

const uncheckedGroups = "These groups can't be checked. Move them back yourself, if they have passed the first lost offset:"

// readGroups notes the groups that it can't read, so that they don't hold up a recovery.
func (t *tieredTool) readGroups() (all []*tieredplan.Group) {
	listed, err := t.Admin.ListGroups(nil, nil)
	if err != nil {
		t.unchecked = append(t.unchecked, fmt.Sprintf("all groups: %v", err))
	}
	for _, p := range t.Named(kafka.ConsumerOffsetsTopic).Partitions {
		if p.Leader < 0 {
			t.unchecked = append(t.unchecked, fmt.Sprintf("the groups in %s-%d, which has no leader", kafka.ConsumerOffsetsTopic, p.Partition))
		}
	}
	slices.SortFunc(listed, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	var consumers, sharers []string
	for _, l := range listed {
		g := &tieredplan.Group{Name: l.Group, Shares: strings.EqualFold(l.GroupType, "share"), Active: l.GroupState != "Empty" && l.GroupState != "Dead"}
		all = append(all, g)
		if g.Shares {
			sharers = append(sharers, g.Name)
		} else {
			consumers = append(consumers, g.Name)
		}
	}
	answers := t.Admin.OffsetsOfGroups(false, consumers...)
	maps.Copy(answers, t.sharePositions(sharers...))
	for _, g := range all {
		a := answers[g.Name]
		if a.Err != nil {
			t.unchecked = append(t.unchecked, fmt.Sprintf("%v: %v", g, a.Err))
		}
		g.Positions = make(map[kafka.TopicPartition]kafka.Offset, len(a.Value))
		for tp, at := range a.Value { // any order
			g.Positions[tp] = at.Offset
		}
	}
	return all
}

func (t *tieredTool) moveGroups(s tieredplan.GroupPlan) error {
	commits, starts := map[string]map[kafka.TopicPartition]int64{}, map[string]kafka.Offset{}
	for _, g := range s.Moves {
		switch {
		case g.Later:
		case g.Shares:
			starts[g.Name] = g.To
		default:
			commits[g.Name] = map[kafka.TopicPartition]int64{s.Partition: g.To}
		}
	}
	answers := t.Admin.AlterOffsetsOfGroups(commits)
	maps.Copy(answers, t.resetShareGroups(s.Partition, starts))
	for _, g := range s.Moves {
		if err := answers[g.Name].Err; err != nil {
			return fmt.Errorf("move %v back: %w", g.Group, err)
		}
	}
	return nil
}

// moveLaterGroups notes its failures, because a repetition of the command wouldn't find them.
func (t *tieredTool) moveLaterGroups(s tieredplan.GroupPlan) {
	open, failed := map[string]kafka.Offset{}, map[string]error{}
	for _, g := range s.Moves {
		if g.Later {
			open[g.Name] = g.To
		}
	}
	if len(open) == 0 {
		return
	}
	err := t.poll(func(waited time.Duration) (bool, error) {
		starts := map[string]kafka.Offset{}
		for name, a := range t.sharePositions(slices.Collect(maps.Keys(open))...) { // any order
			switch at, reads := a.Value[s.Partition]; {
			case !reads || at.Offset < 0:
				failed[name] = a.Err
			case at.Offset == tieredplan.UnknownStart:
				continue
			default:
				starts[name] = min(at.Offset, open[name])
			}
			delete(open, name)
		}
		for name, a := range t.resetShareGroups(s.Partition, starts) { // any order
			failed[name] = a.Err
		}
		if len(open) > 0 && waited > resumeTimeout {
			return false, kerr.LeaderNotAvailable
		}
		return len(open) == 0, nil
	})
	for name := range open { // any order
		failed[name] = err
	}
	for _, g := range s.Moves {
		if err := failed[g.Name]; err != nil {
			t.unchecked = append(t.unchecked, g.String())
			t.Env.Printf("Could not move %v: %v. If it has passed offset %d of %v, reset it with highwater share-groups.\n", g.Group, err, g.To, s.Partition)
		}
	}
}

func (t *tieredTool) sharePositions(groups ...string) map[string]client.Answer[client.Committed] {
	return client.CoordinatorCall[client.Committed]{
		Name: "listShareGroupOffsets",
		Request: func(groups []string) kmsg.Request {
			req := new(kmsg.DescribeShareGroupOffsetsRequest)
			for _, id := range groups {
				req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
			}
			return req
		},
		Read: func(_ []string, resp kmsg.Response, answer func(string, client.Committed, error)) {
			for _, g := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
				positions, err := shareStarts(&g)
				answer(g.GroupID, positions, err)
			}
		},
	}.Ask(t.Admin, groups...)
}

// shareStarts also returns the other partitions if one has an error.
func shareStarts(g *kmsg.DescribeShareGroupOffsetsResponseGroup) (_ client.Committed, err error) {
	positions := client.Committed{}
	for _, topic := range g.Topics {
		for _, p := range topic.Partitions {
			tp := kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			if p.ErrorCode == 0 {
				positions[tp] = client.CommittedOffset{Offset: p.StartOffset}
			} else if p.ErrorCode == kerr.LeaderNotAvailable.Code || p.ErrorCode == kerr.NotLeaderOrFollower.Code {
				positions[tp] = client.CommittedOffset{Offset: tieredplan.UnknownStart}
			} else if err == nil {
				err = fmt.Errorf("%v: %w", tp, kerr.ForCode(p.ErrorCode))
			}
		}
	}
	return positions, cmp.Or(groupError(g.ErrorCode), err)
}

// resetShareGroups gives groups new start offsets in a partition.
func (t *tieredTool) resetShareGroups(tp kafka.TopicPartition, starts map[string]kafka.Offset) map[string]client.Answer[struct{}] {
	return client.CoordinatorCall[struct{}]{
		Name: "alterShareGroupOffsets", OneKey: true,
		Request: func(groups []string) kmsg.Request {
			return &kmsg.AlterShareGroupOffsetsRequest{GroupID: groups[0], Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic: tp.Topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: tp.Partition, StartOffset: starts[groups[0]]}},
			}}}
		},
		Read: func(groups []string, r kmsg.Response, answer func(string, struct{}, error)) {
			resp := r.(*kmsg.AlterShareGroupOffsetsResponse)
			code := resp.ErrorCode
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					code = cmp.Or(code, p.ErrorCode)
				}
			}
			answer(groups[0], struct{}{}, groupError(code))
		},
	}.Ask(t.Admin, slices.Collect(maps.Keys(starts))...)
}

// groupError is kerr.ForCode, except for the codes after which the client looks for the coordinator
// again. It only knows those in its own type.
func groupError(code int16) error {
	switch code {
	case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
		return client.CodeError(code, nil)
	}
	return kerr.ForCode(code)
}
