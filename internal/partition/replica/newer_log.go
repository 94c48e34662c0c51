package replica

// After a restore, a log can have higher leader epochs than the metadata. Replication and clients
// rely on rising epochs. So before such a replica leads, it asks the controller for a higher one.
//
// Kafka's controllers ignore that. The replica then leads in the lower epoch, as in Kafka, and its
// history drops the higher ones (storage/epochs.go). Kafka's followers get stuck at such a
// log. Here the leader compares the batches themselves, and followers copy batches from a higher
// epoch once they know that the leader really has them.

import (
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
)

// These values are guesses.
const (
	// raiseTimeout is how long an elected replica waits for a higher epoch. Tick ends the wait.
	raiseTimeout = 10 * time.Second
	// newerBatchDelay gives a leader time to repair a flipped epoch before a follower copies it.
	newerBatchDelay = 20 * time.Second
)

// epochRaise is an elected replica's request for a higher leader epoch.
type epochRaise struct {
	change  *replication.ISRChange
	since   time.Time
	givenUp bool
}

// newerEpoch returns the latest epoch of a log, if it is above current. The history has no
// checksum, so the last batch can overrule it.
func newerEpoch(log *storage.Log, current kafka.LeaderEpoch) (epoch kafka.LeaderEpoch, newer bool) {
	latest, _ := log.LatestEpoch()
	if latest <= current {
		return latest, false
	}
	inBatch, readable := log.EpochOfBatchBefore(log.EndOffset())
	return latest, !readable || inBatch > current
}

// reusesEpoch reports whether a log has records of the epoch that it is about to begin. Another
// replica may have more of them, and would take them for this leader's.
func reusesEpoch(log *storage.Log, p replication.Partition) bool {
	if latest, _ := log.LatestEpoch(); latest != p.LeaderEpoch || latest == 0 || len(p.Replicas) == 1 {
		return false
	}
	inBatch, readable := log.EpochOfBatchBefore(log.EndOffset())
	return readable && inBatch == p.LeaderEpoch
}

// askForEpochLocked asks for a higher leader epoch if the log needs one. It reports whether the
// replica must wait before it leads.
func (r *Replica) askForEpochLocked(a *after, now time.Time, p replication.Partition) (wait bool) {
	earlier := r.raise
	r.raise = nil
	givenUp := earlier != nil && earlier.givenUp
	if givenUp || r.leader != nil || !r.set.pairing.Load().Role.Serves() { // a standby raises its own
		return false
	}
	inLog, newer := newerEpoch(r.Log(), p.LeaderEpoch)
	begunHere := r.markedIn.Load() == int32(p.LeaderEpoch)
	reused := !begunHere && reusesEpoch(r.Log(), p)
	if r.isBehindUploads(p.LeaderEpoch) {
		inLog, newer = max(inLog, r.uploadedEpoch()), true
	}
	if !newer && !reused {
		return false
	}
	// To a controller that doesn't know LogEpoch, this changes nothing.
	a.alter = &replication.ISRChange{LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Recovered: !p.Recovering, LogEpoch: inLog}
	for _, id := range p.ISR {
		a.alter.ISR = append(a.alter.ISR, replication.ISRMember{ID: id, Epoch: -1})
	}
	r.raise = &epochRaise{change: a.alter, since: now}
	if earlier != nil {
		r.raise.since = earlier.since
	}
	r.role.Store(&role{leader: kafka.NoBroker, epoch: p.LeaderEpoch})
	return true
}

func (r *Replica) noteNewerLog(msg string, c *replication.ISRChange) {
	r.set.opts.Note(msg, r.partition, fmt.Errorf("the log has leader epoch %d, and the metadata %d; one of them was probably restored", c.LogEpoch, c.LeaderEpoch))
}

// pendingRaise returns the request that the replica waits for, or nil.
func (r *Replica) pendingRaise() *epochRaise {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.role.Load().offline != nil {
		return nil
	}
	return r.raise
}

// raiseAnswered is Altered for a request for a higher epoch.
func (r *Replica) raiseAnswered(now time.Time, c *replication.ISRChange, err error) (again bool) {
	raise := r.pendingRaise()
	if raise == nil || raise.change != c {
		return false
	}
	if err == nil {
		r.leadWithoutRaise(now, raise)
		return false
	}
	switch kerr.Code(err) {
	case kerr.FencedLeaderEpoch.Code, kerr.InvalidUpdateVersion.Code, kerr.NewLeaderElected.Code:
		return false // newer metadata is on its way
	}
	return true
}

// expireRaise ends a wait that has lasted for raiseTimeout.
func (r *Replica) expireRaise(now time.Time) {
	if r.role.Load().leader != kafka.NoBroker {
		return // a follower may hold its lock for a long truncation
	}
	r.nowOrAfterStall(tickWork, func() {
		if raise := r.pendingRaise(); raise != nil && now.Sub(raise.since).Abs() >= raiseTimeout {
			r.holding.unanswered.Store(new(now))
			r.leadWithoutRaise(now, raise)
		}
	})
}

