package txnloop

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// endGone ends a transaction in partitions that no longer exist. They need no marker, but the
// controller must save the outcome for kept topics.
func (m *Markers) endGone(image *metadata.Image, t marker) {
	e := undelete.Ending{Outcome: undelete.Outcome{Producer: t.Producer, Epoch: t.Epoch, CoordinatorEpoch: t.CoordinatorEpoch, Committed: t.Committed}}
	for _, p := range t.Partitions {
		if k, ok := undelete.Tracking(image, p.Topic); ok && !slices.Contains(e.Topics, k.Deletion()) {
			e.Topics = append(e.Topics, k.Deletion())
		}
	}
	if e.Topics == nil {
		m.report(t, make([]error, len(t.Partitions)))
		return
	}
	m.opts.Ask(calls.KeptOutcome.Request(e), time.Now().Add(m.opts.Timeout), func(resp kmsg.Response, err error) {
		_, err = calls.KeptOutcome.Answer(resp, err)
		m.report(t, same(err, len(t.Partitions)))
	})
}
