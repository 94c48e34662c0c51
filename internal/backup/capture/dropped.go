package capture

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// No copied record leaves the backup in silence:
//
//  1. A copy's start never passes a record that no point has had.
//  2. A copy is dropped if its log has forked, if its topic is deleted, or if it is replaced by one
//     that starts after such a record. The next point has its last state, and names it.

// droppedCopy waits for the next point.
type droppedCopy struct {
	logCopy
	kind backup.LackKind
}

// retire precedes the replacement of the current copy by one that begins at start.
func (p *partition) retire(start kafka.Offset) {
	switch c := p.current; {
	case c.Stopped == stoppedByFork:
		p.drop(backup.Forked)
	case max(c.saved, c.start) < min(c.end, start):
		p.drop(backup.Deleted)
	}
	p.noteSkipped(start)
}

func (p *partition) drop(kind backup.LackKind) {
	p.dropped = append(p.dropped, droppedCopy{*p.current, kind})
}

// noteDeleted drops the copies of those partitions that the source no longer has.
func (r *runner) noteDeleted(wasChosen []describe.Topic, before []*partition) {
	exists := map[kafka.TopicID]bool{}
	for _, t := range r.topics {
		exists[t.ID] = true
	}
	isDeleted := func(id kafka.TopicID, name string) bool {
		return !exists[id] && r.wants(name) && !kafka.IsInternalTopic(name)
	}
	for _, t := range wasChosen {
		if isDeleted(t.ID, t.Name) {
			r.deleted = append(r.deleted, backup.DeletedTopic{Topic: t, Config: r.configs[t.Name]})
			delete(r.configs, t.Name)
		}
	}
	for _, p := range before {
		if r.byID[p.id] != nil {
			continue
		}
		if isDeleted(p.id.TopicID, p.topic) {
			p.drop(backup.Deleted)
		}
		r.departed = append(r.departed, p)
	}
}

// noteConfigs keeps the topics' configs, because the source no longer shows those of a deleted one.
func (r *runner) noteConfigs(c *describe.Catalog) {
	for _, config := range c.Configs {
		if config.Resource.Type == metadata.ResourceTopic {
			r.configs[config.Resource.Name] = &config
		}
	}
}

// describeDropped adds to a state what has been dropped or skipped since the last point.
func (r *runner) describeDropped(s *archive.State) {
	s.Dropped, s.Deleted, s.Skipped = slices.Clone(r.dropped), slices.Clone(r.deleted), slices.Clone(r.skipped)
	names := map[backup.LackKind][]string{}
	for _, lack := range r.notices {
		if lack.Text == droppedTexts[lack.Kind]+restoreDropped {
			names[lack.Kind] = slices.Clone(lack.Names) // the new names join it
		} else {
			s.Notices = append(s.Notices, lack)
		}
	}
	for _, p := range slices.Concat(r.departed, r.partitions) {
		for _, d := range p.dropped {
			name := fmt.Sprintf("%v (no records)", p.name())
			if !d.empty() {
				log, _ := d.describe(p)
				s.Dropped, name = append(s.Dropped, log), fmt.Sprintf("%v (offsets %d to %d)", p.name(), d.start, d.end-1)
			}
			names[d.kind] = append(names[d.kind], name)
		}
		if p.skipped[1] > 0 {
			s.Skipped = append(s.Skipped, p.describeSkipped())
		}
	}
	for _, kind := range []backup.LackKind{backup.Forked, backup.Deleted} {
		s.Notices = addLack(s.Notices, kind, droppedTexts[kind]+restoreDropped, names[kind])
	}
}
