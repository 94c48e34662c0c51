package raft

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// This file protects the quorum from a voter whose last records a power failure may have destroyed,
// although they were synced.
//
// The obvious way is to truncate the log, and to go on. But the voter may have acknowledged those
// records, and then only one other voter need have them. With its vote, a voter without them could
// become the leader. The way of catchup.go would prevent that, but it needs a quorum without this
// replica. One power failure can hit a majority, and often only destroys what nobody acknowledged.
//
// So this replica fetches and counts as usual, and asks for pre-votes. But it votes, or becomes a
// candidate, only when every other voter has named the end of its log in a vote request. It then
// supports only the best of these logs. That has every committed record which any voter still has.
//
// The doubt ends when this replica has reached the end of a leader's log, or has become the leader.

// tornLog has the log ends that the other voters have named since this replica started.
type tornLog struct {
	ends map[kafka.BrokerID]kafka.OffsetAndEpoch
}

func (r *Raft) doubtLogEnd() {
	if r.onlyVoter() && r.catchUp == nil {
		r.note(true, "a power failure may have destroyed committed changes at the end of the metadata log; going on without them, because this is the only controller", "logEndOffset", r.log.end)
		return
	}
	r.torn = &tornLog{ends: map[kafka.BrokerID]kafka.OffsetAndEpoch{}}
	if r.catchUp != nil && !r.catchUp.voteOnly { // it has said what it waits for, which is more
		return
	}
	r.note(true, "a power failure may have destroyed records that this controller has acknowledged; it votes again when it has caught up with a leader, or when all controllers run. If one is lost for good, see highwater help quorum-recover", "logEndOffset", r.log.end)
}

func (r *Raft) trustLogEnd() {
	if r.torn != nil {
		r.torn = nil
		r.note(false, "this controller has the end of the metadata log again", "leader", r.leader, "logEndOffset", r.log.end)
	}
}

// hearLogEnd notes the log end in a vote request.
func (r *Raft) hearLogEnd(from ReplicaKey, end kafka.OffsetAndEpoch) {
	if r.torn != nil && r.Voters().Contains(from) {
		r.torn.ends[from.ID] = end
	}
}

// hearLostLog notes a voter that has lost its log. It sends no vote requests, and has no end that
// this replica could wait for.
func (r *Raft) hearLostLog(from kafka.BrokerID, p *kmsg.VoteResponseTopicPartition) {
	if r.torn != nil && extension.LostLog.IsSet(&p.UnknownTags) {
		r.torn.ends[from] = kafka.OffsetAndEpoch{}
	}
}

// coversTornEnd reports whether a log with this end has all that this replica may have lost, as far
// as any voter still has it.
func (r *Raft) coversTornEnd(end kafka.OffsetAndEpoch) bool {
	if r.torn == nil {
		return true
	}
	for _, v := range r.Voters().Voters() {
		theirs, heard := r.torn.ends[v.Key.ID]
		if v.Key.ID != r.cfg.ID && (!heard || compareOffsetAndEpoch(theirs, end) > 0) {
			return false
		}
	}
	return true
}
