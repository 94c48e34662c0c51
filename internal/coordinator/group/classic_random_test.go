package group

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// TestClassicRandom sends random requests to one group, many of them with wrong ids and
// generations. Consumers with either protocol participate, and commits are sometimes delayed. Every
// request should get exactly one response, and the log should contain the whole state.
func TestClassicRandom(t *testing.T) {
	for seed := range effort.Seeds[uint64](200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newClassicWorld(t, "group.consumer.migration.policy="+[]string{"bidirectional", "disabled"}[seed%2], "group.max.size=4", "group.initial.rebalance.delay.ms="+[]string{"0", "3000"}[seed/2%2])
			f := &classicFuzz{classicWorld: c, r: rand.New(rand.NewPCG(seed, 11)), ids: []string{"", "nobody"}, instances: map[string]*string{}, longest: 2 + int(seed%30)}
			defer func() {
				if t.Failed() || recover() != nil {
					t.Fatal(strings.Join(f.history, "\n"))
				}
			}()
			for range 200 {
				f.step()
			}
			f.Held = false
			f.Commit()
			f.Wait(time.Hour)
			for i, call := range f.calls {
				if !call.Done {
					t.Errorf("no answer: %s", f.asked[i])
				}
			}
			if got, want := dump(f.Shard), dump(f.Rebuild()); got != want {
				t.Errorf("the shard has\n%sand the log\n%s", got, want)
			}
		})
	}
}

type classicFuzz struct {
	*classicWorld
	r          *rand.Rand
	ids        []string           // ids that members have had
	instances  map[string]*string // their instance ids
	generation int32
	longest    int // maximum time between requests in seconds
	history    []string
	calls      []*coordinatortest.Call
	asked      []string
	as         []*string // the instance id of each request
}

func (f *classicFuzz) step() {
	pick := func(from ...string) string { return from[f.r.IntN(len(from))] }
	id := f.ids[max(0, len(f.ids)-1-f.r.IntN(5))]
	instance := f.instances[id]
	if f.r.IntN(8) == 0 {
		s := pick("i1", "i2")
		instance = &s
		if f.r.IntN(2) == 0 {
			id = "" // a static member was restarted
		}
	}
	generation := f.generation - int32(f.r.IntN(8)/7)
	subscription, assignment := []byte("\x00\x00\x00\x00\x00\x01\x00\x01t\xff\xff\xff\xff"), []byte("\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff")
	var op func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result
	what := ""
	switch n := f.r.IntN(20); n {
	case 0, 1, 2, 3, 4, 5:
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.MemberID, req.InstanceID = int16(pick("\x03", "\x09")[0]), "g", id, instance
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = int32(10_000+f.r.IntN(2)*20_000), 20_000, "consumer"
		for _, name := range []string{pick("range", "sticky"), "range"} {
			req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscription})
		}
		what = fmt.Sprintf("join v%d %q %v", req.Version, id, instance != nil)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.JoinGroup(now, call, Client{"c", "/h"}, req)
		}
	case 6, 7, 8, 9:
		req := kmsg.NewPtrSyncGroupRequest()
		req.Group, req.MemberID, req.InstanceID, req.Generation = "g", id, instance, generation
		for _, id := range f.ids {
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: assignment})
		}
		what = fmt.Sprintf("sync %q %d", id, generation)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.SyncGroup(now, call, req)
		}
	case 10, 11:
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.InstanceID, req.Generation = "g", id, instance, generation
		what = fmt.Sprintf("heartbeat %q %d", id, generation)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.Heartbeat(now, call, req)
		}
	case 12:
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Group, req.Members = "g", []kmsg.LeaveGroupRequestMember{{MemberID: id, InstanceID: instance}, {MemberID: f.ids[f.r.IntN(len(f.ids))]}}
		what = fmt.Sprintf("leave %q %q", id, req.Members[1].MemberID)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.LeaveGroup(now, call, req)
		}
	case 13:
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version, req.Group, req.MemberID, req.InstanceID, req.Generation = 9, "g", id, instance, generation
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}}}
		what = fmt.Sprintf("commit %q %d", id, generation)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.OffsetCommit(now, call, req)
		}
	case 14, 15:
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.InstanceID = 1, "g", "new", instance
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 20_000, []string{"t"}, []reportedTopic{}
		if n == 15 {
			req.MemberEpoch = -1
		}
		what = fmt.Sprintf("consumer heartbeat %d", req.MemberEpoch)
		op = func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.ConsumerGroupHeartbeat(now, call, Client{"c", "/h"}, nil, req)
		}
	case 16:
		what = "describe, list and delete"
		op = func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
			s.DescribeGroups(call, []string{"g"}, 6)
			s.ConsumerGroupDescribe(call, []string{"g"})
			s.ListGroups(call, kmsg.NewPtrListGroupsRequest())
			return s.DeleteGroups(call, []string{"g"}, nil)
		}
	case 17:
		f.Held = !f.Held
		f.history = append(f.history, fmt.Sprint("held: ", f.Held))
		if !f.Held {
			f.Commit()
		}
		return
	default:
		d := time.Duration(f.r.IntN(f.longest)) * time.Second
		f.history = append(f.history, fmt.Sprint("wait ", d))
		f.Wait(d)
		return
	}
	f.history = append(f.history, what)
	f.calls, f.asked, f.as = append(f.calls, f.Do(op)), append(f.asked, what), append(f.as, instance)
	for i := max(0, len(f.calls)-20); i < len(f.calls); i++ {
		call := f.calls[i]
		if r, ok := call.Response.(*kmsg.JoinGroupResponse); ok && r.MemberID != "" {
			f.generation = max(f.generation, r.Generation)
			if f.ids[len(f.ids)-1] != r.MemberID {
				f.ids = append(f.ids, r.MemberID)
				f.instances[r.MemberID] = f.as[i]
			}
		}
	}
}
