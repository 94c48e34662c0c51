package raft

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// A majority proves that a candidate has all committed records only if it overlaps the majorities
// that committed them. It doesn't if voters were added to controller.quorum.voters, or were
// formatted again: two empty voters of three would elect each other and begin another history.
//
// An empty voter can't tell that case from a new cluster. So a candidate with an empty log, or with
// other static voters than its last leader, wants the pre-votes of all voters. A new cluster gets
// them at once. If some voters don't answer, a majority is enough after Config.AwaitAll. Each
// refusal starts that wait again, because the voter that refused has a longer log and can win the
// election itself.
//
// This only makes the right outcome likely. If another history begins after all, package raftloop
// stops the nodes of the old one before they lose anything.

// refusedWaits is for how many times Config.AwaitAll a candidate with a log yields to refusals. A
// voter that is catching up refuses it forever, and can't win itself. The value is a guess.
const refusedWaits = 4

// noteOldVoters compares the static voters with those of the log's last leader, and with those in
// quorum-state.
func (r *Raft) noteOldVoters(control []ControlAt, e Election) {
	if r.KRaftVersion() > 0 {
		return
	}
	for _, c := range control {
		if l, ok := c.Record.(LeaderChange); ok {
			r.otherVoters = !r.isVoterSet(l.voterIDs())
		}
	}
	if len(e.Voters) == 0 || r.isVoterSet(e.Voters) {
		return
	}
	r.otherVoters = true
	if slices.Equal(e.Voters, []kafka.BrokerID{r.cfg.ID}) {
		r.floor = r.log.end // the only voter commits whatever it has on disk
	}
}

// isVoterSet reports whether ids are exactly the voters.
func (r *Raft) isVoterSet(ids []kafka.BrokerID) bool {
	return len(ids) == r.Voters().Len() && count(r.Voters(), ids) == len(ids)
}

func (l LeaderChange) voterIDs() (ids []kafka.BrokerID) {
	for _, v := range l.Voters {
		ids = append(ids, v.ID)
	}
	return ids
}

// awaitsAll reports whether a replica with the pre-votes of a majority must wait for the others.
func (r *Raft) awaitsAll(now time.Time) bool {
	staticVotersDiffer := r.otherVoters && r.KRaftVersion() == 0
	mayBeNew := r.log.end == 0 || staticVotersDiffer
	if !mayBeNew || r.cfg.AwaitAll == 0 || count(r.Voters(), r.granted) == r.Voters().Len() {
		return false
	}
	if r.awaitAllSince.IsZero() {
		r.awaitAllSince = now
	}
	if r.awaitAllUntil.IsZero() {
		r.awaitAllUntil = now.Add(r.cfg.AwaitAll)
		r.note(false, "waiting for the pre-votes of all voters, because one of them may have metadata that this node lacks", "wait", r.cfg.AwaitAll)
	}
	if !now.Before(r.awaitAllUntil) {
		return false
	}
	r.at(r.awaitAllUntil)
	return true
}

// noteRefusal makes a candidate wait again after a voter has refused it.
func (r *Raft) noteRefusal(now time.Time, p *kmsg.VoteResponseTopicPartition) {
	yields := r.log.end == 0 || now.Before(r.awaitAllSince.Add(duration.Of(refusedWaits, r.cfg.AwaitAll)))
	if yields && !p.VoteGranted && (p.ErrorCode == 0 || p.ErrorCode == kerr.FencedLeaderEpoch.Code) {
		r.awaitAllUntil = time.Time{}
	}
}

// lacksHistory reports whether this replica, which is catching up and can't vote, knows of no
// committed record. It must not refuse an empty candidate's pre-vote, or a new cluster would wait
// for it forever.
func (r *Raft) lacksHistory() bool {
	return r.catchUp != nil && r.committed() == 0 && (r.role != Follower || !r.fetched)
}
