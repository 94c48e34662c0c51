package producer

import (
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// offer is the last batch with which a producer has tried to leave a gap.
type offer struct {
	epoch    kafka.ProducerEpoch
	sequence int32
}

// maxOffers is a guess. A forgotten offer costs its producer another retry.
const maxOffers = 100_000

// errRepeat has a code that all clients retry without changing their sequence numbers.
var errRepeat = kerr.NotEnoughReplicas.With("The producer's previous batches may have been lost in a promotion. Send the oldest batch again.")

// Resume replaces Check's result if a batch goes on after others that a standby's promotion may
// have lost. fork is where the copied log ended, and producers below inherited are from before.
// Each producer may leave one gap.
//
// The missing batches may also still be on their way. So the producer must retry first: a batch
// that isn't ahead of the one before is its oldest.
func (ps *State) Resume(b *record.Facts, fork kafka.Offset, inherited kafka.ProducerID, checked error) error {
	unknown := b.ProducerID < inherited && b.BaseSequence > 0 && !b.Transactional && ps.byID[b.ProducerID] == nil
	if !unknown && (checked == nil || !ps.leavesGap(b, fork)) {
		return checked
	}
	if last, ok := ps.offers[b.ProducerID]; ok && last.epoch == b.ProducerEpoch && !ahead(b.BaseSequence, last.sequence) {
		delete(ps.offers, b.ProducerID)
		return nil
	}
	if ps.offers == nil || len(ps.offers) >= maxOffers {
		ps.offers = map[kafka.ProducerID]offer{}
	}
	ps.offers[b.ProducerID] = offer{b.ProducerEpoch, b.BaseSequence}
	return errRepeat
}

func ahead(sequence, of int32) bool {
	by := (sequence - of) & math.MaxInt32 // sequences wrap
	return by > 0 && by < 1<<30
}

func (ps *State) leavesGap(b *record.Facts, fork kafka.Offset) bool {
	p := ps.byID[b.ProducerID]
	if p == nil || p.n == 0 || b.Transactional || p.TxnFirstOffset >= 0 || p.batches[p.n-1].LastOffset >= fork {
		return false
	}
	skipsSequences := b.ProducerEpoch == p.Epoch && ahead(b.BaseSequence, p.LastSequence())
	return b.ProducerEpoch > p.Epoch || skipsSequences
}
