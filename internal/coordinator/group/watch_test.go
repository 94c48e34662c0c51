package group

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
)

func TestWatchOfEachType(t *testing.T) {
	w := newClassicWorld(t, "group.streams.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0")
	w.withTopicT()
	var log strings.Builder
	w.Shard.opts.Note = func(msg string, args ...any) { fmt.Fprintln(&log, msg, args) }
	from, topics := Client{"app", "/10.0.0.1"}, []string{"t"}
	beat := func(epoch int32) {
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, from, nil, &kmsg.ConsumerGroupHeartbeatRequest{
				Group: "consumer", MemberID: "m", MemberEpoch: epoch, SubscribedTopicNames: topics, Topics: []reportedTopic{}})
		})
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			out, _ := s.ShareGroupHeartbeat(now, call, from, &kmsg.ShareGroupHeartbeatRequest{GroupID: "share", MemberID: "m", MemberEpoch: epoch, SubscribedTopicNames: topics})
			return out
		})
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			req := &kmsg.StreamsGroupHeartbeatRequest{Group: "streams", MemberID: "m", MemberEpoch: epoch, ProcessID: new("p")}
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
			if epoch == 0 {
				req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SourceTopics: topics}}}
			}
			h, err := CheckStreamsGroupHeartbeat(from, req)
			if err != nil {
				t.Fatal(err)
			}
			out, _ := s.StreamsGroupHeartbeat(now, call, h)
			return out
		})
	}
	w.commit("consumer", "", nil, -1, 9, 42)
	w.commit("streams", "", nil, -1, 9, 42)
	beat(0)
	for _, kind := range []string{"consumer", "streams"} {
		f := w.Shard.LagFacts(time.Time{}, func(name string) bool { return name == kind }, nil)[0]
		if p := f.Positions[0]; f.Type != kind || p.Offset != 42 || p.Owner == nil || p.Unsubscribed {
			t.Errorf("%+v", f)
		}
	}
	beat(99)
	beat(-1)
	for range 2 {
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.JoinGroup(now, call, from, &kmsg.JoinGroupRequest{Version: 9, Group: "classic", InstanceID: new("i"), Reason: new("starting"),
				SessionTimeoutMillis: 10000, RebalanceTimeoutMillis: 10000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}})
		})
	}
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.LeaveGroup(now, call, &kmsg.LeaveGroupRequest{Group: "classic", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("i"), Reason: new(strings.Repeat("x", 9000))}}})
	})
	want := []string{
		"reason starting type classic instance i clientId app host 10.0.0.1", "static member was replaced", "reason " + strings.Repeat("x", maxText) + " ",
		"refused a member [group consumer", "refused a member [group streams",
		"computed a new assignment [group consumer", "computed a new assignment [group share", "computed a new assignment [group streams",
		// Operators search for these lines of earlier releases.
		"members have left the group [group classic members [i]",
		"members have left the consumer group [group consumer epoch 3 members [m] remaining 0",
		"member removed from the share group [group share member m reason the member has left",
		"member removed from the streams group [group streams member m reason the member has left",
	}
	for _, kind := range []string{"classic", "consumer", "share", "streams"} {
		want = append(want, "joined the group [group "+kind)
	}
	for _, text := range want {
		if !strings.Contains(log.String(), text) {
			t.Errorf("no %q in\n%s", text, &log)
		}
	}
}

func TestNotesAreLimited(t *testing.T) {
	var lines []string
	s, now := New(Options{Note: func(_ string, args ...any) { lines = append(lines, fmt.Sprint(args)) }}), time.Unix(600, 0)
	for range linesPerGroup + 5000 {
		s.note(now, "noisy", "")
	}
	s.note(now, "other", "")
	s.note(now.Add(time.Minute), "noisy", "")
	if got := strings.Join(lines[linesPerGroup:], ""); got != "[group other][group noisy omittedLines 5000]" {
		t.Errorf("%.200s", got)
	}
}

func TestFactsOfUncommittedPartitions(t *testing.T) {
	w := newClassicWorld(t, "group.consumer.assignment.interval.ms=0")
	w.withTopicT()
	f := func(want string) {
		t.Helper()
		got := ""
		for _, p := range w.Shard.LagFacts(time.Time{}, func(string) bool { return true }, nil)[0].Uncommitted {
			got += fmt.Sprintf("%v owned=%v idle=%v", p.TopicPartition, p.Owner != nil, p.IdleSince > 0)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	w.commit("g", "", nil, -1, 9, 42)
	f("") // a consumer that assigns its own partitions may want only one
	for i, want := range []string{"t-1 owned=true idle=false", "t-1 owned=false idle=true"} {
		if err := w.consumerBeats(int32(-i)); err != nil {
			t.Fatal(err)
		}
		f(want)
	}
}

func TestOutsiderIsNamedForItsOwnCommits(t *testing.T) {
	w := newClassicWorld(t)
	w.withTopicT()
	for i, name := range []string{"hangs", "works"} {
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			now = now.Add(time.Duration(i) * time.Second)
			req := &kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
				{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: int32(i), Timestamp: -1}}},
			}}
			return s.WatchCommit(now, "g", Client{ID: name}, s.OffsetCommit(now, call, req))
		})
	}
	if p := w.Shard.LagFacts(time.Time{}, func(string) bool { return true }, nil)[0].Positions; !p[0].MayBeOtherNonMember || p[1].MayBeOtherNonMember {
		t.Errorf("%+v", p)
	}
}

func TestRemovedOffsetsAreLogged(t *testing.T) {
	w := newClassicWorld(t)
	w.withTopicT()
	var log strings.Builder
	w.Shard.opts.Note = func(msg string, args ...any) { fmt.Fprintln(&log, msg, args) }
	w.commit("g", "", nil, -1, 9, 42)
	w.Wait(8 * 24 * time.Hour)
	if got := log.String(); strings.Count(got, "removing expired offsets and groups [tombstones 2]") != 1 {
		t.Error(got)
	}
}

// A group without offsets expires between two attempts of an application that keeps failing.
func TestDeparturesOutlastAnExpiry(t *testing.T) {
	w := newClassicWorld(t)
	for attempt := range 3 {
		if attempt > 0 {
			w.Wait(9 * time.Minute)
		}
		for _, epoch := range []int32{0, -1} {
			w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
				return s.ConsumerGroupHeartbeat(now, call, Client{}, nil, &kmsg.ConsumerGroupHeartbeatRequest{
					Group: "g", MemberID: fmt.Sprint(attempt), MemberEpoch: epoch, SubscribedTopicNames: []string{"t"}, Topics: []reportedTopic{}})
			})
		}
	}
	if f := w.Shard.LagFacts(w.Now, func(string) bool { return true }, nil)[0]; len(f.Events) != 6 {
		t.Errorf("%+v", f.Events)
	}
	w.Wait(watchTime + 20*time.Minute)
	if n := len(w.Shard.watches.byGroup); n > 0 {
		t.Errorf("%d watches are left", n)
	}
}
