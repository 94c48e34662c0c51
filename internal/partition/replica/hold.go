package replica

// The leader of a tiered partition must not give out offsets that remote storage has. The rules:
//
//  1. Package remote compares each leader's log with the uploads. While those go on after it, the
//     leader takes no writes.
//  2. A new leader waits for the first comparison, unless it is known to be complete. That wait has
//     no limit. It needs the catalogue, and for an empty log also the store.
//  3. A leader may write in spite of rules 1 and 2 if somebody has accepted the loss. Running
//     highwater tiered resume does that, and so does asking for the unclean election of this
//     leader. The election counts only in two cases:
//     - The leader has read the catalogue, and rule 4 doesn't apply.
//     - The leader has tried many times to read the catalogue, and hasn't succeeded yet.
//  4. Restored metadata repeats leader epochs. A held leader whose epoch isn't above that of the
//     uploads asks for a higher one, as in newer_log.go. Otherwise they would pass for its own.

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/replication"
)

// askAgainAfter is the pause after an unanswered request of rule 4, in which the leader serves
// reads. It is a guess.
const askAgainAfter = time.Minute

var errComparing = kerr.KafkaStorageError.With("The new leader is comparing its log with remote storage.")

// Hold says whether the leader of a tiered partition takes writes. It belongs to one time as the
// leader, so a comparison that began before that time can't change it.
type Hold struct {
	elected        bool // by an unclean election of rule 3, and not known to fall under rule 4
	electionCounts atomic.Bool
	accepted       atomic.Bool                // by a resume
	refusal        atomic.Pointer[kerr.Error] // nil if writes go on
}

// Refuse makes writes fail with a text, unless the loss is accepted.
func (h *Hold) Refuse(text string) { h.refusal.Store(kerr.KafkaStorageError.With("%s", text)) }

// Release lets writes go on.
func (h *Hold) Release() { h.refusal.Store(nil) }

// SetElectionCounts says whether an election of rule 3 has an effect. h may be nil.
func (h *Hold) SetElectionCounts(counts bool) {
	if h != nil {
		h.electionCounts.Store(h.elected && counts)
	}
}

// Comparing reports whether the leader has been neither refused nor released yet.
func (h *Hold) Comparing() bool { return h.refusalUnlessAccepted() == errComparing }

// Refuses reports whether writes wait for an operator.
func (h *Hold) Refuses() bool {
	refusal := h.refusalUnlessAccepted()
	return refusal != nil && refusal != errComparing
}

func (h *Hold) refusalUnlessAccepted() *kerr.Error {
	if h == nil || h.accepted.Load() || h.electionCounts.Load() {
		return nil
	}
	return h.refusal.Load()
}

// holding is the part of a Replica for these rules.
type holding struct {
	current atomic.Pointer[Hold] // nil unless it leads, and was tiered when it began to
	// inSync is set if this process has followed a leader in the ISR, last in the epoch inSyncIn.
	// Set.changing guards both.
	inSync   bool
	inSyncIn kafka.LeaderEpoch
	// uploadedEpoch is the highest epoch that rule 4 has asked to pass, or 0.
	uploadedEpoch atomic.Int32
	// unanswered is when a wait for a higher epoch has expired, or nil if rule 4 has asked since.
	unanswered atomic.Pointer[time.Time]
}

// Hold returns the state of the leader's writes, or nil.
func (r *Replica) Hold() *Hold { return r.holding.current.Load() }

// PassEpoch applies rule 4 to the leader of a Hold. It repeats only an unanswered request, because
// Kafka's controllers ignore that. Call it without a lock.
func (r *Replica) PassEpoch(now time.Time, h *Hold, uploaded kafka.LeaderEpoch) {
	uploaded = max(uploaded, 1) // 0 means no request
	isNeeded := func() bool {
		leads, epoch := r.Leads()
		expired := r.holding.unanswered.Load()
		due := uploaded > r.uploadedEpoch() || (expired != nil && now.Sub(*expired).Abs() >= askAgainAfter)
		return leads && uploaded >= epoch && h == r.Hold() && h.Refuses() && due
	}
	if !isNeeded() {
		return
	}
	r.ifNotStalled(func() {
		r.set.changing.Lock()
		defer r.set.changing.Unlock()
		if isNeeded() {
			_, epoch := r.Leads()
			r.holding.uploadedEpoch.Store(int32(max(uploaded, r.uploadedEpoch())))
			r.holding.unanswered.Store(nil)
			r.Follow(replication.Partition{Leader: kafka.NoBroker, LeaderEpoch: epoch})
			r.applyAgain(now)
		}
	})
}

func (r *Replica) uploadedEpoch() kafka.LeaderEpoch {
	return kafka.LeaderEpoch(r.holding.uploadedEpoch.Load())
}

// isBehindUploads reports whether rule 4 wants a higher epoch than current.
func (r *Replica) isBehindUploads(current kafka.LeaderEpoch) bool {
	return r.uploadedEpoch() >= max(current, 1)
}

// checkHold returns an error if the log must not grow now. It needs no lock.
func (r *Replica) checkHold() error {
	if err := r.Hold().refusalUnlessAccepted(); err != nil && r.Log().Tier().On() {
		return err
	}
	return nil
}

// considerHold applies rules 2 and 3. Call it for each change of the partition, before Lead.
func (r *Replica) considerHold(image *metadata.Image, p *metadata.Partition) {
	s, id := &r.holding, r.set.opts.ID
	if p.Leader != id {
		s.current.Store(nil)
		if !p.InISR(id) {
			s.inSync = false
		} else if p.Leader != kafka.NoBroker {
			s.inSync, s.inSyncIn = true, p.LeaderEpoch
		}
		return
	}
	leads, epoch := r.Leads()
	if stays := leads && p.LeaderEpoch <= epoch+1; stays || r.set.opts.Remote == nil || !r.Log().Tier().On() {
		return
	}
	h := &Hold{elected: r.electionAcceptsLoss(image, p) && !r.isBehindUploads(p.LeaderEpoch)}
	if !r.knownComplete(p) || r.isBehindUploads(p.LeaderEpoch) {
		s.inSync = false
		h.refusal.Store(errComparing)
	}
	s.current.Store(h)
}

// knownComplete reports whether a new leader has all uploaded records. That it was in sync isn't
// enough, because its predecessor may have been held. But such a leader writes nothing.
func (r *Replica) knownComplete(p *metadata.Partition) bool {
	newest, _ := r.Log().EpochAt(r.Log().EndOffset() - 1)
	followedWriter := r.holding.inSync && newest >= r.holding.inSyncIn
	return p.LeaderEpoch == 0 || (followedWriter && p.Recovery != metadata.Recovering)
}

// electionAcceptsLoss takes any unclean election of Kafka's controllers for a decision, because
// they write no note.
func (r *Replica) electionAcceptsLoss(image *metadata.Image, p *metadata.Partition) bool {
	if safeguard.AcceptsLoss(image, r.topicID, r.partition.Partition, p.LeaderEpoch) {
		return true
	}
	return p.Recovery == metadata.Recovering && !undelete.Has(image, r.topicID) && candidacy.NoControllerCompares(image)
}

// acceptLoss ends the hold of the present leader for good.
func (r *Replica) acceptLoss() {
	if h := r.Hold(); h != nil {
		h.accepted.Store(true)
	}
}
