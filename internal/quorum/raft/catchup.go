package raft

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// This file protects the quorum from a voter that has lost its quorum-state or its log, for example
// because an operator removed damaged files.
//
// The obvious way is to start with an empty log and to fetch everything again. But this voter may
// have voted in the present epoch, and could do so a second time. It may also have acknowledged
// records that only one other voter has. With its vote, a voter without those records could become
// the leader, and they would be lost.
//
// So until it has caught up, this replica neither votes nor stands for election, and it fetches
// without its id, so that its fetches don't commit anything. It must also not trust just any
// leader: an old one that was replaced with this voter's forgotten vote may still answer. A leader
// is the right one if it commits a new record without this replica. The majority that has this
// record intersects every majority that this replica belonged to.
//
// Two cases are simpler:
//
//   - If only quorum-state is missing, all acknowledged records are still in the log. This replica
//     waits until every candidate that it may have voted for has won or given up. An old leader
//     that needs this replica for a majority has resigned by then, because these fetches don't
//     count.
//   - In a quorum of two, the other voter has every committed record, and it can't be elected
//     without this one. So this replica votes for it and counts, but does not stand for election.

// catchUp is the progress of a replica that has lost a part of its state.
type catchUp struct {
	// notBefore is when every candidate that this replica voted for before the loss has given up.
	notBefore time.Time
	// voteOnly is set if the log is complete and only the vote is lost.
	voteOnly bool
	// epoch is the epoch of the leader that end belongs to.
	epoch kafka.LeaderEpoch
	// end is an offset where both this log and the leader's ended after the loss, or -1. When the
	// leader's high watermark is above it, this replica has caught up.
	end kafka.Offset
}

func (r *Raft) startCatchUp(now time.Time) {
	r.catchUp = &catchUp{notBefore: now.Add(2 * r.cfg.ElectionTimeout), end: -1}
	r.note(true, "this controller has lost its metadata log; it votes again when it has caught up with a leader that the other controllers have elected")
}

// awaitLostVote makes this replica wait before it votes, because it has forgotten its last vote.
func (r *Raft) awaitLostVote(now time.Time) {
	wait := 2 * max(r.cfg.ElectionTimeout, r.cfg.FetchTimeout)
	r.catchUp = &catchUp{notBefore: now.Add(wait), end: -1, voteOnly: true}
	r.note(true, "quorum-state is missing, so this controller waits before it votes", "wait", wait)
}

// pollCatchUp ends the wait for a lost vote.
func (r *Raft) pollCatchUp(now time.Time) {
	switch c := r.catchUp; {
	case c == nil || !c.voteOnly:
	case now.Before(c.notBefore):
		r.at(c.notBefore)
	default:
		r.catchUp = nil
	}
}

// oneOfTwo reports whether this replica, which is catching up, is known to be one of only two
// voters. The voters in an incomplete log may be outdated: a quorum that grew from one voter to
// three once had two.
func (r *Raft) oneOfTwo() bool {
	current := r.KRaftVersion() == 0 || r.catchUp.voteOnly || r.catchUp.end >= 0
	return current && r.Voters().Len() == 2 && r.Voters().Contains(r.self)
}

// fetcherID returns the id that this replica fetches with.
func (r *Raft) fetcherID() int32 {
	if r.catchUp != nil && !r.oneOfTwo() {
		return int32(kafka.NoBroker) // like a consumer, which no leader counts
	}
	return int32(r.cfg.ID)
}

// catchUpFetched handles the response to a valid Fetch. atEnd means that it had no records.
func (r *Raft) catchUpFetched(now time.Time, highWatermark kafka.Offset, atEnd bool) {
	c := r.catchUp
	switch {
	case c == nil || c.voteOnly:
		return
	case c.epoch != r.epoch:
		c.epoch, c.end = r.epoch, -1
	}
	switch {
	case c.end < 0 && atEnd:
		c.end = r.log.end
	case c.end >= 0 && highWatermark > c.end && !now.Before(c.notBefore):
		r.catchUp = nil
		r.note(false, "this controller has caught up and votes again", "leader", r.leader, "logEndOffset", r.log.end)
	}
}
