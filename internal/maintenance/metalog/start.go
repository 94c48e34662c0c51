package metalog

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
)

// Start describes a node that is about to open its metadata log.
type Start struct {
	ID         kafka.BrokerID
	ClusterID  string
	Controller bool
	Voters     []kafka.BrokerID // controller.quorum.voters
	// Others has the addresses from which the node would fetch the metadata if it had none.
	Others []raft.Node
	Files  Files
	Warn   func(msg string, args ...any)
}

// Files reads a metadata log that isn't open. raftloop.Stored implements it, and explains the
// methods.
type Files interface {
	Path() string
	Contents() (records, snapshot, formatted bool, err error)
	FirstVoters() raft.VoterSet
	NamesTopics() bool
	NamesBrokerBesides(id kafka.BrokerID) bool
	QuorumState() (raft.Election, error)
	SampleBatch(committed kafka.Offset) (record.Batch, error)
	BatchAfter(offset kafka.Offset) (record.Batch, error)
	IsDamage(err error) bool
}

// OnlyCopyError refuses a start, because no other controller has the metadata that is lost.
type OnlyCopyError struct{ error }

// SoleVoter reports whether this node is the only voter, in which case no other node has the
// metadata.
func (s *Start) SoleVoter() bool { return s.beginsAlone() && !s.othersJoined() }

// beginsAlone reports whether this node would be the only voter if its log were empty.
//
// The voters of a dynamic quorum are in the log, which may be lost. The checkpoint from the format
// command contains the first voters. A node that is the only one of them would lead with that
// checkpoint alone, even if others have joined later. Without the checkpoint, a node can't lead. It
// then counts as alone if the configuration names no other controller to fetch from.
func (s *Start) beginsAlone() bool {
	if len(s.Voters) > 0 {
		return s.Controller && len(s.Voters) == 1 && s.Voters[0] == s.ID
	}
	if first := s.Files.FirstVoters(); first.Len() > 0 {
		return s.Controller && first.Only(s.ID)
	}
	return s.Controller && len(s.Others) == 0
}

// othersJoined reports whether this node has committed records together with other voters, and can
// ask one. The only voter saves no high watermark.
func (s *Start) othersJoined() bool {
	e, err := s.Files.QuorumState()
	return err == nil && e.Committed > 0 && len(s.Others) > 0
}

// Lost reports whether the log has neither records nor a snapshot although it must have had some.
// Any of three signs proves that: its recovery point synced is above 0, dirs have partitions that
// no other controller could know about, or a controller lacks the bootstrap records too, which the
// format command writes. The error is an OnlyCopyError, or one of the disk.
//
// A log written by Kafka has no recovery point, so opening it truncates it at the first damaged
// batch. If no topics remain after that, the log counts as lost too.
func (s *Start) Lost(synced kafka.Offset, dirs []*storage.Dir) (bool, error) {
	records, snapshot, formatted, err := s.Files.Contents()
	switch {
	case err != nil, snapshot, records && synced > 0:
		return false, err // opening the log will reveal its contents
	case synced > 0:
		return true, s.lost("has no records, but everything below offset %d was synced there", synced)
	case !s.beginsAlone():
		if records || formatted || !s.Controller {
			return false, nil
		}
		return true, s.lost("has neither records nor the checkpoint that the format command writes")
	}
	switch partition := anyPartition(dirs); {
	case partition == "":
	case !records:
		return true, s.lost("has no records, but there are partitions, such as %s, that no other controller can know about", partition)
	case !s.Files.NamesTopics():
		return true, s.lost("is damaged, and no topic is left in it, but there are partitions, such as %s, that no other controller can know about", partition)
	}
	return false, nil
}

func (s *Start) lost(format string, args ...any) error {
	reason := fmt.Errorf("%s %s", s.Files.Path(), fmt.Sprintf(format, args...))
	return s.fetchOrRefuse("metadata log is lost; fetching the metadata from the other controllers", reason)
}

// Shortened reports whether the opened log ends before the offset up to which it was synced. The
// error is an OnlyCopyError.
//
// A torn end counts only if the operator must fetch it: raft/torn.go protects the copies of other
// voters, and without other brokers there is no copy.
func (s *Start) Shortened(end, synced kafka.Offset, torn bool) (bool, error) {
	if end >= synced {
		return false, nil
	}
	cause := "a file is missing or truncated"
	if torn {
		if !s.SoleVoter() || !s.Files.NamesBrokerBesides(s.ID) {
			return false, nil
		}
		cause = "a power failure has destroyed the last sector"
	}
	reason := fmt.Errorf("the log in %s ends at offset %d, but everything below %d was synced: %s", s.Files.Path(), end, synced, cause)
	return true, s.fetchOrRefuse("metadata log lacks records; fetching them from the other controllers", reason)
}

func (s *Start) fetchOrRefuse(warning string, reason error) error {
	if s.SoleVoter() {
		return OnlyCopyError{reason}
	}
	s.Warn(warning, "reason", reason)
	return nil
}

// anyPartition returns the path of a partition, or "" if there is none.
func anyPartition(dirs []*storage.Dir) string {
	for _, d := range dirs {
		parts, err := d.Partitions()
		if err != nil {
			continue // a broker has rejected foreign directories earlier
		}
		for _, p := range parts {
			if p.Kind == logfile.Current {
				return d.Path() + "/" + p.Name
			}
		}
	}
	return ""
}
