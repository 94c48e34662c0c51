package replica

// Package scrub finds and repairs damage in the logs. This file has what it needs from a replica,
// and what the replica's readers and the tools see of it.

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/placement"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
)

// damage is the part of a Replica that concerns damaged records.
type damage struct {
	findings atomic.Pointer[[]repair.Finding]
	hopeless atomic.Bool // waiting for a repair is of no use to readers
	noted    atomic.Bool // a reader's error has been reported
	skip     atomic.Pointer[repair.Span]
	// lastRead has one more than the offset of the last read, for consumers and by follower.
	lastRead [4]atomic.Int64
	earlier  [2]atomic.Int64 // the consumers' values before that
}

// refuseDamaged converts the error for a corrupt batch into one for the reader. Readers of other
// batches aren't affected, so the replica remains online.
//
// Clients give up after CORRUPT_MESSAGE. So while a repair may succeed, they get an error after
// which they look for the leader and try again.
func (r *Replica) refuseDamaged(reader Reader, err error) error {
	if err == nil {
		return nil
	}
	if _, damaged := errors.AsType[*logfile.CorruptError](err); !damaged {
		return err
	}
	// The check reports only damaged batches, not a missing segment.
	if len(r.Findings()) == 0 && !r.damage.noted.Swap(true) {
		r.set.opts.Note("records are damaged, and can't be read from this replica", r.partition, err)
	}
	p, _ := r.state()
	if mayHeal := len(p.Replicas) > 1 || r.Log().Health().HasTears(); mayHeal && !reader.Repairing && !r.damage.hopeless.Load() {
		return kerr.KafkaStorageError.With("%v", err)
	}
	return kerr.CorruptMessage.With("%v", err)
}

// readForFollower reads the log, and passes over damaged offsets that the repair has given up.
func (r *Replica) readForFollower(log *storage.Log, q ReadRequest, limit kafka.Offset) (storage.Slice, error) {
	records, err := log.ReadUndoubted(q.Offset, q.MaxBytes, q.MinOneBatch, limit)
	if damage, ok := errors.AsType[*logfile.CorruptError](err); ok {
		for _, f := range r.Findings() {
			if damage.Known && damage.End == f.Passable.End && q.Offset >= f.Passable.First {
				return log.ReadUndoubted(damage.End, q.MaxBytes, q.MinOneBatch, limit)
			}
		}
	}
	if err := log.CheckFirstBatch(&records, q.LastFetchedEpoch); err != nil {
		records.Release()
		return storage.Slice{}, err
	}
	return records, err
}

// noteRead notices if a reader gets the same records twice in a row, or if a consumer starts over.
// The checksums are verified by the readers, and that is the only way in which they report a wrong
// one. A consumer may have fetched ahead twice before it met that.
func (r *Replica) noteRead(log *storage.Log, reader Reader, offset kafka.Offset) {
	slot := 0
	if reader.Follower >= 0 {
		slot = 1 + int(reader.Follower)%(len(r.damage.lastRead)-1)
	}
	last := r.damage.lastRead[slot].Swap(offset+1) - 1
	second, third := last, last
	if slot == 0 {
		second = r.damage.earlier[0].Swap(last+1) - 1
		third = r.damage.earlier[1].Swap(second+1) - 1
	}
	switch {
	case offset > last || log.Health().RereadPending():
	case offset == last:
		log.Health().NoteRefetch(offset)
	default:
		log.Health().NoteRefetch(last, second, third)
	}
}

// state returns the partition in the newest metadata.
func (r *Replica) state() (metadata.Partition, bool) {
	if t := r.set.Image().TopicByID(r.topicID); t != nil {
		return t.Partition(r.partition.Partition)
	}
	return metadata.Partition{}, false
}

// Lags reports whether the replica is a follower that isn't known to have caught up.
func (r *Replica) Lags() bool {
	p, _ := r.state()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetchedIn != nil && r.fetchedIn.epoch == r.role.Load().epoch {
		return r.lag > 0
	}
	return !p.InISR(r.set.opts.ID)
}

// Findings returns the offsets that the replica can't serve. The caller must not modify them.
func (r *Replica) Findings() []repair.Finding {
	if p := r.damage.findings.Load(); p != nil {
		return *p
	}
	return nil
}

// Findings returns the findings and the missing end of this broker's replica.
func (s *Set) Findings(p kafka.TopicPartition) []repair.Finding {
	r, err := s.Lookup(p.Topic, p.Partition)
	if err != nil {
		return nil
	}
	return slices.Concat(r.Findings(), r.missingEnd())
}

// UpdateFindings lets change edit a copy of the findings, which then replaces them.
func (r *Replica) UpdateFindings(change func([]repair.Finding)) {
	findings := slices.Clone(r.Findings())
	change(findings)
	r.damage.findings.Store(&findings)
}

// SetFindings records the state of the repair. hopeless is set if readers shouldn't wait for it.
func (r *Replica) SetFindings(findings []repair.Finding, hopeless bool) {
	r.damage.findings.Store(&findings)
	r.damage.hopeless.Store(hopeless)
}

