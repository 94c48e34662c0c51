package raftloop

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strconv"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// QuorumStateFile is the name of the file that contains the epoch, leader and vote.
const QuorumStateFile = "quorum-state"

// maxQuorumState limits the size of the file we read. A voter takes about 20 bytes.
const maxQuorumState = 1 << 20

// AppendQuorumState appends the file's only line to dst. While kraft.version is 0, it writes
// version 0 of the format, which contains the voters' ids. After that, it writes version 1, which
// contains the directory of the node that received the vote.
func AppendQuorumState(dst []byte, e raft.Election) []byte {
	s := schema.NewQuorumStateData()
	s.LeaderID, s.LeaderEpoch, s.VotedID = int32(e.Leader), int32(e.Epoch), int32(e.Voted.ID)
	version := int16(0)
	if e.KRaftVersion > 0 {
		version = 1
		s.VotedDirectoryID = e.Voted.Directory
	} else {
		for _, id := range e.Voters {
			s.CurrentVoters = append(s.CurrentVoters, schema.QuorumStateDataVoter{VoterID: int32(id)})
		}
	}
	dst = s.AppendJSON(dst, version)
	dst = dst[:len(dst)-1]
	// Kafka ignores the following four fields.
	if e.Joined {
		dst = append(dst, `,"joined":true`...)
	}
	if e.CatchingUp {
		dst = append(dst, `,"catchingUp":true`...)
	}
	if e.TornLog {
		dst = append(dst, `,"tornLog":true`...)
	}
	if e.Committed > 0 {
		dst = fmt.Appendf(dst, `,"committed":%d`, e.Committed)
	}
	return fmt.Appendf(dst, `,"data_version":%d}`, version)
}

// mandatoryFields has the fields that Kafka requires in each version of the file. A node must not
// take a damaged votedId for no vote.
var mandatoryFields = [][]string{
	{"clusterId", "leaderId", "leaderEpoch", "votedId", "appliedOffset", "currentVoters"},
	{"leaderId", "leaderEpoch", "votedId", "votedDirectoryId"},
}

// ParseQuorumState parses the content of the file.
func ParseQuorumState(data []byte) (raft.Election, error) {
	var s struct {
		DataVersion      *int16  `json:"data_version"`
		LeaderID         int32   `json:"leaderId"`
		LeaderEpoch      *int32  `json:"leaderEpoch"`
		VotedID          *int32  `json:"votedId"`
		VotedDirectoryID *string `json:"votedDirectoryId"`
		CatchingUp       bool    `json:"catchingUp"`
		TornLog          bool    `json:"tornLog"`
		Joined           bool    `json:"joined"`
		Committed        int64   `json:"committed"`
		CurrentVoters    []struct {
			VoterID int32 `json:"voterId"`
		} `json:"currentVoters"`
	}
	s.LeaderID = int32(kafka.NoBroker)
	d := json.NewDecoder(bytes.NewReader(data))
	if err := d.Decode(&s); err != nil {
		return raft.Election{}, err
	}
	if s.DataVersion == nil || *s.DataVersion < 0 {
		return raft.Election{}, errors.New("data_version is missing or negative")
	}
	if *s.DataVersion > 1 {
		return raft.Election{}, fmt.Errorf("data_version: %w", &logfile.VersionError{Version: strconv.Itoa(int(*s.DataVersion))})
	}
	for _, name := range mandatoryFields[*s.DataVersion] {
		if !bytes.Contains(data, []byte(`"`+name+`"`)) {
			return raft.Election{}, fmt.Errorf("%s is missing", name)
		}
	}
	if s.LeaderEpoch == nil || *s.LeaderEpoch < 0 {
		return raft.Election{}, errors.New("leaderEpoch is missing or negative")
	}
	e := raft.Election{Epoch: kafka.LeaderEpoch(*s.LeaderEpoch), Leader: kafka.BrokerID(s.LeaderID), KRaftVersion: *s.DataVersion,
		Joined: s.Joined, CatchingUp: s.CatchingUp, TornLog: s.TornLog, Committed: max(s.Committed, 0)}
	e.Voted.ID = kafka.NoBroker
	if s.VotedID != nil {
		e.Voted.ID = kafka.BrokerID(*s.VotedID)
	}
	if s.VotedDirectoryID != nil && e.Voted.ID != kafka.NoBroker {
		id, err := kafka.ParseUUID(*s.VotedDirectoryID)
		if err != nil {
			return raft.Election{}, fmt.Errorf("votedDirectoryId: %w", err)
		}
		e.Voted.Directory = id
	}
	for _, v := range s.CurrentVoters {
		e.Voters = append(e.Voters, kafka.BrokerID(v.VoterID))
	}
	return e, nil
}

// ReadQuorumState reads the file in the directory __cluster_metadata-0. The result is NoElection if
// there is none.
func ReadQuorumState(fsys vfs.FS, dir string) (raft.Election, error) {
	name := dir + "/" + QuorumStateFile
	data, err := fsys.ReadFile(name, maxQuorumState)
	if errors.Is(err, fs.ErrNotExist) {
		return raft.NoElection, nil
	}
	if err != nil {
		return raft.Election{}, fmt.Errorf("read %s: %w", name, err)
	}
	e, err := ParseQuorumState(data)
	if err != nil {
		return raft.Election{}, logfile.Corrupt(name, err)
	}
	return e, nil
}
