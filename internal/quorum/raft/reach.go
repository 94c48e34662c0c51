package raft

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// A voter that fetches proves only that it can reach the leader. If its own address is wrong, the
// quorum works until the next election. So when a tool asks, the leader tries the addresses.
//
// Refusing to store a wrong address would only hide it: the voter would announce it again as a
// leader, and a static quorum stores none.
//
// The probe is a BeginQuorumEpoch, which changes nothing on a follower, and which any other node
// refuses. Its result is only reported. A refused connection doesn't mean that the voter is down.

// probe is the state of the attempts to reach a voter at one address.
type probe struct {
	voter      Node
	corr       uint64    // 0 if no attempt is under way
	answeredAt time.Time // the end of the last attempt
	reached    bool
}

// Both values are guesses.
const (
	probeInterval = 250 * time.Millisecond // the least time between two attempts
	probeValidity = time.Minute            // an older result counts as unknown
)

// probeVoters starts the attempts that are due, and returns the addresses not known to work.
func (r *Raft) probeVoters(now time.Time) (unreached []extension.UnreachedVoter) {
	var current []probe
	for _, v := range r.lead.progress {
		if now.Sub(v.lastFetch) > r.cfg.FetchTimeout {
			continue // it is down, which the tool sees
		}
		for _, address := range r.addressesOf(v.key.ID) {
			p := r.lead.probeOf(address)
			age := now.Sub(p.answeredAt)
			if p.corr == 0 && age >= probeInterval {
				p.corr = r.sendProbe(v.key, address)
			}
			if pending := age > probeValidity; pending || !p.reached {
				unreached = append(unreached, extension.UnreachedVoter{ID: address.ID, Host: address.Host, Port: address.Port, Pending: pending})
			}
			current = append(current, p)
		}
	}
	r.lead.probes = current
	return unreached
}

// addressesOf returns the address at which candidates ask a voter. A static voter may advertise
// another one, to which the nodes would connect if it led.
func (r *Raft) addressesOf(id kafka.BrokerID) (addresses []Node) {
	listed, ok := r.Voters().Node(id, r.cfg.Listener)
	if ok {
		addresses = append(addresses, listed)
	}
	advertised, ok := NewVoterSet(slices.Clone(r.lead.reported)...).Node(id, r.cfg.Listener)
	if ok && advertised != listed && r.KRaftVersion() == 0 {
		addresses = append(addresses, advertised)
	}
	return addresses
}

func (l *leaderState) probeOf(voter Node) probe {
	for _, p := range l.probes {
		if p.voter == voter {
			return p
		}
	}
	return probe{voter: voter}
}

func (r *Raft) sendProbe(voter ReplicaKey, to Node) (corr uint64) {
	to.ID = kafka.NoBroker // so that failure detection draws no conclusion about the voter
	r.corr++
	r.ready.Send = append(r.ready.Send, Send{Corr: r.corr, To: to, Msg: r.beginQuorumEpochRequest(voter), Timeout: r.cfg.RequestTimeout})
	return r.corr
}

// probeAnswered records a response if it belongs to a probe.
func (l *leaderState) probeAnswered(now time.Time, ev *Response) {
	for i := range l.probes {
		if p := &l.probes[i]; p.corr == ev.Corr {
			p.corr, p.answeredAt, p.reached = 0, now, acceptsLeader(ev.Msg)
		}
	}
}

func acceptsLeader(resp kmsg.Response) bool {
	m, ok := resp.(*kmsg.BeginQuorumEpochResponse)
	if !ok || m.ErrorCode != 0 || len(m.Topics) != 1 || len(m.Topics[0].Partitions) != 1 {
		return false
	}
	return m.Topics[0].Partitions[0].ErrorCode == 0
}