// leadWithoutRaise applies the partition's metadata again, this time without waiting.
func (r *Replica) leadWithoutRaise(now time.Time, raise *epochRaise) {
	s := r.set
	s.changing.Lock()
	defer s.changing.Unlock()
	if _, exists := r.state(); !exists || r.pendingRaise() != raise {
		return
	}
	_ = r.step(func(*after) error { raise.givenUp = true; return nil })
	r.noteNewerLog("leading in a lower leader epoch than the log has, because the controller hasn't raised it", raise.change)
	r.applyAgain(now)
}

// endOfUnlistedEpoch is endOfEpoch for a follower whose last epoch the leader's history lacks. ok
// is false if it knows no better than the history.
func (r *Replica) endOfUnlistedEpoch(ro *role, log *storage.Log, follower kafka.BrokerID, q ReadRequest) (epoch kafka.LeaderEpoch, end kafka.Offset, ok bool) {
	asked := q.LastFetchedEpoch
	if listed, _ := log.EpochAt(q.Offset - 1); listed >= asked {
		return 0, 0, false // a history only ever drops higher epochs
	}
	if own, ok := log.EpochOfBatchBefore(q.Offset); ok && own == asked {
		return asked, q.Offset, true // both have the same batch there
	}
	hasNewerRecords := asked > ro.epoch && q.LeaderEpoch == ro.epoch && q.Offset > q.LogStart
	if !hasNewerRecords || ro.mode != open {
		return 0, 0, false
	}
	// The follower's log is newer than the metadata, so it has nothing that this leader has
	// appended. If it has helped to commit some of that, its history must be damaged instead.
	p, _ := r.state()
	electable := p.InISR(follower) || slices.Contains(p.ELR, follower)
	if electable && r.highWatermark.Load() > ro.epochStart {
		return 0, 0, false
	}
	inherited, readable := log.EpochOfBatchBefore(ro.epochStart)
	if !readable {
		inherited, _ = log.EpochAt(ro.epochStart - 1)
	}
	inherited = max(inherited, 0)
	followerIsLonger := inherited == asked && ro.epochStart < q.Offset
	if inherited < asked || followerIsLonger {
		return inherited, ro.epochStart, true
	}
	// The logs diverge somewhere in the epochs that the history has dropped. The follower gives up
	// its last epoch, and asks again.
	return asked - 1, ro.epochStart, true
}

// newerBatches describes the last response that began with a higher epoch than its leader's.
type newerBatches struct {
	since    time.Time // when the follower began to wait
	at       Position
	size     int
	checksum uint32
}

// ErrNewerBatches is why a follower pauses while AwaitsNewerBatches holds.
var ErrNewerBatches = fmt.Errorf("the leader's next batch is from a later leader epoch, as after a restore; it is copied if it stays for %v", newerBatchDelay)

// AwaitsNewerBatches reports whether the response to a fetch at p was dropped, and the next one
// would be too.
func (r *Replica) AwaitsNewerBatches(now time.Time, p Position) bool {
	last := r.newerBatches.Load()
	return last != nil && last.at == p && now.Sub(last.since).Abs() < newerBatchDelay && r.Log().EndOffset() == p.Offset
}

// copyable returns the part of a response to a fetch at p that may be copied, up to the first batch
// above the returned epoch.
//
// A leader that is replaced while it responds can send batches of its successor (KAFKA-18723). But
// it refuses the next fetch. So if the same bytes arrive twice, they are the leader's own.
func (r *Replica) copyable(now time.Time, p Position, records []byte) ([]byte, kafka.LeaderEpoch) {
	if len(records) < record.HeaderSize || record.Batch(records).PartitionLeaderEpoch() <= p.LeaderEpoch {
		return records, p.LeaderEpoch
	}
	seen := &newerBatches{since: now, at: p, size: len(records), checksum: crc32.ChecksumIEEE(records)}
	defer r.newerBatches.Store(seen)
	last := r.newerBatches.Load()
	if last == nil || last.at.LeaderEpoch != p.LeaderEpoch {
		return records, p.LeaderEpoch
	}
	copiesNewer := p.LastEpoch > p.LeaderEpoch // then it has waited already
	if last.at == p || copiesNewer {
		seen.since = last.since
	}
	repeated := last.at == p && last.size <= len(records) && last.checksum == crc32.ChecksumIEEE(records[:last.size])
	if repeated && now.Sub(seen.since).Abs() >= newerBatchDelay {
		return records[:last.size], math.MaxInt32
	}
	return records, p.LeaderEpoch
}
