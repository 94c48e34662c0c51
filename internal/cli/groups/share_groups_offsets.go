package groups

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

type sharePositions = map[kafka.TopicPartition]kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition

func (g *shareGroups) positions(ids ...string) map[string]client.Answer[sharePositions] {
	return client.CoordinatorCall[sharePositions]{
		Name: "listShareGroupOffsets",
		Request: func(ids []string) kmsg.Request {
			req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
			for _, id := range ids {
				req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
			}
			return req
		},
		Read: func(_ []string, resp kmsg.Response, answer func(string, sharePositions, error)) {
			for _, group := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
				positions, err := g.positionsIn(&group)
				answer(group.GroupID, positions, err)
			}
		},
	}.Ask(g.admin, ids...)
}

// positionsIn returns a group's partitions. Like the AdminClient, it omits those with an error, but
// not for a reset, which would move them to the end.
func (g *shareGroups) positionsIn(group *kmsg.DescribeShareGroupOffsetsResponseGroup) (sharePositions, error) {
	if err := client.CodeError(group.ErrorCode, group.ErrorMessage); err != nil {
		return nil, err
	}
	out := sharePositions{}
	for _, t := range group.Topics {
		for _, p := range t.Partitions {
			if err := client.OffsetError(p.ErrorCode, p.ErrorMessage); err != nil && g.Has(g.reset) {
				return nil, err
			} else if p.ErrorCode == 0 {
				out[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
			}
		}
	}
	return out, nil
}

func (g *shareGroups) startOffsets(ids ...string) map[string]client.Answer[client.Committed] {
	out := map[string]client.Answer[client.Committed]{}
	for id, positions := range g.positions(ids...) {
		starts := client.Committed{}
		for k, p := range positions.Value {
			starts[k] = client.CommittedOffset{Offset: p.StartOffset, Epoch: p.LeaderEpoch}
		}
		out[id] = client.Answer[client.Committed]{Value: starts, Err: positions.Err}
	}
	return out
}

// resetOffsets implements --reset-offsets.
func (g *shareGroups) resetOffsets() error {
	id, err := g.Get(g.group)
	if err != nil {
		return err
	}
	described := g.descriptions(id)[id]
	switch d, err := described.Value, described.Err; {
	case err != nil && client.JavaCode(err) != kerr.GroupIDNotFound.Code:
		g.Env.Errorf("%v", err)
		return tool.Exit(1)
	case err == nil && len(d.Members) > 0:
		g.Env.Errorf("Share group '%s' is not empty.", id)
		return tool.Exit(1)
	}
	plan := resetPlan{group: id}
	if plan.offsets, err = g.newOffsets(id); err != nil {
		return err
	}
	if g.Has(g.execute) && len(plan.offsets) > 0 {
		if err := g.alter(plan); err != nil {
			return err
		}
	}
	g.printPlans([]resetPlan{plan})
	return nil
}

func (g *shareGroups) alter(plan resetPlan) error {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: plan.group}
	client.ByTopic(plan.keys(), func(topic string, partitions []int32) {
		t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: plan.offsets[kafka.TopicPartition{Topic: topic, Partition: p}]})
		}
		req.Topics = append(req.Topics, t)
	})
	_, _, err := askGroup(g.admin, "alterShareGroupOffsets", plan.group, req, func(r *kmsg.AlterShareGroupOffsetsResponse) (int16, *string) {
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					return p.ErrorCode, p.ErrorMessage
				}
			}
		}
		return r.ErrorCode, r.ErrorMessage
	})
	return err
}

// deleteGroupOffsets implements --delete-offsets.
func (g *shareGroups) deleteGroupOffsets() error {
	id, err := g.Get(g.group)
	if err != nil {
		return err
	}
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: id}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(g.All(g.topic)))) {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	resp, _, err := askGroup(g.admin, "deleteShareGroupOffsets", id, req, func(r *kmsg.DeleteShareGroupOffsetsResponse) (int16, *string) {
		return r.ErrorCode, r.ErrorMessage
	})
	status := map[string]string{}
	if err != nil {
		g.fail(err.Error())
		for _, t := range req.Topics {
			status[t.Topic] = "Error: " + err.Error()
		}
	} else {
		for _, t := range resp.Topics {
			status[t.Topic] = "Successful"
			if err := client.CodeError(t.ErrorCode, t.ErrorMessage); err != nil {
				status[t.Topic] = "Error: " + err.Error()
				g.failInRow(t.Topic, err)
			}
		}
	}
	var rows [][]any
	for _, topic := range slices.Sorted(maps.Keys(status)) {
		rows = append(rows, []any{topic, status[topic]})
	}
	g.Env.Printf("\n%s", g.table([]shareColumn{{"TOPIC", 15}, {"STATUS", 0}}, rows))
	return nil
}
