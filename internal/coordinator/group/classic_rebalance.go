package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kerr"
)

// A rebalance of a classic group has two phases. In classicPreparing, all members must join: each
// JoinGroup waits until the last member has joined or the rebalance timeout has expired. This
// creates a new generation. In classicCompleting, the leader assigns partitions: each SyncGroup
// waits for the leader's. Writing the assignment to the log makes the group stable.

// rebalanceOrJoin starts a rebalance after a change of the members, or continues the ongoing one. m
// is the member that caused it, or nil.
func (s *Shard) rebalanceOrJoin(now time.Time, g *classicGroup, reason string, m *classicMember, out *coordinator.Result) {
	if g.phase == classicPreparing {
		s.joinPhase(now, g, out)
		return
	}
	member := ""
	if m != nil {
		member = m.id
	}
	s.rebalance(now, g, reason, member, out)
}

// rebalance starts a rebalance. member is the id of the member that caused it, or "".
func (s *Shard) rebalance(now time.Time, g *classicGroup, reason, member string, out *coordinator.Result) {
	s.note(now, g.id, "group is rebalancing", "generation", g.generation, "reason", reason, "member", member, "state", g.state())
	if g.phase == classicCompleting {
		for _, m := range g.members {
			m.assignment = nil
		}
		s.answerSyncs(now, g, kerr.RebalanceInProgress, out)
	}
	for _, m := range g.members {
		g.synced(m)
	}
	s.timers.Cancel(timer{kind: classicSync, group: g.id})
	s.timers.Cancel(timer{kind: classicWrite, group: g.id})
	first := g.empty()
	g.enter(classicPreparing, now.UnixMilli())
	if first {
		// The group is new, so more members may be about to join.
		delay := s.firstDelay()
		s.waitForMore(now, g, delay, max(g.rebalanceTimeout()-delay, 0))
		return
	}
	if g.allJoined() {
		s.endJoin(now, g, out)
		return
	}
	s.limitJoin(now, g, g.rebalanceTimeout())
}

func (s *Shard) firstDelay() time.Duration {
	return s.opts.Config().GroupInitialRebalanceDelay()
}

// waitForMore ends the initial join phase after delay. If members have joined during that time, it
// waits again, up to a total of left.
func (s *Shard) waitForMore(now time.Time, g *classicGroup, delay, left time.Duration) {
	s.timers.Set(timer{kind: classicJoin, group: g.id}, now.Add(delay), func(now time.Time) (out coordinator.Result) {
		if s.groups[g.id] != g {
			return out
		}
		if g.grown && left != 0 {
			g.grown = false
			s.waitForMore(now, g, min(s.firstDelay(), left), max(left-delay, 0))
			return out
		}
		s.endJoin(now, g, &out)
		return out
	})
}

// rejoinWait is the shortest time for which a group waits again if no member has joined. Clients
// choose the rebalance timeout, and it may be zero. The value is a guess.
const rejoinWait = time.Second

// limitJoin ends the join phase after timeout.
func (s *Shard) limitJoin(now time.Time, g *classicGroup, timeout time.Duration) {
	s.timers.Set(timer{kind: classicJoin, group: g.id}, now.Add(timeout), func(now time.Time) (out coordinator.Result) {
		if s.groups[g.id] == g {
			s.endJoin(now, g, &out)
		}
		return out
	})
}

func (g *classicGroup) rebalanceTimeout() time.Duration {
	var most int32
	for _, m := range g.members {
		most = max(most, m.rebalance)
	}
	return millis(most)
}

func (g *classicGroup) allJoined() bool { return g.joining == len(g.members) && len(g.pending) == 0 }

// joinPhase ends the join phase if all members have joined, except in a new group, where
// waitForMore determines its length.
func (s *Shard) joinPhase(now time.Time, g *classicGroup, out *coordinator.Result) {
	if g.phase == classicPreparing && g.previous != classicEmpty && g.allJoined() {
		s.endJoin(now, g, out)
	}
}

// endJoin starts a new generation with the members that have joined. Static members remain even if
// they haven't joined, because they may be restarting.
func (s *Shard) endJoin(now time.Time, g *classicGroup, out *coordinator.Result) {
	s.timers.Cancel(timer{kind: classicJoin, group: g.id})
	for i := len(g.members) - 1; i >= 0; i-- {
		if m := g.members[i]; m.join == coordinator.NoCall && m.instance == nil {
			s.noteMember(now, g, classicNotJoined, m.identity(), "the member did not join in time")
			s.removeMember(g, m.id, out)
		}
	}
	if len(g.members) > 0 && !g.electLeader() {
		// Nobody has joined. The members' sessions will expire in the meantime.
		s.limitJoin(now, g, max(g.rebalanceTimeout(), rejoinWait))
		return
	}
	g.generation++
	if len(g.members) == 0 {
		g.protocol = nil
		g.findTopics()
		g.enter(classicEmpty, now.UnixMilli())
		s.note(now, g.id, "group is empty", "generation", g.generation)
		out.Records = append(out.Records, g.record(nil))
		out.Write = coordinator.Applied{}
		return
	}
	protocol := g.choose()
	g.protocol = &protocol
	g.findTopics()
	g.enter(classicCompleting, now.UnixMilli())
	for _, m := range g.members {
		if m.join != coordinator.NoCall {
			out.Replies = append(out.Replies, coordinator.Reply{To: m.join, Response: g.joined(m)})
			m.join = coordinator.NoCall
			g.joining--
		}
		m.fresh = false
		s.keepAlive(now, g, m, millis(m.session))
		m.unsynced = true
	}
	g.unsynced = len(g.members)
	s.limitSync(now, g)
}

