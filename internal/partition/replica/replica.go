package replica

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replication"
)

// Replica is this broker's replica of one partition.
type Replica struct {
	set       *Set
	partition kafka.TopicPartition
	topicID   kafka.TopicID
	openedEnd kafka.Offset // where the log ended when this process opened it
	counters  *counters    // of the topic; nil unless Options.Count is set
	served    rates.Source
	// adding contains the replicas that a reassignment is adding, or is nil. It is for metrics.
	adding atomic.Pointer[[]kafka.BrokerID]

	// These fields are read without the lock.
	log           atomic.Pointer[storage.Log] // changes when the replica moves to another directory
	role          atomic.Pointer[role]
	highWatermark atomic.Int64
	damage        damage
	pause         pause
	holding       holding
	lostCopyEnd   atomic.Int64
	lostEnd       *lostEnd // usually nil; needs Set.changing
	syncState     SyncState
	stall         *stall
	deposed       atomic.Pointer[role] // the next role of a stalled leader; usually nil
	removed       atomic.Bool          // it has left the set, but a stall may keep it from stopping
	watches       watches
	moveTarget    atomic.Pointer[Dir]          // move.dir, or nil
	fetchesFenced atomic.Bool                  // see fenceFetches
	resigned      atomic.Bool                  // see resign
	starved       atomic.Bool                  // a broker below the log end got no records; see trailing_gap.go
	newerBatches  atomic.Pointer[newerBatches] // usually nil
	unsaved       atomic.Pointer[unsavedTail]  // usually nil
	earlier       atomic.Pointer[earlierEnd]   // usually nil
	awaitedBy     awaitedBy                    // see handover.go
	// inherited is usually nil, and only counts in a leader; see inherited.go.
	inherited atomic.Pointer[inheritance]
	// markedIn is the leader epoch that this process has begun with its markers, before it led.
	markedIn atomic.Int32
	// startUnchecked is set until the leader accepts a fetch, if it may have new records below this
	// log's start; see BeginFollowing.
	startUnchecked atomic.Bool

	leaderThrottled, followerThrottled atomic.Bool
	replacesLost                       atomic.Bool // the controller is adding it in place of a lost one

	mu sync.Mutex
	// leader is nil unless this broker leads the partition. It is guarded by mu, like all fields
	// below.
	leader   *replication.Leader
	acks     ackQueue
	unsynced unsynced
	// deletions contains the DeleteRecords requests waiting until every live replica has deleted
	// the records.
	deletions ackQueue
	starts    starts // says itself what mu guards
	// move is set while the replica is being moved to another log directory.
	move *move
	// moveMetDamage is set if the last move was cancelled because the log is corrupt. The
	// next request for a directory clears it.
	moveMetDamage bool
	// cancelled are earlier moves whose copies still exist. Changing it also needs Set.changing.
	cancelled []*cancelledMove
	minISR    kafka.MinISR
	after     after // state of the step that holds the lock; a field to avoid an allocation

	fetchedIn *role       // the role during the last fetch that a leader has accepted
	raise     *epochRaise // usually nil; see newer_log.go
	overtaken overtaken   // usually nil; see lost_marker.go

	// These fields are only for metrics.
	countedISR int   // size of the ISR at the last call of countISRLocked
	lag        int64 // see PartitionStats.Lag
}

// role records whether this broker leads the partition in a given leader epoch, and which broker
// does otherwise. A role is immutable; changes replace it.
type role struct {
	leads      bool
	leader     kafka.BrokerID // -1 if there is none
	epoch      kafka.LeaderEpoch
	epochStart kafka.Offset // log end offset when this broker became leader
	// sameLeader is how many epochs before this one a follower has had the same leader.
	sameLeader kafka.LeaderEpoch
	// since is the epoch in which this broker became leader, if it has led continuously since. It
	// is smaller than epoch if the controller has confirmed the leader in newer epochs.
	since   kafka.LeaderEpoch
	offline error // if not nil, the log failed or is gone, and nothing is served

	// These are only set in a pair of clusters; see standby.go.
	mode      mode
	fork      kafka.Offset     // the end of the records from before the last promotion
	inherited kafka.ProducerID // the first producer ID after it
	resigned  bool             // it led the previous epoch, and waits for this one
}

// Partition returns the topic name and partition number.
func (r *Replica) Partition() kafka.TopicPartition { return r.partition }

// TopicID returns the topic's id.
func (r *Replica) TopicID() kafka.TopicID { return r.topicID }

func (r *Replica) key() kafka.TopicIDPartition {
	return kafka.TopicIDPartition{TopicID: r.topicID, Partition: r.partition.Partition}
}

