package raft

import (
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// ReplicaKey identifies a replica of the quorum by its node id and its metadata directory. A zero
// Directory matches any directory. It is used if the directory is unknown, as with
// controller.quorum.voters.
type ReplicaKey struct {
	ID        kafka.BrokerID
	Directory kafka.DirectoryID
}

// Matches reports whether k, as written in a voter set, refers to the replica other.
func (k ReplicaKey) Matches(other ReplicaKey) bool {
	return k.ID == other.ID && (k.Directory.IsZero() || k.Directory == other.Directory)
}

// Endpoint is the address of a voter for one listener.
type Endpoint struct {
	Listener string
	Host     string
	Port     uint16
}

// Node is the receiver of a message. Bootstrap servers are assigned ids from -2 downwards because
// their real ids are unknown.
type Node struct {
	ID   kafka.BrokerID
	Host string
	Port uint16
}

// Voter is one member of a VoterSet.
type Voter struct {
	Key       ReplicaKey
	Endpoints []Endpoint
	// MinKRaft and MaxKRaft are the lowest and highest kraft.version that the voter's software
	// supports.
	MinKRaft, MaxKRaft int16
}

func endpointOf(es []Endpoint, listener string) (Endpoint, bool) {
	for _, e := range es {
		if strings.EqualFold(e.Listener, listener) {
			return e, true
		}
	}
	return Endpoint{}, false
}

// VoterSet is an immutable set of voters, in ascending order of id. Changing it returns a new set.
type VoterSet struct{ voters []Voter }

// NewVoterSet returns a set of these voters. If several have the same id, the last one counts.
func NewVoterSet(voters ...Voter) VoterSet {
	var s VoterSet
	for _, v := range voters {
		s = s.With(v)
	}
	return s
}

// Len returns the number of voters.
func (s VoterSet) Len() int { return len(s.voters) }

// Only reports whether the node is the only voter.
func (s VoterSet) Only(id kafka.BrokerID) bool { return len(s.voters) == 1 && s.voters[0].Key.ID == id }

// Voters returns the voters in ascending order of id. The caller must not change the slice.
func (s VoterSet) Voters() []Voter { return s.voters }

// Get returns the voter with that id.
func (s VoterSet) Get(id kafka.BrokerID) (Voter, bool) {
	i, ok := s.find(id)
	if !ok {
		return Voter{}, false
	}
	return s.voters[i], true
}

func (s VoterSet) find(id kafka.BrokerID) (int, bool) {
	return slices.BinarySearchFunc(s.voters, id, func(v Voter, id kafka.BrokerID) int { return int(v.Key.ID) - int(id) })
}

// Contains reports whether the replica k is a voter, which requires that its directory matches too.
func (s VoterSet) Contains(k ReplicaKey) bool {
	v, ok := s.Get(k.ID)
	return ok && v.Key.Matches(k)
}

// Node returns the address at which a voter serves the given listener.
func (s VoterSet) Node(id kafka.BrokerID, listener string) (Node, bool) {
	v, ok := s.Get(id)
	if !ok {
		return Node{}, false
	}
	e, ok := endpointOf(v.Endpoints, listener)
	return Node{id, e.Host, e.Port}, ok
}

// With returns the set with v added, replacing any existing voter with the same id.
func (s VoterSet) With(v Voter) VoterSet {
	out := slices.Clone(s.voters)
	if i, ok := s.find(v.Key.ID); ok {
		out[i] = v
	} else {
		out = slices.Insert(out, i, v)
	}
	return VoterSet{out}
}

// Without returns the set without the voter with that id.
func (s VoterSet) Without(id kafka.BrokerID) VoterSet {
	out := slices.Clone(s.voters)
	if i, ok := s.find(id); ok {
		out = slices.Delete(out, i, i+1)
	}
	return VoterSet{out}
}

// Equal compares members, endpoints and versions, ignoring the order of the endpoints because Kafka
// writes them in the order of a hash map.
func (s VoterSet) Equal(o VoterSet) bool {
	return slices.EqualFunc(s.voters, o.voters, func(a, b Voter) bool { return a.equal(b) })
}

func (v Voter) equal(o Voter) bool {
	return v.Key == o.Key && v.MinKRaft == o.MinKRaft && v.MaxKRaft == o.MaxKRaft && len(v.Endpoints) == len(o.Endpoints) &&
		!slices.ContainsFunc(v.Endpoints, func(e Endpoint) bool { return !slices.Contains(o.Endpoints, e) })
}

// String returns the set in the format of Kafka's messages.
func (s VoterSet) String() string {
	var b strings.Builder
	b.WriteByte('[')
	for i, v := range s.voters {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(v.Key.String())
	}
	b.WriteByte(']')
	return b.String()
}

// String returns the key in the format of Kafka's messages.
func (k ReplicaKey) String() string {
	directory := "<undefined>"
	if !k.Directory.IsZero() {
		directory = k.Directory.String()
	}
	return "ReplicaKey(id=" + strconv.Itoa(int(k.ID)) + ", directoryId=" + directory + ")"
}
