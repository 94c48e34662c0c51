package tieredplan

// A topic of which only the bucket is left is created with its old id. Then a Rebuild and a
// Resumption follow. Until then its leaders take no writes.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/tiered"
)

// Orphan is a topic that has uploads without entries, and that the cluster doesn't know.
type Orphan struct {
	name     string
	ID       kafka.TopicID
	segments int
	uploaded int64
}

func (o *Orphan) String() string {
	return fmt.Sprintf("%s with the id %v: %s, last uploaded at %s", o.name, o.ID, many(o.segments, "segment"), Moment(o.uploaded))
}

// Orphans returns those that the options choose.
func (t *Planner) Orphans() []*Orphan {
	byID := map[kafka.TopicID]*Orphan{}
	for _, f := range t.Stored { // any order: sorted below
		id := f.Partition.TopicID
		if _, known := t.Topics[id]; known || !f.Complete || !t.lacksEntry(f) || !t.chooses(f.Partition) {
			continue
		}
		o := cmp.Or(byID[id], &Orphan{name: f.Partition.Topic, ID: id})
		o.segments, o.uploaded, byID[id] = o.segments+1, max(o.uploaded, f.Uploaded), o
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *Orphan) int { return cmp.Or(cmp.Compare(a.name, b.name), a.ID.Compare(b.ID)) })
}

// Adoption creates a topic for its uploads.
type Adoption struct {
	safeguard.Adoption
	Logs []*tiered.UploadedLog // of the partitions with uploads
	// SealEpoch is for the segments that end the logs' producers, and that are uploaded first. It
	// lies above all uploads, and below the topic's first epoch.
	SealEpoch kafka.LeaderEpoch
	Obstacles []string // the plan is refused unless this is nil
}

// AllOf is the Choice of an Adoption, and of the Resumption after it. epochs has the last leader
// epoch of the chosen history, for each partition that has several.
func AllOf(epochs map[int32]kafka.LeaderEpoch) Choice { return Choice{Epoch: -1, epochs: epochs} }

// Namesakes is the refusal if several topics have had the name, and no id chooses one.
type Namesakes []*Orphan

func (Namesakes) Error() string { return "several topics have had this name" }

type adopter struct {
	resumer
	plan Adoption
}

// Adopt completes the operator's request, whose ID may be zero and whose Partitions may be -1. It
// adds to LeftOut the segments that the Rebuild must pass over. See AllOf for epochs.
func (t *Planner) Adopt(request safeguard.Adoption, epochs map[int32]kafka.LeaderEpoch) (*Adoption, error) {
	a := &adopter{resumer{Planner: t, Choice: AllOf(epochs)}, Adoption{Adoption: request}}
	a.adopts = true
	plan := &a.plan
	if err := a.chooseTopic(); err != nil {
		return nil, err
	}
	partitions := a.uploadedPartitions()
	least := partitions[len(partitions)-1].Index + 1
	if plan.Partitions >= 0 && plan.Partitions < least {
		return nil, fmt.Errorf("--partitions must be at least %d, because partition %d has uploads", least, least-1)
	}
	plan.Partitions = max(plan.Partitions, least)
	for _, p := range partitions {
		if err := a.examine(p); err != nil {
			plan.Obstacles = append(plan.Obstacles, fmt.Sprintf("%v: %v", p.Partition, err))
		}
	}
	plan.LeaderEpoch = plan.SealEpoch + 1
	return plan, nil
}

func (a *adopter) chooseTopic() error {
	if a.Named(a.plan.Name).Topic != nil {
		return fmt.Errorf("the topic %s exists; if it has the id in the bucket, use highwater tiered rebuild and resume; otherwise copy its records to another topic, and then delete it", a.plan.Name)
	}
	found := slices.DeleteFunc(a.Orphans(), func(o *Orphan) bool { return !a.plan.ID.IsZero() && o.ID != a.plan.ID })
	switch len(found) {
	case 0:
		return errors.New("the bucket and prefix of --config have no such topic without entries; a deleted topic may need highwater undelete")
	case 1:
		a.plan.ID = found[0].ID
		return nil
	}
	return Namesakes(found)
}

// uploadedPartitions returns the partitions with objects, as if they had no leaders.
func (a *adopter) uploadedPartitions() []*Partition {
	byIndex := map[int32]*Partition{}
	for _, f := range a.Stored { // any order: sorted below
		if f.Partition.TopicID != a.plan.ID || !a.lacksEntry(f) {
			continue
		}
		p := cmp.Or(byIndex[f.Partition.Index], &Partition{Partition: f.Partition, State: kmsg.MetadataResponseTopicPartition{Leader: -1}})
		byIndex[p.Index] = p
		if f.Complete {
			p.unlisted = append(p.unlisted, f)
		} else {
			p.incomplete = append(p.incomplete, f)
		}
	}
	return slices.SortedFunc(maps.Values(byIndex), func(p, q *Partition) int { return cmp.Compare(p.Index, q.Index) })
}

// examine tries the rebuild on the planner's own copy of the catalogue, and chooses the history.
func (a *adopter) examine(p *Partition) error {
	var plan Rebuild
	if err := a.planRebuild(&plan, p); err != nil {
		return err
	}
	if problems := slices.Concat(plan.Unusable, plan.Conflicts); problems != nil {
		a.plan.Obstacles = append(a.plan.Obstacles, problems...)
		return errors.New("for each segment above, " + UnreadableAdvice)
	}
	for _, s := range plan.Entries {
		a.assumeListed(s)
		a.plan.SealEpoch = max(a.plan.SealEpoch, s.LastEpoch()+1)
	}
	p.unlisted = nil
	if plan.Entries == nil {
		return fmt.Errorf("%s; %s", p.describeIncomplete()[0], UnreadableAdvice)
	}
	log, err := a.chooseLog(p, 0)
	if err != nil {
		return err
	}
	for _, s := range plan.Entries {
		if s.Last < log.Start { // with an entry, the leader would delete it
			a.LeftOut = append(a.LeftOut, s.ID)
		}
	}
	a.plan.Logs = append(a.plan.Logs, log)
	return nil
}
