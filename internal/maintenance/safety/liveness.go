package safety

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// Liveness finds out which nodes are alive, from a series of DescribeQuorum responses. Its
// zero value is ready for the first one.
//
// The obvious way is to ask once. But a node that died a moment ago still looks recent. So a node
// is proven only if it fetches the metadata log twice while we watch. Once is not enough, because
// its last fetch may still have been waiting at the leader.
//
// All times are milliseconds on the leader's clock.
type Liveness struct {
	newest     *kmsg.DescribeQuorumResponseTopicPartition
	began, now int64 // of the first and the newest description
	fetches    map[fetcher]fetches
}

// fetcher identifies a voter or an observer. A controller with a new disk is an observer with the
// ID of a voter, and proves nothing about that voter.
type fetcher struct {
	id        int32
	directory [16]byte
}

type fetches struct {
	count int // seen since the first description
	last  int64
}

// provingFetches is the number of fetches that prove a node to be alive.
const provingFetches = 2

type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

func fetcherOf(r replicaState) fetcher { return fetcher{r.ReplicaID, r.ReplicaDirectoryID} }

// Add takes the next DescribeQuorum response.
func (p *Liveness) Add(q *kmsg.DescribeQuorumResponseTopicPartition) {
	p.newest, p.now = q, 0
	for _, v := range q.CurrentVoters { // the leader reports the current time for itself
		p.now = max(p.now, v.LastFetchTimestamp)
	}
	if p.fetches == nil {
		p.began, p.fetches = p.now, map[fetcher]fetches{}
	}
	for _, r := range slices.Concat(q.CurrentVoters, q.Observers) {
		f, known := p.fetches[fetcherOf(r)]
		if !known {
			f.last = p.began
		}
		if r.LastFetchTimestamp > f.last {
			f.count++
		}
		f.last = r.LastFetchTimestamp
		p.fetches[fetcherOf(r)] = f
	}
}

// Voters returns the voters. Set proven if a voter is about to be taken away. Otherwise it is
// enough that a voter has caught up within VoterLag.
func (p *Liveness) Voters(proven bool) (voters []Voter) {
	for _, v := range p.newest.CurrentVoters {
		voters = append(voters, Voter{ID: kafka.BrokerID(v.ReplicaID), Live: p.recent(v) && (!proven || p.proven(v))})
	}
	return voters
}

// Reach returns which voters the leader can't connect to. Kafka's leaders report none.
func (p *Liveness) Reach() Reach {
	r := Reach{Leader: kafka.BrokerID(p.newest.LeaderID)}
	extension.UnreachedVoters.GetJSON(&p.newest.UnknownTags, &r.Unreached)
	return r
}

// Decided reports whether each voter is either proven, or has not caught up within VoterLag. The
// leader must also have tried their addresses.
func (p *Liveness) Decided() bool {
	if slices.ContainsFunc(p.Reach().Unreached, func(u extension.UnreachedVoter) bool { return u.Pending }) {
		return false
	}
	return !slices.ContainsFunc(p.newest.CurrentVoters, func(v replicaState) bool { return p.recent(v) && !p.proven(v) })
}

// NeverCaughtUp reports whether a voter has never caught up with this leader, which may be new.
func (p *Liveness) NeverCaughtUp() bool {
	return slices.ContainsFunc(p.newest.CurrentVoters, func(v replicaState) bool { return v.LastCaughtUpTimestamp < 0 })
}

func (p *Liveness) recent(v replicaState) bool {
	return v.ReplicaID == p.newest.LeaderID || (v.LastCaughtUpTimestamp >= 0 && p.now-v.LastCaughtUpTimestamp <= VoterLag.Milliseconds())
}

func (p *Liveness) proven(v replicaState) bool {
	return v.ReplicaID == p.newest.LeaderID || p.fetches[fetcherOf(v)].count >= provingFetches
}

// Contact is how often a broker was seen to fetch. Brokers fetch the metadata log too.
type Contact int

// The values of Contact, from the worst to the best.
const (
	Silent      Contact = iota // it is not proven, and we have watched for VoterLag without a fetch
	NotFetched                 // it has not fetched yet
	FetchedOnce                // it has fetched once
	Proven
)

// Broker returns how often a broker was seen to fetch.
func (p *Liveness) Broker(id kafka.BrokerID) Contact {
	count, last := 0, p.began
	for who, f := range p.fetches { // any order gives the same maxima
		if who.id == int32(id) {
			count, last = max(count, f.count), max(last, f.last)
		}
	}
	switch {
	case count >= provingFetches || int32(id) == p.newest.LeaderID:
		return Proven
	case p.now-last > VoterLag.Milliseconds():
		return Silent
	case count > 0:
		return FetchedOnce
	}
	return NotFetched
}
