package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/kerr"
)

// These tests cover members that restart, give up or disappear.

// members returns the number of members that DescribeGroups reports.
func (w *classicWorld) members(group string) int {
	w.t.Helper()
	c := w.Do(func(s *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.DescribeGroups(call, []string{group}, 5)
	})
	return len(c.Response.(*kmsg.DescribeGroupsResponse).Groups[0].Members)
}

// TestFencedStaticMember restarts a static member in each state of the group. Its predecessor
// should be fenced immediately, and the group should never contain both.
func TestFencedStaticMember(t *testing.T) {
	w := newClassicWorld(t)
	a, b := w.static("g", "i"), w.static("g", "j")
	steady(a, b)
	again := func(m *member) (old member, join *coordinatortest.Call) {
		t.Helper()
		old, m.id = *m, ""
		join = m.send()
		fenced := kerr.FencedInstanceID.Code
		if x, y := old.heartbeat(), old.commit(1); x != fenced || y != fenced || synced(old.sync()) != "FENCED_INSTANCE_ID" {
			t.Errorf("the old member in %s: heartbeat %d, commit %d", w.state("g"), x, y)
		}
		plain := old
		plain.instance = nil
		if x, y := plain.heartbeat(), plain.commit(1); x != kerr.UnknownMemberID.Code || y != kerr.UnknownMemberID.Code {
			t.Errorf("the old member without its instance id: heartbeat %d, commit %d", x, y)
		}
		if n := w.members("g"); n != 2 {
			t.Errorf("%d members in %s", n, w.state("g"))
		}
		return old, join
	}
	old, join := again(b)
	if b.joined(join) != 0 || b.id == old.id || b.generation != old.generation || a.heartbeat() != 0 || w.state("g") != "Stable" {
		t.Errorf("a restart in a stable group: %+v", b)
	}

	first := a.send() // a leader that rejoins starts a rebalance
	if _, join = again(a); w.state("g") != "PreparingRebalance" || join.Done {
		t.Errorf("a restart during a rebalance: %s, done %v", w.state("g"), join.Done)
	}
	if got := first.Response.(*kmsg.JoinGroupResponse).ErrorCode; got != kerr.FencedInstanceID.Code {
		t.Errorf("the JoinGroup of the old member got %d", got)
	}
	b.joined(b.send())
	a.joined(join)

	follower, leader := b, a
	if b.leads {
		follower, leader = a, b
	}
	waits := follower.sync()
	_, join = again(follower)
	if synced(waits) != "FENCED_INSTANCE_ID" {
		t.Errorf("the SyncGroup of the old member: %s", synced(waits))
	}
	leader.joined(leader.send())
	follower.joined(join)
	x, y := follower.sync(), leader.sync()
	if synced(x) != "of "+follower.id || synced(y) != "of "+leader.id {
		t.Errorf("assignments %q and %q", synced(x), synced(y))
	}
}

// TestStaticMemberVanishes tests that a static member is removed when its session expires, or when
// an administrator removes it by its instance id.
func TestStaticMemberVanishes(t *testing.T) {
	w := newClassicWorld(t)
	a, b := w.static("g", "i"), w.static("g", "j")
	steady(a, b)
	w.Wait(6 * time.Second)
	if b.heartbeat() != 0 {
		t.Fatal("the group rebalances before a session has ended")
	}
	w.Wait(4 * time.Second) // the session of a expires
	if b.heartbeat() != kerr.RebalanceInProgress.Code {
		t.Fatal("no rebalance after the session of a static member has ended")
	}
	if b.joined(b.send()) != 0 || !b.leads || len(b.others) != 1 || synced(b.sync()) != "of "+b.id {
		t.Errorf("the other member: %+v", b)
	}

	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group = 3, "g"
	for _, instance := range []string{"unknown", "j"} {
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{InstanceID: &instance})
	}
	r := w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.LeaveGroup(now, call, req)
	}).Response.(*kmsg.LeaveGroupResponse)
	if r.ErrorCode != 0 || len(r.Members) != 2 || r.Members[0].ErrorCode != kerr.UnknownMemberID.Code || r.Members[1].ErrorCode != 0 {
		t.Errorf("removed by instance id: %+v", r)
	}
	if w.state("g") != "Empty" {
		t.Errorf("the group is %s", w.state("g"))
	}
}

