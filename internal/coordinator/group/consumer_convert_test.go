package group

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kerr"
)

// A consumer group should not be downgraded if the classic group's record would not fit in a batch.
func TestTooLargeToDowngrade(t *testing.T) {
	for metadata, want := range map[int]string{1000: kindClassic, 60_000: kindConsumer} {
		w := newClassicWorld(t, "message.max.bytes=100000")
		beat := func(epoch int32) {
			t.Helper()
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "new", epoch
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 20_000, []string{"t"}, []reportedTopic{}
			if c := w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
				return s.ConsumerGroupHeartbeat(now, call, Client{"c", "/h"}, nil, req)
			}); c.Err != nil {
				t.Fatal(c.Err)
			}
		}
		beat(0)
		for i := range 2 {
			user := strings.Repeat("x", metadata)
			subscription := "\x00\x00\x00\x00\x00\x01\x00\x01t" + string([]byte{0, 0, byte(metadata >> 8), byte(metadata)}) + user
			if code := w.member("g", fmt.Sprint(i)).joined(w.member("g", fmt.Sprint(i)).send("range=" + subscription)); code != 0 {
				t.Fatal(code)
			}
		}
		beat(-1)
		if got := w.Shard.groups["g"].kind(); got != want {
			t.Errorf("with %d bytes for each member the group is a %s group, want %s", metadata, got, want)
		}
	}
}

// If the log rejects the records of an upgrade, the classic group should finish its rebalance.
func TestRefusedUpgrade(t *testing.T) {
	w := newClassicWorld(t, "group.initial.rebalance.delay.ms=3000")
	a := w.member("g", "a")
	join := a.send("range=\x00\x00\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x00")
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID = 1, "g", "new"
	req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 20_000, []string{"t"}, []reportedTopic{}
	w.Refuse = kerr.UnknownServerError
	if c := w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.ConsumerGroupHeartbeat(now, call, Client{"c", "/h"}, nil, req)
	}); kerr.Code(c.Err) != kerr.UnknownServerError.Code {
		t.Fatalf("heartbeat: %v", c.Err)
	}
	w.Wait(3 * time.Second)
	if got := w.state("g"); got != "CompletingRebalance" || join.Err != nil || a.joined(join) != 0 {
		t.Errorf("the group is in state %s, and its member got %+v", got, join)
	}
}