// AllowSkip lets the next attempt at a repair drop those offsets of s that are still lost then. It
// returns OFFSET_OUT_OF_RANGE unless s contains a whole lost range.
func (r *Replica) AllowSkip(s repair.Span) error {
	if !slices.ContainsFunc(r.Findings(), func(f repair.Finding) bool { return f.Lost && s.First <= f.First && f.Last < s.End }) {
		return kerr.OffsetOutOfRange
	}
	r.damage.skip.Store(&s)
	return nil
}

// TakeSkip returns the offsets of the last AllowSkip, and forgets them. They are empty if there was
// no such call.
func (r *Replica) TakeSkip() repair.Span {
	if s := r.damage.skip.Swap(nil); s != nil {
		return *s
	}
	return repair.Span{}
}

// StepDown asks the controller for another leader, because this one is damaged, and reports whether
// it did. holders have the damaged records. stuck is set if followers or consumers won't get past
// them under this leader.
//
// The replica is reported as lost, which also takes it out of the ISR. With the next image, it
// reports its directory again and rejoins as a follower.
func (r *Replica) StepDown(holders []kafka.BrokerID, stuck bool) bool {
	spared := false
	r.mu.Lock()
	if l := r.leader; l != nil && r.move == nil && !l.Pending() {
		held := slices.ContainsFunc(holders, func(id kafka.BrokerID) bool { return slices.Contains(l.ISR(), id) })
		othersSuffice := held && l.Suffices(r.set.others(l.ISR()))
		mustGo := stuck && len(l.ISR()) > 1
		spared = othersSuffice || mustGo
	}
	r.mu.Unlock()
	if !spared || !r.set.canReport() {
		return false
	}
	r.resign()
	return true
}

// failures has the replicas that damage has taken offline. Its lock stands alone.
type failures struct {
	mu       sync.Mutex
	replicas []*Replica
}

func (f *failures) add(r *Replica, why error) {
	if errors.As(why, new(*logfile.CorruptError)) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.replicas = append(f.replicas, r)
	}
}

func (f *failures) take() (all []*Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all, f.replicas = f.replicas, nil
	return all
}

// RefuseFailed treats the logs of replicas that damage has taken offline as if the start had
// refused them. They can then be reopened.
func (s *Set) RefuseFailed() {
	for _, r := range s.failures.take() {
		s.refuse(r)
	}
}

func (s *Set) refuse(r *Replica) {
	s.changing.Lock()
	defer s.changing.Unlock()
	l, why := r.Log(), r.role.Load().offline
	if r.Stopped() || l.Dir().Err() != nil {
		return
	}
	_ = l.Flush(l.EndOffset()) // unless the log has failed
	// Recovery may truncate what isn't synced, and no new broker epoch would tell the controller.
	p, _ := r.state()
	safe := len(p.Replicas) <= 1 || l.RecoveryPoint() >= l.EndOffset()
	switch m := s.Membership(r.partition); {
	case m.OutOfSync:
		safe = r.fenceFetches(&p)
	case m.Eligible && safe && l.Health().AwaitsRepair(): // a copy may take its place
		safe = r.fenceFetches(&p)
	}
	if !safe {
		s.failures.add(r, why)
		return
	}
	s.dirs.MarkBroken(r.partition, why)
	s.retire(r)
	l.Dir().RepairQueue().Refuse(l, why)
}

// Reopenable reports whether the log that d has refused is this broker's only one of a replica. It
// also returns the log's configuration.
func (s *Set) Reopenable(d *storage.Dir, p kafka.TopicPartition) (storage.Config, bool) {
	broken := s.dirs.IsBroken(p)
	image := s.Image()
	t := image.Topic(p.Topic)
	if !broken || t == nil || !t.Has(p.Partition) {
		return storage.Config{}, false
	}
	state, _ := t.Partition(p.Partition)
	elsewhere := slices.ContainsFunc(s.Dirs(), func(o *Dir) bool {
		_, exists := o.OfflineTopicID(p)
		return exists != (o.Dir == d)
	})
	return s.opts.Config(image, p.Topic).Log, state.HasReplica(s.opts.ID) && !elsewhere
}

// Retired reports whether an operator has given up another broker's replica, by unregistering that
// broker. In a migration or a recovered quorum it may never have registered, so a reassignment
// must be removing it too.
func (s *Set) Retired(image *metadata.Image, id kafka.BrokerID, p *metadata.Partition) bool {
	if image.Broker(id) != nil {
		return false
	}
	deletionsHeld := s.opts.HoldsDeletions != nil && s.opts.HoldsDeletions(image)
	recovered := s.awaitsReports(p) || deletionsHeld
	mayBeUnknown := recovered || image.ZkMigration().Running()
	return !mayBeUnknown || slices.Contains(p.Removing, id)
}

