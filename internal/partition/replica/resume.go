package replica

// highwater tiered resume lets a partition that has lost all its logs go on after its uploaded
// records. One replica begins after them, as a new follower does, and aborts the transactions that
// are open there. The others then follow it.
//
// That replica is the leader, if the partition has already started empty. Otherwise the partition
// has no leader, and the log is synced before the controller hears of it. Either way nobody else
// writes in the current leader epoch, so the markers get that one.
//
// A leader that is held (hold.go) may have a log that ends before the uploads. It gives that up
// like a follower that skips ahead: only if the store has all its records.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
)

// resumption is one attempt. It holds Set.changing.
type resumption struct {
	*Set
	now     time.Time
	topic   *metadata.Topic
	tp      kafka.TopicPartition
	state   metadata.Partition
	replica *Replica     // nil on a new disk
	end     kafka.Offset // of its log
}

var errHasRecords = errors.New("its log has records")

// Resume describes a replica, and carries out the order if there is one. It doesn't wait for remote
// storage.
func (s *Set) Resume(now time.Time, q tieredmsg.Resume) (a tieredmsg.Resumption) {
	s.changing.Lock()
	defer s.changing.Unlock()
	u, err := s.newResumption(now, q)
	if err == nil && u.replica != nil {
		u.end = u.replica.Log().EndOffset()
		a.Start, a.End, a.Held = u.replica.Log().LogStartOffset(), u.end, u.replica.Hold().Refuses()
	}
	if err == nil && q.After != nil && q.LeaderEpoch == u.state.LeaderEpoch {
		err = u.run(*q.After)
		a.Done = err == nil
	}
	if a.Done && u.replica != nil {
		u.replica.lostEnd = nil
		u.replica.acceptLoss() // the operator may have left out the last uploads
	}
	if err != nil && !errors.As(err, new(*Wait)) {
		a.Error = err.Error()
	}
	return a
}

func (s *Set) newResumption(now time.Time, q tieredmsg.Resume) (*resumption, error) {
	r, err := s.LookupID(q.TopicID, q.Partition)
	t := s.Image().TopicByID(q.TopicID)
	if t == nil {
		return nil, errors.New("it doesn't know the topic")
	}
	u := &resumption{Set: s, now: now, topic: t, tp: kafka.TopicPartition{Topic: t.Name, Partition: q.Partition}, replica: r}
	u.state, _ = t.Partition(q.Partition)
	if r != nil {
		return u, r.role.Load().offline
	}
	if s.dirs.AwaitsOldDisk(u.tp) {
		return u, nil
	}
	return nil, err
}

func (u *resumption) run(at tieredmsg.ResumePoint) error {
	if u.replica != nil && hasResumed(u.replica.Log(), at) {
		return nil
	}
	config := u.opts.Config(u.Image(), u.topic.Name).Log
	if err := u.check(at, &config); err != nil {
		return err
	}
	prefix, err := u.prefix(at)
	if err != nil {
		return err
	}
	if u.replica != nil {
		err = u.replaceLog(prefix)
	} else {
		err = u.createLog(prefix, config)
	}
	if err == nil {
		u.opts.Note("partition goes on after its uploaded records", u.tp, fmt.Errorf("it starts at offset %d, and any records from offset %d on are lost", prefix.Start, prefix.End))
	}
	if err == nil && u.replica != nil {
		u.replica.forgetEnd() // of the log that it had
		u.replica.suspectEnd(anyEnd)
	}
	u.applyTopic(u.now, u.Image(), u.topic, func(yield func(int32, metadata.Partition) bool) { yield(u.tp.Partition, u.state) })
	u.reportLogEnds()
	return err
}

// hasResumed recognizes a repeated order. Retention may have passed all uploaded records since.
func hasResumed(log *storage.Log, at tieredmsg.ResumePoint) bool {
	epoch, _ := log.EpochAt(at.Last)
	return log.EndOffset() > at.Last && (epoch == at.LastEpoch || log.LogStartOffset() > at.Last)
}

func hasRecords(log *storage.Log) bool { return log.LogStartOffset() < log.EndOffset() }

func (u *resumption) check(at tieredmsg.ResumePoint, c *storage.Config) error {
	switch p := &u.state; {
	case at.Start < 0 || at.Last < 0 || at.Start-1 > at.Last:
		return errors.New("the offsets are impossible")
	case c.Tier.Mode != storage.TierOn:
		return errors.New("the topic isn't tiered")
	case p.Leader != kafka.NoBroker && p.Leader != u.opts.ID:
		return fmt.Errorf("broker %d leads the partition", p.Leader)
	case at.LastEpoch >= p.LeaderEpoch:
		return fmt.Errorf("the uploads have leader epoch %d, but the partition is only in epoch %d; its leader asks the controller for a higher one, so try again; with Kafka's controllers, restart that broker until the epoch is higher", at.LastEpoch, p.LeaderEpoch)
	case u.replica == nil:
		return nil
	case hasRecords(u.replica.Log()) && !u.replica.Hold().Refuses():
		return errHasRecords
	case hasRecords(u.replica.Log()) && at.Last < u.end:
		return fmt.Errorf("its log has records up to offset %d; choose offsets that end after that", u.end-1)
	case u.replica.movesTo() != nil:
		return errors.New("its replica is moving to another log directory; try again")
	}
	return nil
}