// Log returns the partition's log, for reading. Only the Replica may append to it or truncate it.
// After a move to another log directory, Log returns a different log with the same content.
func (r *Replica) Log() *storage.Log { return r.log.Load() }

// state returns the partition in the newest metadata.
func (r *Replica) state() (metadata.Partition, bool) {
	if t := r.set.Image().TopicByID(r.topicID); t != nil {
		return t.Partition(r.partition.Partition)
	}
	return metadata.Partition{}, false
}

// ErrProducersHidden is the answer of a log that awaits a repair. An empty list would tell the
// controller that no transaction lacks its marker.
var ErrProducersHidden = kerr.KafkaStorageError.With("Damage hides the producers of this replica until it is repaired.")

// Producers returns the state of the partition's idempotent and transactional producers. It is also
// available on followers.
func (r *Replica) Producers() ([]producer.Description, error) {
	if _, err := r.serving(kafka.NoLeaderEpoch, false); err != nil {
		return nil, err
	}
	log := r.Log()
	if log.Health().AwaitsRepair() {
		return nil, ErrProducersHidden
	}
	return log.Producers(), nil
}

// CountProducers returns how many producers Producers would list at most. It waits for the log's
// lock, unless the replica is offline.
func (r *Replica) CountProducers() int {
	if _, err := r.serving(kafka.NoLeaderEpoch, false); err != nil {
		return 0
	}
	n, _ := r.Log().CountProducers(true)
	return int(n)
}

// HighWatermark returns the exclusive end of the committed records, as known to this broker.
func (r *Replica) HighWatermark() kafka.Offset { return r.highWatermark.Load() }

// Leads reports whether this broker leads the partition, along with the current leader epoch.
func (r *Replica) Leads() (bool, kafka.LeaderEpoch) {
	ro := r.role.Load()
	return ro.leads, ro.epoch
}

// LeadsSince reports whether this broker leads the partition. It also returns the leader epoch in
// which it became leader, which doesn't change when the controller confirms the leader in a newer
// epoch.
func (r *Replica) LeadsSince() (bool, kafka.LeaderEpoch) {
	ro, deposed := r.roleAndDeposed()
	return ro.leads && ro.mode == open && !deposed, ro.since
}

// roleAndDeposed reads in the opposite order to that in which followLocked writes. Otherwise a
// deposed leader could be seen with its old role, but without the mark.
func (r *Replica) roleAndDeposed() (_ *role, deposed bool) {
	deposed = r.deposed.Load() != nil
	return r.role.Load(), deposed
}

// RenewedEpoch returns the current leader epoch if the partition has kept its leader since an older
// one. No record can have been truncated in between. Otherwise it returns its argument.
func (r *Replica) RenewedEpoch(older kafka.LeaderEpoch) kafka.LeaderEpoch {
	ro := r.role.Load()
	first := ro.epoch - ro.sameLeader
	if ro.leads {
		first = ro.since
	}
	if older >= max(first, 0) && older < ro.epoch {
		return ro.epoch
	}
	return older
}

// LeaderAndEpoch returns the partition's leader, as known to this broker. Clients that sent a
// request to the wrong broker receive it with the error.
func (r *Replica) LeaderAndEpoch() (kafka.BrokerID, kafka.LeaderEpoch) {
	ro := r.role.Load()
	return ro.leader, ro.epoch
}

// checkEpoch compares the leader epoch in a request with the current one (KIP-320). -1 means that
// the client or follower didn't send an epoch.
func (ro *role) checkEpoch(asked kafka.LeaderEpoch) error {
	switch {
	case asked == kafka.NoLeaderEpoch || asked == ro.epoch:
		return nil
	case asked < ro.epoch:
		return kerr.FencedLeaderEpoch
	}
	return kerr.UnknownLeaderEpoch
}

// serving returns the current role, or an error if the replica can't serve a request. asked is the
// leader epoch expected by the request, or -1. With leaderOnly, only a leader can serve it.
func (r *Replica) serving(asked kafka.LeaderEpoch, leaderOnly bool) (*role, error) {
	ro, deposed := r.roleAndDeposed()
	if ro.offline != nil {
		return ro, r.offlineErr(ro.offline)
	}
	if deposed {
		return ro, kerr.NotLeaderOrFollower
	}
	if err := ro.checkEpoch(asked); err != nil {
		return ro, err
	}
	if leaderOnly && !ro.leads {
		return ro, kerr.NotLeaderOrFollower
	}
	return ro, nil
}

