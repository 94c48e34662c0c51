package candidacy

// Kafka doesn't know that a log has lost records. It elects the replica, and the others drop those
// records too. So a Highwater broker reports such a replica, and the partition waits for a better
// copy. But a power failure shortens nearly every busy log, and the better copy may never come. How
// long the partition waits therefore depends on what the log has lost:
//
//	loss                                       the wait ends
//	only an unsynced tail, or a torn sector    after highwater.election.wait.ms
//	segments that the partition has waived     at once
//	other segments                             when all replicas run, and each lacks records
//	synced records at its end                  never
//
// The controller ends any wait earlier if it finds a whole copy, or has compared all of them. So
// does an unclean election. Kafka's controllers never look for a better copy, so under them a lost
// tail doesn't wait at all.
//
// The broker keeps the time, because that works under every controller.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Wait is the state of one replica that lacks records. It begins again with each leader epoch, and
// when the loss changes. The zero value is Barred.
type Wait struct {
	epoch kafka.LeaderEpoch
	loss  Loss
	stage Stage
	since time.Time // when the partition began to wait in this stage; zero if it has not
}

// Stage is what the broker reports about the replica.
type Stage int8

// The stages, in order.
const (
	// Barred replicas are not elected while another copy may have their records.
	Barred Stage = iota
	// Ranked replicas lead if no running replica has a better copy.
	Ranked
	// Unreported replicas look whole, so Kafka's rules apply. This stage is for Kafka's
	// controllers, which take Ranked for Barred.
	Unreported
)

// Loss is the worst that a log has lost.
type Loss int8

// The losses, the worst one first.
const (
	SyncedEnd      Loss = iota // a bad disk, or a deletion
	SyncedSegments             // the same, but the others would truncate nothing synced
	UnsyncedTail               // a power failure
	WaivedSegments             // the partition has already had a leader without them
)

const (
	// DefaultTailWait is the default of highwater.election.wait.ms. With electionTime, a partition
	// is back less than 30 seconds after Kafka's would be.
	DefaultTailWait = 15 * time.Second
	// electionTime lets a controller finish one query of the log ends and run another.
	electionTime = 6 * time.Second
)

// Stage returns the result of the last Step.
func (w *Wait) Stage() Stage { return w.stage }

// Step must be called after each change of the partition, and about once a second.
func (w *Wait) Step(now time.Time, f Facts) {
	if w.epoch != f.Partition.LeaderEpoch || w.loss != f.Loss {
		*w = Wait{epoch: f.Partition.LeaderEpoch, loss: f.Loss}
	}
	if f.Loss == WaivedSegments {
		w.stage = max(w.stage, Ranked)
	}
	limit, limited := f.limit(w.stage)
	if !limited {
		w.since = time.Time{}
		return
	}
	if w.since.IsZero() || now.Before(w.since) {
		w.since = now
	}
	if now.Sub(w.since) >= limit {
		w.stage, w.since = w.stage+1, time.Time{}
	}
}

// End ends the wait, because an operator holds an unclean election.
func (w *Wait) End() { w.stage, w.since = max(w.stage, Ranked), time.Time{} }

// limit returns how long a stage lasts from now on, if it ends by itself.
func (f Facts) limit(stage Stage) (limit time.Duration, limited bool) {
	if !f.leaderless() {
		return 0, false
	}
	switch stage {
	case Barred:
		return f.barredLimit()
	case Ranked:
		return f.rankedLimit()
	}
	return 0, false
}

func (f Facts) barredLimit() (limit time.Duration, limited bool) {
	onlyTail := f.Loss == UnsyncedTail && f.TailWait >= 0
	switch {
	case !f.mayBeElected() || f.Loss == SyncedEnd:
		return 0, false
	case onlyTail && NoControllerCompares(f.Image):
		return 0, true
	case onlyTail && f.noCopyIsWhole():
		return min(f.TailWait, DefaultTailWait), true
	case onlyTail:
		return f.TailWait, f.runs(f.ID)
	}
	return DefaultTailWait, f.noCopyIsWhole()
}

func (f Facts) rankedLimit() (limit time.Duration, limited bool) {
	switch {
	case !f.Partition.Ranked(f.ID):
		return 0, false // that record makes the other replicas save what they truncate
	case NoControllerCompares(f.Image):
		return 0, true
	}
	return electionTime, f.runs(f.ID) && (f.trusted() || f.mayHinder())
}

// mayBeElected reports whether the bar may be in the way of an election. A member of the ISR or the
// ELR stays barred beside a whole one.
func (f Facts) mayBeElected() bool {
	hindersFromOutside := !f.eligible() && f.Loss == UnsyncedTail && f.mayHinder()
	return f.trusted() || hindersFromOutside
}

// mayHinder reports whether a controller may mind the bar of a replica that is not trusted. Kafka's
// leave it out of an unclean election. Highwater's let it replace a running trusted copy early
// only once it looks whole.
func (f Facts) mayHinder() bool {
	return !AllControllersCompare(f.Image) || slices.ContainsFunc(f.Partition.Trusted(), f.runs)
}

// noCopyIsWhole reports whether all replicas run, and each lacks records.
func (f Facts) noCopyIsWhole() bool {
	return !slices.ContainsFunc(f.Partition.Replicas, func(id kafka.BrokerID) bool {
		return !f.runs(id) || !f.Partition.Incomplete(id)
	})
}

func (f Facts) runs(id kafka.BrokerID) bool {
	b := f.Image.Broker(id)
	return b != nil && b.Active()
}

// AllControllersCompare reports whether every controller is known to elect the best of the replicas
// that lack records.
func AllControllersCompare(image *metadata.Image) bool {
	comparing, others := countControllers(image)
	return comparing > 0 && others == 0
}

// NoControllerCompares reports whether every controller is known to be Kafka's.
func NoControllerCompares(image *metadata.Image) bool {
	comparing, others := countControllers(image)
	return comparing == 0 && others > 0
}

// countControllers goes by the feature of the safeguards, which only Highwater registers.
func countControllers(image *metadata.Image) (comparing, others int) {
	for c := range image.Controllers() {
		if safeguard.Obeys(c.Features) {
			comparing++
		} else {
			others++
		}
	}
	return comparing, others
}
