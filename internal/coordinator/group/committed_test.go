package group

import (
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
	for offset := range int64(100) {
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