// offlineErr returns the error for clients while the replica is offline because of why. If the
// partition was removed from this broker, the error makes clients refresh their metadata to find
// the leader.
func (r *Replica) offlineErr(why error) error {
	if why == errStopped {
		return kerr.NotLeaderOrFollower
	}
	return kerr.KafkaStorageError.With("Partition %v is offline: %v", r.partition, why)
}

// Lead makes this broker the leader in epoch p.LeaderEpoch. If it is already the leader in that
// epoch, Lead applies the new state.
func (r *Replica) Lead(now time.Time, p replication.Partition, minISR kafka.MinISR) {
	if leads, epoch := r.Leads(); leads && p.LeaderEpoch > epoch+1 {
		// Another broker may have been the leader in an epoch that this one hasn't seen, because an
		// image can contain multiple changes. In that case the followers may have truncated records
		// copied from this broker, and another coordinator may have written transaction markers.
		// Start over like a newly elected leader.
		r.Follow(replication.Partition{Leader: kafka.NoBroker, LeaderEpoch: p.LeaderEpoch - 1})
	}
	began := false
	var raise *replication.ISRChange
	err := r.step(func(a *after) error {
		ro := r.role.Load()
		switch {
		case ro.offline != nil:
		case r.leader != nil && r.leader.Epoch() == p.LeaderEpoch:
			r.minISR = minISR
			r.leader.UseMinISR(minISR)
			r.applyLocked(a, r.leader.Update(p, now))
			a.markFollowers = true // one that has left the ISR must be able to join again
		case ro.epoch > p.LeaderEpoch: // this image is older than the replica's state
		case r.askForEpochLocked(a, now, p):
			raise = a.alter
		default:
			began = !ro.leads
			return r.leadLocked(a, now, p, minISR)
		}
		return nil
	})
	if raise != nil {
		r.noteNewerLog("asking for a higher leader epoch, because the log is newer than the metadata", raise)
		r.following()
	}
	if err == nil && began {
		r.following()
	}
}

// leadLocked starts a new leader epoch.
func (r *Replica) leadLocked(a *after, now time.Time, p replication.Partition, minISR kafka.MinISR) error {
	since := p.LeaderEpoch
	if r.leader != nil {
		since = r.role.Load().since
	}
	if err := r.beginLocked(now, role{leads: true, leader: p.Leader, epoch: p.LeaderEpoch, epochStart: r.Log().EndOffset(), since: since}); err != nil {
		return err
	}
	end := r.Log().EndOffset()
	r.minISR = minISR
	if r.leader != nil {
		r.leader.UseMinISR(minISR)
		r.applyLocked(a, r.leader.NextEpoch(p, end, now)) // pending appends continue to wait
		return nil
	}
	r.countedISR = len(p.ISR)
	r.served.Lead(now)
	hw := min(r.highWatermark.Load(), end)
	r.highWatermark.Store(hw)
	r.leader = replication.NewLeader(replication.LeaderOptions{
		ID: r.set.opts.ID, MinISR: minISR, LagMax: r.set.opts.LagMax, Cluster: r.set.broker,
	}, p, end, hw, now)
	if r.restoring() != nil {
		r.leader.DelayRecovery()
	}
	r.requireSyncLocked(a, end, r.Log().MustFlush())
	r.applyLocked(a, r.leader.Appended(end, now)) // a sole ISR member has committed its whole log
	return nil
}

// Follow makes this broker a follower of p.Leader, which is -1 if there is no leader.
func (r *Replica) Follow(p replication.Partition) {
	_ = r.step(func(a *after) error {
		old, next := r.role.Load(), &role{leader: p.Leader, epoch: p.LeaderEpoch}
		confirmed := next.leader == old.leader && next.leader != kafka.NoBroker && next.epoch == old.epoch+1
		if confirmed && r.set.Serving() { // a standby's leader can truncate its log
			next.sameLeader = old.sameLeader + 1
		}
		r.followLocked(a, next)
		return nil
	})
	r.following()
}

func (r *Replica) followLocked(a *after, next *role) {
	if ro := r.role.Load(); ro.offline == nil {
		r.unsynced.committed.Store(0) // first, so that no fetch in the new role relies on it
		r.role.Store(next)
		r.raise = nil
		r.resignLocked(kerr.NotLeaderOrFollower)
		r.deletions.fail(kerr.NotLeaderOrFollower)
	}
	r.deposed.Store(nil)
	a.consumers, a.followers = true, true
}

// following reports a change of the replica's role to Options.Following.
func (r *Replica) following() {
	if f := r.set.opts.Following; f != nil {
		f(r)
	}
}