func (u *resumption) prefix(at tieredmsg.ResumePoint) (*storage.Prefix, error) {
	q := PrefixQuery{
		Partition: u.tp, TopicID: u.topic.ID, At: Position{LeaderEpoch: u.state.LeaderEpoch}, Start: min(at.Start, at.Last),
		Gone: kafka.OffsetAndEpoch{Offset: at.Last, Epoch: at.LastEpoch}, Uploaded: kafka.OffsetAndEpoch{Offset: kafka.NoOffset},
	}
	replaces := u.replica != nil && hasRecords(u.replica.Log())
	if replaces {
		q.Has, q.At.Offset = u.replica.Log().LocalStartOffset(), u.end
	}
	p, err := u.Remote().Prefix(q)
	if err != nil {
		return nil, err
	}
	if p.Start != q.Start || p.End != at.Last+1 || p.Epochs[len(p.Epochs)-1].Epoch != at.LastEpoch {
		return nil, new(Wait) // it was the answer to an earlier order
	}
	if replaces && u.end > at.Start && !continues(p, u.replica.Log()) {
		return nil, errors.New("its log has records that the uploads lack; highwater tiered diverged saves the uploads")
	}
	p.Start = at.Start
	return p, nil
}

// continues reports whether a prefix has the last record of a log, and so all before it.
func continues(p *storage.Prefix, log *storage.Log) bool {
	last := log.EndOffset() - 1
	own, _ := log.EpochAt(last)
	for _, e := range slices.Backward(p.Epochs) {
		if e.Start <= last {
			return e.Epoch == own
		}
	}
	return false
}

// replaceLog first lets a leader resign, so that no producer comes in between.
func (u *resumption) replaceLog(prefix *storage.Prefix) error {
	r, epoch := u.replica, u.state.LeaderEpoch
	r.Follow(replication.Partition{Leader: kafka.NoBroker, LeaderEpoch: epoch})
	r.markedIn.Store(int32(epoch))
	return r.step(func(*after) error {
		if r.Log().EndOffset() != u.end {
			return errHasRecords
		}
		if err := u.begin(r.Log(), prefix); err != nil {
			return r.logErrorLocked(err)
		}
		r.followHighWatermarkLocked(r.Log(), prefix.End)
		return nil
	})
}

func (u *resumption) createLog(prefix *storage.Prefix, c storage.Config) error {
	anywhere := &metadata.Partition{Replicas: []kafka.BrokerID{u.opts.ID}, Directories: []kafka.DirectoryID{kafka.DirUnassigned}}
	dirs, err := u.dirs.Candidates(u.tp, anywhere)
	if err != nil {
		return err
	}
	log, err := dirs[0].Create(u.tp, u.topic.ID, c, u.now)
	if err != nil {
		return err
	}
	u.dirs.SetAbsent(u.tp, nil)
	return u.begin(log, prefix)
}

// begin lets an empty log continue a prefix, and aborts its open transactions.
func (u *resumption) begin(log *storage.Log, prefix *storage.Prefix) error {
	if err := log.Tier().StartAfter(prefix, u.now); err != nil {
		return err
	}
	for _, p := range log.Producers() {
		if p.CurrentTxnFirstOffset < 0 {
			continue
		}
		abort := record.Marker{Type: record.Abort, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
		marker := record.MarkerBatch(0, kafka.NoLeaderEpoch, u.now.UnixMilli(), p.ProducerID, p.ProducerEpoch, abort)
		if err := appendOwn(log, u.now, u.state.LeaderEpoch, marker); err != nil {
			return err
		}
	}
	if err := log.Flush(log.EndOffset()); err != nil {
		return err
	}
	u.ledger.EndProbation(kafka.TopicIDPartition{TopicID: u.topic.ID, Partition: u.tp.Partition})
	// The command has named what is lost, and the uploads have the rest.
	_, _ = log.Dir().Losses().Acknowledge(func(l loss.Loss) bool { // otherwise the report stays
		isEnd := l.Cause == loss.SyncedEnd || l.Cause == loss.Unsynced
		return isEnd && l.TopicID == u.topic.ID && l.Partition == u.tp.Partition && l.First >= u.end
	})
	return log.Health().AcceptEnd()
}
