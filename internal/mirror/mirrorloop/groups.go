package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// commits contains a group's committed offsets.
type commits = map[kafka.TopicPartition]mirror.Commit

func (c *cluster) listGroups(ctx context.Context) ([]kmsg.ListGroupsResponseGroup, error) {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, c)
	if err == nil {
		err = refusal(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("list the groups of %s: %w", c.alias, err)
	}
	return resp.Groups, nil
}

// consumerGroups returns the names of the groups that can have committed offsets, sorted.
func (c *cluster) consumerGroups(ctx context.Context) (names []string, err error) {
	groups, err := c.listGroups(ctx)
	for _, g := range groups {
		if g.ProtocolType == "" || g.ProtocolType == "consumer" || g.ProtocolType == "streams" {
			names = append(names, g.Group)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// activeGroups returns those of the groups that have members.
func (c *cluster) activeGroups(ctx context.Context, names []string) (active []string, err error) {
	groups, err := c.listGroups(ctx)
	for _, g := range groups {
		if !slices.Contains(names, g.Group) {
			continue
		}
		if g.GroupState == "" { // a broker before Kafka 2.6
			d, describeErr := c.describeGroup(ctx, g.Group)
			g.GroupState, err = d.State, cmp.Or(err, describeErr)
		}
		if !strings.EqualFold(g.GroupState, "Empty") && !strings.EqualFold(g.GroupState, "Dead") {
			active = append(active, g.Group)
		}
	}
	return active, err
}

// coordinated repeats a call for a while if it finds no coordinator. A new cluster creates its
// offsets topic only when the first group is asked for.
func coordinated[T any](ctx context.Context, call func() (T, error)) (result T, err error) {
	for range 50 {
		if result, err = call(); !errors.Is(err, fkerr.CoordinatorNotAvailable) || client.Sleep(ctx, 200*time.Millisecond) != nil {
			break
		}
	}
	return result, err
}

// describeGroup describes a group with the classic protocol. One that doesn't exist has no members.
func (c *cluster) describeGroup(ctx context.Context, name string) (g kmsg.DescribeGroupsResponseGroup, err error) {
	resp, err := coordinated(ctx, func() (*kmsg.DescribeGroupsResponse, error) {
		return (&kmsg.DescribeGroupsRequest{Groups: []string{name}}).RequestWith(ctx, c)
	})
	if err == nil && len(resp.Groups) == 1 && resp.Groups[0].ErrorCode != fkerr.GroupIDNotFound.Code {
		g, err = resp.Groups[0], refusal(resp.Groups[0].ErrorCode, nil)
	}
	if err != nil {
		err = fmt.Errorf("describe the group %s on %s: %w", name, c.alias, err)
	}
	return g, err
}

// commits returns the offsets of the groups that answer, and the first error.
func (c *cluster) commits(ctx context.Context, groups []string) (map[string]commits, error) {
	return coordinated(ctx, func() (map[string]commits, error) { return c.fetchCommits(ctx, groups) })
}

func (c *cluster) fetchCommits(ctx context.Context, groups []string) (out map[string]commits, first error) {
	out = make(map[string]commits)
	for some := range slices.Chunk(groups, 200) {
		for _, shard := range c.RequestSharded(ctx, client.LookUpCommits(some...)) {
			if shard.Err != nil {
				first = cmp.Or(first, fmt.Errorf("fetch the offsets of groups on %s: %w", c.alias, shard.Err))
				continue
			}
			for _, g := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups {
				if offsets, err := commitsIn(g); err != nil {
					first = cmp.Or(first, fmt.Errorf("fetch the offsets of the group %s on %s: %w", g.Group, c.alias, err))
				} else {
					out[g.Group] = offsets
				}
			}
		}
	}
	return out, first
}

func commitsIn(g kmsg.OffsetFetchResponseGroup) (commits, error) {
	out := make(commits)
	if g.ErrorCode == fkerr.GroupIDNotFound.Code {
		return out, nil
	}
	err := refusal(g.ErrorCode, nil)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, refusal(p.ErrorCode, nil))
			if p.Offset >= 0 && t.Topic != "" {
				out[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = mirror.Commit{Offset: p.Offset, Epoch: p.LeaderEpoch, Metadata: *cmp.Or(p.Metadata, new(""))}
			}
		}
	}
	return out, err
}

// commit sets offsets of a group without members.
func (c *cluster) commit(ctx context.Context, group string, offsets commits) error {
	if len(offsets) == 0 {
		return nil
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	client.ByTopic(slices.Collect(maps.Keys(offsets)), func(topic string, ids []int32) {
		rt := kmsg.OffsetCommitRequestTopic{Topic: topic}
		for _, id := range ids {
			commit, rp := offsets[kafka.TopicPartition{Topic: topic, Partition: id}], kmsg.NewOffsetCommitRequestTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch, rp.Metadata = id, commit.Offset, commit.Epoch, &commit.Metadata
			rt.Partitions = append(rt.Partitions, rp)
		}
		req.Topics = append(req.Topics, rt)
	})
	resp, err := req.RequestWith(ctx, c)
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		for _, p := range resp.Topics[i].Partitions {
			err = cmp.Or(err, refusal(p.ErrorCode, nil))
		}
	}
	if err != nil {
		return fmt.Errorf("commit the offsets of the group %s on %s: %w", group, c.alias, err)
	}
	return nil
}

// commitIn returns a group's commit in a partition, or nil.
func commitIn(offsets commits, tp kafka.TopicPartition) *mirror.Commit {
	if c, ok := offsets[tp]; ok {
		return &c
	}
	return nil
}