// electLeader replaces a leader that hasn't joined and returns false if no member has joined.
func (g *classicGroup) electLeader() bool {
	if m := g.byID[g.leader]; m != nil && m.join != coordinator.NoCall {
		return true
	}
	for _, m := range g.members {
		if m.join != coordinator.NoCall {
			g.leader = m.id
			return true
		}
	}
	return false
}

// limitSync removes members that don't request their assignment in time.
func (s *Shard) limitSync(now time.Time, g *classicGroup) {
	generation := g.generation
	s.timers.Set(timer{kind: classicSync, group: g.id}, now.Add(g.rebalanceTimeout()), func(now time.Time) (out coordinator.Result) {
		if s.groups[g.id] != g || g.generation != generation || g.unsynced == 0 {
			return out
		}
		for i := len(g.members) - 1; i >= 0; i-- {
			if m := g.members[i]; m.unsynced {
				s.noteMember(now, g, classicNotSynced, m.identity(), "the member did not send SyncGroup in time")
				s.removeMember(g, m.id, &out)
			}
		}
		s.rebalance(now, g, "members have not sent SyncGroup in time", "", &out)
		return out
	})
}

// answerSyncs sends the assignment, or an error, to the members waiting for it.
func (s *Shard) answerSyncs(now time.Time, g *classicGroup, err error, out *coordinator.Result) {
	for _, m := range g.members {
		if m.sync == coordinator.NoCall {
			continue
		}
		var r *kmsg.SyncGroupResponse
		if err != nil {
			r = syncError(err)
		} else {
			r = g.assigned(m)
		}
		out.Replies = append(out.Replies, coordinator.Reply{To: m.sync, Response: r})
		m.sync = coordinator.NoCall
		s.keepAlive(now, g, m, millis(m.session))
	}
}

// removeMember removes a member or a pending member from the group. If it is waiting for a
// response, it receives UNKNOWN_MEMBER_ID and rejoins as a new member if it is still alive.
func (s *Shard) removeMember(g *classicGroup, id string, out *coordinator.Result) {
	s.timers.Cancel(timer{classicSession, g.id, id})
	if m := g.byID[id]; m != nil {
		if m.join != coordinator.NoCall {
			out.Replies = append(out.Replies, coordinator.Reply{To: m.join, Response: joinError("", kerr.UnknownMemberID)})
		}
		if m.sync != coordinator.NoCall {
			out.Replies = append(out.Replies, coordinator.Reply{To: m.sync, Response: syncError(kerr.UnknownMemberID)})
		}
	}
	g.remove(id)
}

// keepAlive extends a member's session by timeout.
func (s *Shard) keepAlive(now time.Time, g *classicGroup, m *classicMember, timeout time.Duration) {
	if m.expire == nil {
		m.expire = func(now time.Time) coordinator.Result { return s.expireSession(now, g, m) }
	}
	s.timers.Set(timer{classicSession, g.id, m.id}, now.Add(timeout), m.expire)
}

// expireSession removes a member that hasn't sent a heartbeat in time. A member waiting for a
// response doesn't send heartbeats, so it remains in the group, unless it is new: see
// newMemberTimeout.
func (s *Shard) expireSession(now time.Time, g *classicGroup, m *classicMember) (out coordinator.Result) {
	if s.groups[g.id] != g || g.byID[m.id] != m ||
		(!m.fresh && (m.join != coordinator.NoCall || m.sync != coordinator.NoCall)) {
		return out
	}
	s.noteMember(now, g, classicExpired, m.identity(), sessionExpired)
	s.removeMember(g, m.id, &out)
	if g.phase != classicPreparing {
		s.rebalance(now, g, "a member's session expired", m.id, &out)
	} else if g.allJoined() {
		s.endJoin(now, g, &out)
	}
	return out
}

// loaded starts the members' sessions. If there are more members than group.max.size allows, it
// makes them rejoin.
func (g *classicGroup) loaded(s *Shard, now time.Time, out *coordinator.Result) {
	for _, m := range g.members {
		s.keepAlive(now, g, m, millis(m.session))
	}
	if len(g.members) > s.opts.Config().GroupMaxSize() {
		s.rebalance(now, g, "the group is larger than group.max.size", "", out)
	}
}

func (g *classicGroup) cancelTimers(s *Shard) {
	s.timers.Cancel(timer{kind: classicJoin, group: g.id})
	s.timers.Cancel(timer{kind: classicSync, group: g.id})
	s.timers.Cancel(timer{kind: classicWrite, group: g.id})
	for _, m := range g.members {
		s.timers.Cancel(timer{classicSession, g.id, m.id})
	}
	for id := range g.pending { // in any order because each has its own timer
		s.timers.Cancel(timer{classicSession, g.id, id})
	}
}