// TestOnlyPendingMembers removes the last member while another client has received an id but hasn't
// joined with it. The group should become empty, and the next member should be able to join.
func TestOnlyPendingMembers(t *testing.T) {
	for _, rebalancing := range []bool{false, true} {
		w := newClassicWorld(t, "group.initial.rebalance.delay.ms=3000")
		a, b := w.member("g", "a"), w.member("g", "b")
		c := a.send()
		w.Wait(3 * time.Second)
		if a.joined(c) != 0 || synced(a.sync()) != "of "+a.id {
			t.Fatal("the first member can't join")
		}
		if rebalancing {
			a.send()
		}
		b.sendOnce()
		w.Wait(10*time.Second - 1)
		if rebalancing {
			a.leave() // a member waiting for a response doesn't time out
		}
		w.Wait(time.Second)
		if w.state("g") != "Empty" || w.members("g") != 0 {
			t.Errorf("the group is %s with %d members", w.state("g"), w.members("g"))
		}
		b.id = ""
		c = b.send()
		w.Wait(3 * time.Second)
		if b.joined(c) != 0 || synced(b.sync()) != "of "+b.id || w.state("g") != "Stable" {
			t.Errorf("the next member can't join: %s", w.state("g"))
		}
	}
}

// TestClientsThatGiveUp simulates clients that request an id and never return, for example because
// a rebalance takes longer than their timeout.
func TestClientsThatGiveUp(t *testing.T) {
	w := newClassicWorld(t)
	for i := range 100 {
		m := w.member("g", fmt.Sprint(i))
		m.version = 4
		if got := m.sendOnce().Response.(*kmsg.JoinGroupResponse); got.ErrorCode != kerr.MemberIDRequired.Code || got.MemberID == "" {
			t.Fatalf("%+v", got)
		}
		w.Wait(100 * time.Millisecond)
	}
	if n := w.members("g"); n != 0 {
		t.Errorf("%d members that never joined", n)
	}
	w.Wait(10 * time.Second)
	if g := w.Shard.groups["g"].(*classicGroup); len(g.pending) != 0 || len(g.members) != 0 {
		t.Errorf("%d pending members are left", len(g.pending))
	}

	// An older client becomes a member immediately. It remains for five minutes because it sends no
	// heartbeats while it waits for its first response.
	a, old := w.member("h", "a"), w.member("h", "old")
	a.rest = 3_600_000
	steady(a)
	old.version, old.rest = 3, 3_600_000
	c := old.send()
	for range 5*60/5 - 1 {
		w.Wait(5 * time.Second)
		a.heartbeat()
	}
	if c.Done || w.members("h") != 2 {
		t.Fatalf("after almost five minutes: done %v, %d members", c.Done, w.members("h"))
	}
	w.Wait(5 * time.Second)
	if !c.Done || c.Response.(*kmsg.JoinGroupResponse).ErrorCode != kerr.UnknownMemberID.Code || w.members("h") != 1 {
		t.Errorf("after five minutes: done %v, %d members", c.Done, w.members("h"))
	}
}

// TestLargeGroup makes 2000 members join a group, which should become stable.
func TestLargeGroup(t *testing.T) {
	w := newClassicWorld(t, "group.initial.rebalance.delay.ms=3000")
	members := make([]*member, 2000)
	calls := make([]*coordinatortest.Call, len(members))
	for i := range members {
		members[i] = w.member("g", fmt.Sprint(i))
		calls[i] = members[i].send()
	}
	w.Wait(6 * time.Second)
	for i, m := range members {
		if m.joined(calls[i]) != 0 || m.generation != 1 {
			t.Fatalf("member %d: %+v", i, calls[i].Response)
		}
	}
	for i := len(members) - 1; i >= 0; i-- { // the leader sends its request last
		calls[i] = members[i].sync()
	}
	for i, m := range members {
		if got := synced(calls[i]); got != "of "+m.id {
			t.Fatalf("member %d has the assignment %q", i, got)
		}
	}
	if w.state("g") != "Stable" || w.members("g") != len(members) {
		t.Errorf("%s with %d members", w.state("g"), w.members("g"))
	}
}

// A static member stays in a rebalance that it doesn't join. The group must wait for its session,
// whatever its rebalance timeout is.
func TestStaticMemberWithoutRebalanceTimeout(t *testing.T) {
	for _, timeout := range []int32{0, -1} {
		w := newClassicWorld(t)
		other, static := w.member("g", "a"), w.static("g", "b")
		static.rest = timeout
		steady(other, static)
		other.leave()
		w.Wait(11 * time.Second)
		if w.state("g") != "Empty" {
			t.Errorf("timeout %d: the group is in the state %s", timeout, w.state("g"))
		}
	}
}
