package group

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/schema"
)

// An assignment takes five times the interval. The members that have waited meanwhile must not
// cause one each.
func TestAssignmentIntervalCountsFromEnd(t *testing.T) {
	topics := []string{"t"}
	joins := map[string]func(s *Shard, now time.Time, call coordinator.Call, member string) coordinator.Result{
		"consumer": func(s *Shard, now time.Time, call coordinator.Call, member string) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, Client{}, nil, &kmsg.ConsumerGroupHeartbeatRequest{
				Group: "g", MemberID: member, SubscribedTopicNames: topics, Topics: []reportedTopic{}})
		},
		"share": func(s *Shard, now time.Time, call coordinator.Call, member string) coordinator.Result {
			out, _ := s.ShareGroupHeartbeat(now, call, Client{}, &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: member, SubscribedTopicNames: topics})
			return out
		},
		"streams": func(s *Shard, now time.Time, call coordinator.Call, member string) coordinator.Result {
			req := &kmsg.StreamsGroupHeartbeatRequest{Group: "g", MemberID: member, ProcessID: &member,
				Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SourceTopics: topics}}}}
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
			h, err := CheckStreamsGroupHeartbeat(Client{}, req)
			if err != nil {
				t.Fatal(err)
			}
			out, _ := s.StreamsGroupHeartbeat(now, call, h)
			return out
		},
	}
	for kind, join := range joins {
		t.Run(kind, func(t *testing.T) {
			w := newClassicWorld(t, "group.streams.initial.rebalance.delay.ms=0", "group."+kind+".assignment.interval.ms=1000")
			w.withTopicT()
			assigns := func(out coordinator.Result) bool {
				for _, r := range out.Records {
					switch r.Value.(type) {
					case *schema.ConsumerGroupTargetAssignmentMetadataValue, *schema.ShareGroupTargetAssignmentMetadataValue,
						*schema.StreamsGroupTargetAssignmentMetadataValue:
						return true
					}
				}
				return false
			}
			// The loop runs the timers only after all queued requests, and the Runner after each.
			// So the first request is applied without the Runner.
			slow := join(w.Shard, w.Now, coordinator.NoCall, "a")
			if !assigns(slow) {
				t.Fatal("the first member causes no assignment")
			}
			coordinator.Apply(w.Now, w.Shard, slow.Write, slow.Records, 0)
			w.Now = w.Now.Add(5 * time.Second)
			f := func(member string, want bool) {
				t.Helper()
				w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
					out := join(s, now, call, member)
					if got := assigns(out); got != want {
						t.Errorf("member %s causes an assignment: %v, want %v", member, got, want)
					}
					return out
				})
			}
			f("b", false)
			w.Wait(999 * time.Millisecond)
			f("c", false)
			w.Wait(time.Millisecond)
			f("d", true)
		})
	}
}
