package raft

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// ControlRecord is a control record in the metadata log that is written and read by the protocol
// itself: LeaderChange, KRaftVersion or Voters.
type ControlRecord interface{ control() }

// LeaderChange is the first record of each epoch. It names the leader, the voters, and the voters
// that voted for the leader.
type LeaderChange struct {
	Leader   kafka.BrokerID
	Voters   []ReplicaKey
	Granting []ReplicaKey
}

// KRaftVersion sets the feature kraft.version. At 0, the voters come from the configuration; at 1,
// from a Voters record.
type KRaftVersion int16

// Voters sets the voter set. It takes effect when it is appended, not when it is committed.
type Voters struct{ Set VoterSet }

func (LeaderChange) control() {}
func (KRaftVersion) control() {}
func (Voters) control()       {}

// ControlAt is a control record and its offset in the log. Records from a snapshot are assigned the
// offset of the snapshot's last record.
type ControlAt struct {
	Offset kafka.Offset
	Record ControlRecord
}

// Election is the content of the file quorum-state.
type Election struct {
	Epoch  kafka.LeaderEpoch
	Leader kafka.BrokerID // NoBroker if unknown
	// Voted is the replica that this node voted for in Epoch. Its ID is NoBroker if this node did
	// not vote.
	Voted ReplicaKey
	// KRaftVersion determines the file's format. At 0, the file contains the voters' ids; at 1 and
	// above, it contains the directory of Voted instead.
	KRaftVersion int16
	Voters       []kafka.BrokerID
	// CatchingUp means that this voter has lost its vote, or records that it had acknowledged. See
	// catchup.go.
	CatchingUp bool
	// TornLog means that a power failure may have destroyed the last records that this voter had
	// acknowledged. See torn.go.
	TornLog bool
	// HadOthers means that quorum-state shows that there were other voters. It isn't written.
	HadOthers bool
	// VoteLost means that there was no quorum-state, although the log has records.
	VoteLost bool
	// Committed is the high watermark when the file was written, or 0. It protects committed
	// records after a restart, before the replica learns the high watermark from a leader.
	Committed kafka.Offset
	// Joined means that this replica is or was a voter, so AutoJoin doesn't add it again. It is
	// only recorded with AutoJoin.
	Joined bool
}

// NoElection represents a file that does not exist yet. Like Kafka, the replica writes the file
// before it sends anything.
var NoElection = Election{Epoch: -1, Leader: kafka.NoBroker, Voted: ReplicaKey{ID: kafka.NoBroker}}

// Types of control records, in their keys.
const (
	TypeLeaderChange = 2
	TypeKRaftVersion = 5
	TypeVoters       = 6
)

// EncodeControl returns a control record's type, which goes into the record's key, and its value.
// It writes version 0 of every record, as Kafka does.
func EncodeControl(c ControlRecord) (typ int16, value []byte) {
	var err error
	switch c := c.(type) {
	case LeaderChange:
		m := schema.NewLeaderChangeMessage()
		m.LeaderID = int32(c.Leader)
		for _, v := range c.Voters {
			m.Voters = append(m.Voters, schema.LeaderChangeMessageVoter{VoterID: int32(v.ID)})
		}
		for _, v := range c.Granting {
			m.GrantingVoters = append(m.GrantingVoters, schema.LeaderChangeMessageVoter{VoterID: int32(v.ID)})
		}
		typ = TypeLeaderChange
		value, err = m.AppendTo(nil, 0)
	case KRaftVersion:
		m := schema.NewKRaftVersionRecord()
		m.KRaftVersion = int16(c)
		typ = TypeKRaftVersion
		value, err = m.AppendTo(nil, 0)
	case Voters:
		m := schema.NewVotersRecord()
		for _, v := range c.Set.Voters() {
			r := schema.VotersRecordVoter{VoterID: int32(v.Key.ID), VoterDirectoryID: v.Key.Directory}
			for _, e := range v.Endpoints {
				r.Endpoints = append(r.Endpoints, schema.VotersRecordEndpoint{Name: e.Listener, Host: e.Host, Port: e.Port})
			}
			r.KRaftVersionFeature.MinSupportedVersion, r.KRaftVersionFeature.MaxSupportedVersion = v.MinKRaft, v.MaxKRaft
			m.Voters = append(m.Voters, r)
		}
		typ = TypeVoters
		value, err = m.AppendTo(nil, 0)
	}
	if err != nil {
		panic(err) // a field that version 0 lacks; there is none
	}
	return typ, value
}

// DecodeControl reads a control record and returns nil for any type other than the three above.
func DecodeControl(typ int16, value []byte) (ControlRecord, error) {
	switch typ {
	case TypeLeaderChange:
		m := schema.NewLeaderChangeMessage()
		if err := decode(m, value, 1); err != nil {
			return nil, fmt.Errorf("leader change record: %w", err)
		}
		c := LeaderChange{Leader: kafka.BrokerID(m.LeaderID)}
		for _, v := range m.Voters {
			c.Voters = append(c.Voters, ReplicaKey{ID: kafka.BrokerID(v.VoterID), Directory: v.VoterDirectoryID})
		}
		for _, v := range m.GrantingVoters {
			c.Granting = append(c.Granting, ReplicaKey{ID: kafka.BrokerID(v.VoterID), Directory: v.VoterDirectoryID})
		}
		return c, nil
	case TypeKRaftVersion:
		m := schema.NewKRaftVersionRecord()
		if err := decode(m, value, 0); err != nil {
			return nil, fmt.Errorf("kraft version record: %w", err)
		}
		return KRaftVersion(m.KRaftVersion), nil
	case TypeVoters:
		m := schema.NewVotersRecord()
		if err := decode(m, value, 0); err != nil {
			return nil, fmt.Errorf("voters record: %w", err)
		}
		var set VoterSet
		for _, v := range m.Voters {
			w := Voter{Key: ReplicaKey{kafka.BrokerID(v.VoterID), v.VoterDirectoryID},
				MinKRaft: v.KRaftVersionFeature.MinSupportedVersion, MaxKRaft: v.KRaftVersionFeature.MaxSupportedVersion}
			for _, e := range v.Endpoints {
				w.Endpoints = append(w.Endpoints, Endpoint{e.Name, e.Host, e.Port})
			}
			set = set.With(w)
		}
		return Voters{set}, nil
	}
	return nil, nil
}

// decode reads a message that begins with its own version and reads versions above max as max.
func decode(m interface {
	ReadFrom(src []byte, version int16) ([]byte, error)
}, value []byte, max int16) error {
	if len(value) < 2 {
		return fmt.Errorf("%d bytes", len(value))
	}
	version := int16(value[0])<<8 | int16(value[1])
	// Newer versions only add tagged fields to the ones read here. Kafka also reads them at the
	// highest version it knows.
	_, err := m.ReadFrom(value, min(version, max))
	return err
}