// Membership says how much a partition needs this broker's replica.
type Membership struct {
	Leader     kafka.BrokerID
	ISR        []kafka.BrokerID
	CleanSince kafka.LeaderEpoch // of the last unclean election
	Position   int               // of this broker among the replicas
	Follows    bool              // another broker leads
	// AwaitsFollowers is set if it leads, and the ISR has no other member, or too few to commit.
	AwaitsFollowers bool
	// Whole has the other replicas that are online, and not known to lack records.
	Whole []kafka.BrokerID
	// LeaderIncomplete is set if the leader was elected although it lacks records.
	LeaderIncomplete bool
	// OthersMeetMinISR is set if another broker leads, and the others in the ISR meet
	// min.insync.replicas. If this one is a member, they must also be in enough racks. It is never
	// set while this one is in the ELR.
	OthersMeetMinISR bool
	// OutOfSync is set if another broker leads, and this one is outside the ISR and the ELR.
	OutOfSync bool
	// Eligible is set if another broker leads, and this one is in the ELR.
	Eligible bool
	// Unelectable is set if it is OutOfSync, or Eligible but reported as lost or incomplete.
	// Kafka's controller keeps such a replica in the ELR, and doesn't elect it.
	Unelectable bool
}

// Membership returns what the newest metadata says about a replica, which need not be online.
func (s *Set) Membership(tp kafka.TopicPartition) Membership {
	image, id := s.Image(), s.opts.ID
	t := image.Topic(tp.Topic)
	if t == nil || !t.Has(tp.Partition) {
		return Membership{Leader: kafka.NoBroker}
	}
	p, _ := t.Partition(tp.Partition)
	others := len(p.ISR)
	if p.InISR(id) {
		others--
	}
	whole := slices.DeleteFunc(slices.Clone(p.Replicas), func(other kafka.BrokerID) bool {
		b := image.Broker(other)
		return other == id || b == nil || b.Fenced || !b.HasDirectory(p.Directory(other))
	})
	follows := p.Leader != kafka.NoBroker && p.Leader != id
	minISR := min(s.opts.Config(image, tp.Topic).MinISR, len(p.Replicas))
	commits := len(p.ISR) >= minISR && s.spans(&p, p.ISR)
	enoughReplicas := others >= minISR
	enoughRacks := !p.InISR(id) || s.spans(&p, s.others(p.ISR))
	inELR := slices.Contains(p.ELR, id)
	replaceable := placement.Replaceable(&p, id)
	barred := p.Directory(id) == kafka.DirLost || p.Incomplete(id)
	return Membership{
		Leader:           p.Leader,
		ISR:              p.ISR,
		CleanSince:       p.CleanSince,
		Position:         slices.Index(p.Replicas, id),
		Follows:          follows,
		AwaitsFollowers:  p.Leader == id && (others == 0 || !commits),
		Whole:            whole,
		LeaderIncomplete: p.Incomplete(p.Leader),
		OthersMeetMinISR: follows && enoughReplicas && enoughRacks && !inELR,
		OutOfSync:        replaceable && !inELR,
		Eligible:         replaceable && inELR,
		Unelectable:      replaceable && (!inELR || barred),
	}
}

// Reopen calls before, and then takes the log that d has refused into service. It returns
// storage.ErrChanged instead if the log is no longer that of a replica of the topic with this id.
func (s *Set) Reopen(now time.Time, d *storage.Dir, p kafka.TopicPartition, id kafka.TopicID, before func() error) (storage.Recovery, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	image := s.Image()
	config, ok := s.Reopenable(d, p)
	if !ok || image.Topic(p.Topic).ID != id {
		return storage.Recovery{}, storage.ErrChanged
	}
	t := image.Topic(p.Topic)
	state, _ := t.Partition(p.Partition)
	// A log that has lost its end must not be elected. After a restart, the controller knows that.
	electable := len(state.Replicas) > 1 && !s.Membership(p).Unelectable
	if short, _ := d.EndsEarly(logfile.PartitionDir{Name: p.String(), Partition: p}); short && electable {
		return storage.Recovery{}, errors.New("the log may have lost its end, so it waits until the other replicas can do without it; or restart this node")
	}
	if err := before(); err != nil {
		return storage.Recovery{}, err
	}
	_, found, err := d.RepairQueue().Reopen(p, config, now)
	if err != nil {
		return found, err
	}
	s.dirs.ForgetBroken(p)
	s.applyTopic(now, image, t, func(yield func(int32, metadata.Partition) bool) { yield(p.Partition, state) })
	return found, nil
}

// NextAborts answers repair.Replicas.NextAborts.
func (r *Replica) NextAborts(s repair.Span) (aborts []repair.ListedAbort, _ error) {
	log := r.Log()
	entries, err := log.Health().NextAborts(s.First, s.End)
	if err != nil {
		return nil, kerr.KafkaStorageError.With("%v", err)
	}
	for _, e := range entries {
		epoch, known := log.EpochAt(e.LastOffset)
		if !known {
			epoch = kafka.NoLeaderEpoch
		}
		txn := repair.AbortedTxn{Producer: e.ProducerID, First: e.FirstOffset, Marker: e.LastOffset}
		aborts = append(aborts, repair.ListedAbort{AbortedTxn: txn, Epoch: epoch})
	}
	return aborts, nil
}
