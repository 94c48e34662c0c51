package producer

import (
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Resumes reports whether a batch goes on after others that a standby's promotion has lost. fork is
// where the copied log ended. It is true at most once for each producer.
func (ps *State) Resumes(b *record.Facts, fork kafka.Offset) bool {
	p := ps.byID[b.ProducerID]
	if p == nil || p.n == 0 || b.Transactional || p.TxnFirstOffset >= 0 || p.batches[p.n-1].LastOffset >= fork {
		return false
	}
	ahead := (b.BaseSequence - p.LastSequence()) & math.MaxInt32 // sequences wrap
	return b.ProducerEpoch > p.Epoch || b.ProducerEpoch == p.Epoch && ahead > 0 && ahead < 1<<30
}
