package replica

// Before an election that may lose records, the controller asks the brokers where their logs end.
// But Kafka's controllers never connect to a broker, so many have neither a login nor a route for
// that. The broker therefore also describes its leaderless replicas in its heartbeats.

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/storage"
)

// leaderless has this broker's partitions without a leader. Set.changing guards it.
type leaderless struct {
	partitions map[kafka.TopicPartition]bool // may contain some that have a leader again
	reported   []byte                        // the last argument of Options.LogEnds
}

// Review ends the waits whose time is up, and reports the replicas that have become whole. Call it
// about once a second.
func (s *Set) Review(now time.Time) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.finishRemovals(func(m *removal) bool { return !m.dir.holdsUpRemovals() })
	s.reviewIncomplete(now)
	s.reportLogEnds()
}

// leaderlessState returns a partition that has a replica on this broker and no leader, or nil.
func (s *Set) leaderlessState(tp kafka.TopicPartition) (*metadata.Topic, *metadata.Partition) {
	if t := s.Image().Topic(tp.Topic); t != nil {
		if p, ok := t.Partition(tp.Partition); ok && p.Leader == kafka.NoBroker && p.HasReplica(s.opts.ID) {
			return t, &p
		}
	}
	return nil, nil
}

func (s *Set) reportLogEnds() {
	var report []byte
	for _, tp := range slices.SortedFunc(maps.Keys(s.leaderless.partitions), comparePartitions) {
		t, p := s.leaderlessState(tp)
		if p == nil {
			delete(s.leaderless.partitions, tp)
			continue
		}
		e := extension.LogEnd{TopicIDPartition: kafka.TopicIDPartition{TopicID: t.ID, Partition: tp.Partition}, LeaderEpoch: p.LeaderEpoch, End: kafka.NoOffset}
		if r, _ := s.Lookup(tp.Topic, tp.Partition); r != nil && r.role.Load().offline == nil {
			e.End, e.Epochs = r.Log().EndOffset(), lastEpochs(r.Log())
		} else if !s.awaitsOldDisk(tp) {
			continue
		}
		// The others follow when these have a leader.
		if longer := e.AppendTo(report); len(longer) <= extension.MaxLogEndsBytes {
			report = longer
		}
	}
	if s.opts.LogEnds != nil && !bytes.Equal(report, s.leaderless.reported) {
		s.leaderless.reported = report
		s.opts.LogEnds(report)
	}
}

func lastEpochs(log *storage.Log) (last []extension.EpochEnd) {
	end := log.EndOffset()
	for _, e := range slices.Backward(log.Epochs()) {
		if hasRecords := max(e.Start, log.LogStartOffset()) < end; hasRecords && len(last) < extension.MaxEpochEnds {
			last, end = append(last, extension.EpochEnd{Epoch: e.Epoch, End: end}), e.Start
		}
	}
	slices.Reverse(last)
	return last
}

// awaitsOldDisk reports whether a replica has no log, because log.dirs no longer has its directory.
func (s *Set) awaitsOldDisk(tp kafka.TopicPartition) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return errors.As(s.absent[tp], new(*missingDirError)) && len(s.offlineDirs()) == 0
}

// AcceptLoss prepares an operator's unclean election under Kafka's controllers. They elect no
// replica that lacks records or its directory, so the broker reports this one as whole. AcceptLoss
// returns false if nothing changes.
func (s *Set) AcceptLoss(now time.Time, tp kafka.TopicPartition, epoch kafka.LeaderEpoch) bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	t, p := s.leaderlessState(tp)
	if p == nil || p.LeaderEpoch != epoch || candidacy.AllControllersCompare(s.Image()) {
		return false
	}
	if s.awaitsOldDisk(tp) {
		// The broker creates a log for a replica without a directory, once the metadata shows that.
		s.report().unplaced(kafka.TopicIDPartition{TopicID: t.ID, Partition: tp.Partition})
		return true
	}
	r, _ := s.Lookup(tp.Topic, tp.Partition)
	if s.incomplete[r] == nil || r.role.Load().offline != nil {
		return false
	}
	s.stepIncomplete(now, r, p)
	s.incomplete[r].End()
	s.assign(r, s.dirOf(r.Log()), p)
	return true
}
