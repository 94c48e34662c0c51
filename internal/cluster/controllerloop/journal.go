package controllerloop

import (
	"fmt"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/metadata"
)

// Journal logs who has changed what. It reads the committed records itself.
type Journal interface {
	// Attribute names the author of the records that are proposed next.
	Attribute(from timeline.Origin, author timeline.Author)
	// Record adds changes that no metadata record shows.
	Record(author timeline.Author, events ...timeline.Event)
}

func (d *Decider) attribute(author timeline.Author) {
	if j := d.opt.Journal; j != nil {
		j.Attribute(timeline.Origin{Epoch: d.active.Epoch(), Offset: d.active.NextOffset()}, author)
	}
}

// unrecordedChanges returns the changes of a decision that its records don't show. It must be
// called before the decision is written.
func (d *Decider) unrecordedChanges(res controller.Result) []timeline.Event {
	current := d.opt.Controller.KRaftVersion
	if res.KRaftVersion == 0 || current == nil || current() == res.KRaftVersion {
		return res.Changes
	}
	return append(res.Changes, timeline.Event{
		Action: timeline.AlterFeature, Kind: timeline.Feature, Name: metadata.KRaftVersionFeature,
		Old: fmt.Sprint(current()), New: fmt.Sprint(res.KRaftVersion),
	})
}

func (d *Decider) recordChanges(p *parked) {
	if j := d.opt.Journal; j != nil && len(p.changes) > 0 {
		j.Record(p.context.Author, p.changes...)
	}
}