// applyConfig applies the topic's configuration.
func (r *Replica) applyConfig(now time.Time, c *TopicConfig) {
	r.setThrottled(c)
	r.unlessStalled(metadataWork, func() {
		r.configure(c.Log)
		r.SetMinISR(now, c.MinISR)
	}, r.catchUp)
}

// configure changes the configuration of the log and, during a move, of the copy that will replace
// it.
func (r *Replica) configure(c storage.Config) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Log().Config().Tier != c.Tier {
		r.Log().Tier().SetAllWhole(false)
		defer r.set.Remote().Wake()
	}
	r.Log().SetConfig(c)
	r.Log().Tier().UnmarkIfEnded()
	if r.move != nil {
		r.move.log.SetConfig(c)
	}
}

// SetMinISR changes min.insync.replicas.
func (r *Replica) SetMinISR(now time.Time, n kafka.MinISR) {
	_ = r.step(func(a *after) error {
		if r.leader != nil && r.minISR != n {
			r.minISR = n
			r.applyLocked(a, r.leader.SetMinISR(n, now))
		}
		return nil
	})
}

// Tick makes the leader propose the removal of lagging followers from the ISR. It also makes the
// leader's own appends that are due. Call it every LagMax/2, without a lock.
func (r *Replica) Tick(now time.Time) {
	if !r.role.Load().leads {
		r.expireRaise(now)
		return
	}
	r.nowOrAfterStall(tickWork, func() { r.tickLeader(now) })
}

func (r *Replica) tickLeader(now time.Time) {
	r.finishRestore(now)
	r.closeTrailingGap(now)
	_ = r.step(func(a *after) error {
		if r.leader != nil {
			r.applyLocked(a, r.leader.Tick(now))
		}
		return r.endInheritedLocked(a, now)
	})
}

// ISRResponse is the controller's response to an ISR change: the committed state, or Err.
type ISRResponse struct {
	ISR            []kafka.BrokerID
	PartitionEpoch kafka.PartitionEpoch
	Recovering     bool
	Err            error
}

// Altered applies the controller's response to c, a change passed to Options.Alter. It reports
// whether c must be sent again.
func (r *Replica) Altered(now time.Time, c *replication.ISRChange, response ISRResponse) (again bool) {
	r.unlessStalled(alteredWork, func() { again = r.altered(now, c, response) }, func() {
		if r.altered(now, c, response) {
			r.set.opts.Alter(r, c)
		}
	})
	return again
}

func (r *Replica) altered(now time.Time, c *replication.ISRChange, response ISRResponse) (again bool) {
	if c.LogEpoch > 0 {
		return r.raiseAnswered(now, c, response.Err)
	}
	_ = r.step(func(a *after) error {
		switch {
		case r.leader == nil:
		case response.Err != nil:
			r.Count(FailedISRUpdates, 1)
			again = r.leader.AlterFailed(c, response.Err)
		default:
			r.endAnsweredLocked(a, now, c.EarlierEnd)
			r.applyLocked(a, r.leader.Altered(c, response.ISR, response.PartitionEpoch, response.Recovering, now))
			a.markFollowers = true
		}
		return nil
	})
	return again
}

// Fail takes the replica offline because its log is gone or can't be trusted. Pending requests fail
// with KAFKA_STORAGE_ERROR. A follower stops fetching, since its leader would otherwise consider it
// in sync and make producers wait for it.
func (r *Replica) Fail(err error) {
	_ = r.step(func(*after) error { r.failLocked(err); return nil })
	r.following()
}

func (r *Replica) failLocked(err error) {
	ro := *r.role.Load()
	if ro.offline != nil {
		return
	}
	ro.offline, ro.leads = err, false
	r.role.Store(&ro)
	answer := kerr.KafkaStorageError.With("Partition %v is offline: %v", r.partition, err)
	r.resignLocked(answer)
	r.deletions.fail(answer)
	r.set.failures.add(r, err)
	if r.set.opts.Failed != nil {
		r.set.opts.Failed(r, err)
	}
}

// stop stops the replica because it was removed from this broker in the metadata. Pending appends
// fail with the error why.
func (r *Replica) stop(why error) {
	_ = r.step(func(a *after) error {
		ro := *r.role.Load()
		ro.leads, ro.offline = false, errStopped
		r.role.Store(&ro)
		r.resignLocked(why)
		r.deletions.fail(kerr.UnknownTopicOrPartition)
		a.consumers, a.followers = true, true
		return nil
	})
	r.following()
}

// Stopped reports whether the partition was removed from this broker. Another Replica may have
// replaced it since.
func (r *Replica) Stopped() bool { return r.role.Load().offline == errStopped || r.removed.Load() }

var errStopped = errors.New("the partition was removed from this broker")
