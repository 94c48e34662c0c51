package group

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
)

// While records can't be committed, reads should return the committed groups and offsets at once.
func TestReadsOfCommittedState(t *testing.T) {
	w := newClassicWorld(t)
	for _, g := range []string{"changed", "deleted", "idle"} {
		w.commit(g, "", nil, -1, 9, 42)
	}
	commit := func(group string, offset int64) {
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetCommit(now, call, &kmsg.OffsetCommitRequest{Group: group, Generation: -1, RetentionTimeMillis: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}})
		})
	}
	w.Held = true
	for offset := int64(97); offset < 100; offset++ {
		commit("changed", offset)
	}
	commit("new", 1)
	w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.DeleteGroups(call, []string{"deleted"}, nil)
	})
	f := func(group, state, offset string) {
		t.Helper()
		if gotState, got := w.state(group), w.fetch(group, false); gotState != state || got != offset {
			t.Errorf("group %s has the state %q and the offset %s, want %q and %s", group, gotState, got, state, offset)
		}
		described := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			return s.DescribeGroups(call, []string{group}, 6)
		}).Response.(*kmsg.DescribeGroupsResponse).Groups[0]
		all := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: group}, false)
		}).Response.(*kmsg.OffsetFetchResponse).Groups[0].Topics
		if exists := state != ""; (described.ErrorCode == 0) != exists || (len(all) == 1) != exists {
			t.Errorf("group %s: described as %+v, with the offsets %+v", group, described, all)
		}
	}
	f("changed", "Empty", "42")
	f("deleted", "Empty", "42")
	f("new", "", "-1")
	if got := w.fetch("idle", true); got != "42" {
		t.Errorf("the stable offset of a group without new records is %s", got)
	}
	stable := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: "changed"}, true)
	})
	if stable.Done {
		t.Errorf("a request for stable offsets didn't wait for the group's commit: %+v", stable.Response)
	}

	w.Commit()
	f("changed", "Empty", "99")
	f("deleted", "", "-1")
	f("new", "Empty", "1")
	if got := stable.Response.(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions[0].Offset; got != 99 {
		t.Errorf("the stable offset is %d", got)
	}
}

// The previous coordinator may have acknowledged the end of the log, so no read may see less.
func TestReadsOfLoadedState(t *testing.T) {
	w := newClassicWorld(t)
	w.Held = true
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetCommit(now, call, &kmsg.OffsetCommitRequest{Group: "g", Generation: -1, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 42}}}}})
	})
	w.Restart()
	if got := w.fetch("g", false); got != "42" {
		t.Errorf("the offset is %s", got)
	}
	if c := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: "g"}, true)
	}); c.Done {
		t.Errorf("a request for stable offsets didn't wait: %+v", c.Response)
	}
}

// The members of consumer, share and streams groups should only appear, change and disappear once
// their records are committed.
func TestDescribeCommittedMembers(t *testing.T) {
	w := newClassicWorld(t, "group.streams.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0")
	w.withTopicT()
	beat := func(member string, epoch int32) {
		topics := []string{"t"}
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, Client{}, nil, &kmsg.ConsumerGroupHeartbeatRequest{
				Group: "consumer", MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics, Topics: []reportedTopic{}})
		})
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			out, _ := s.ShareGroupHeartbeat(now, call, Client{}, &kmsg.ShareGroupHeartbeatRequest{
				GroupID: "share", MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics})
			return out
		})
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			req := &kmsg.StreamsGroupHeartbeatRequest{Group: "streams", MemberID: member, MemberEpoch: epoch, ProcessID: &member,
				Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SourceTopics: topics}}}}
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
			if epoch != 0 {
				req.Topology = nil
			}
			h, err := CheckStreamsGroupHeartbeat(Client{}, req)
			if err != nil {
				t.Fatal(err)
			}
			out, _ := s.StreamsGroupHeartbeat(now, call, h)
			return out
		})
	}
	describe := func() (all []string) {
		for _, read := range []func(coordinator.Call) coordinator.Result{
			func(c coordinator.Call) coordinator.Result {
				return w.Shard.ConsumerGroupDescribe(c, []string{"consumer"})
			},
			func(c coordinator.Call) coordinator.Result { return w.Shard.ShareGroupDescribe(c, []string{"share"}) },
			func(c coordinator.Call) coordinator.Result {
				return w.Shard.StreamsGroupDescribe(c, []string{"streams"})
			},
			func(c coordinator.Call) coordinator.Result { return w.Shard.ListGroups(c, new(kmsg.ListGroupsRequest)) },
		} {
			text, err := json.Marshal(w.Do(func(_ *Shard, _ time.Time, c coordinator.Call) coordinator.Result { return read(c) }).Response)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, string(text))
		}
		return all
	}
	beat("a", 0)
	before := describe()
	w.Held = true
	for _, change := range []func(){func() { beat("b", 0) }, func() { beat("a", -1) }, func() { beat("b", -1) }} {
		change()
		if got := describe(); !slices.Equal(got, before) {
			t.Errorf("before the commit:\n%s\nwant:\n%s", got, before)
		}
	}
	w.Commit()
	for i, got := range describe() {
		if got == before[i] || !strings.Contains(got, `"Empty"`) {
			t.Errorf("after the commit: %s", got)
		}
	}
}
