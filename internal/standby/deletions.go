package standby

// A standby follows its source's log starts late, because a cut may need the records. Deleted
// records must not return in silence, so:
//
//  1. Each leader remembers when it has heard of a start, and reports that.
//  2. The list pair.Deletions has those that could be forgotten: when they are held for long, when
//     the source is lost, and when their topic is deleted.
//  3. A promotion reduces the list to the deletions before the cut, and its receipt names the rest.
//     A switch takes them all.
//  4. Each leader of the new primary applies the list, also that of a topic which is restored.
//
// The source answers a deletion without waiting for its standby, which stores it within about ten
// seconds, or when it loses the source. If the partition's leader crashes before that, and the
// source is lost too, the records return without being named.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

const (
	// maxDeletions limits the deletions that are remembered for one partition. It is a guess.
	maxDeletions = 6
	// perDeletion lengthens the pause between two writes of the list, to about 10 kB a second.
	perDeletion = 10 * time.Millisecond
)

// MergeDeletions returns the deletions of some lists, with ascending starts and times. If there are
// too many, some count as part of the next one. A cut then names them instead of applying them.
func MergeDeletions(lists ...[]pair.Deletion) (out []pair.Deletion) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b pair.Deletion) int {
		return cmp.Or(cmp.Compare(a.ObservedAt, b.ObservedAt), cmp.Compare(b.LogStartOffset, a.LogStartOffset))
	})
	for _, d := range all {
		if len(out) == 0 || d.LogStartOffset > out[len(out)-1].LogStartOffset {
			out = append(out, d)
		}
	}
	for len(out) > maxDeletions {
		// A cut is usually recent, so a delay weighs less for an old deletion. The first one stays,
		// or the log would never follow.
		newest := out[len(out)-1].ObservedAt
		delay := func(i int) float64 {
			return float64(out[i+1].ObservedAt-out[i].ObservedAt) / float64(newest-out[i+1].ObservedAt+1000)
		}
		least := 1
		for i := 2; i < len(out)-1; i++ {
			if delay(i) < delay(least) {
				least = i
			}
		}
		out = slices.Delete(out, least, least+1)
	}
	return out
}

type heldDeletions map[kafka.TopicIDPartition][]pair.Deletion

// held returns all deletions that this cluster holds back, and those that the list has.
func (v *View) held() (all, stored heldDeletions) {
	all, stored = heldDeletions{}, pair.HeldDeletions(v.Image)
	for id, deletions := range stored { // in any order
		if v.Image.TopicByID(id.TopicID) != nil || undelete.Has(v.Image, id.TopicID) {
			all[id] = deletions
		}
	}
	for _, r := range v.Reports { // a leader has checked the list against its log
		switch {
		case r.Deletions != nil:
			all[r.TopicIDPartition] = r.Deletions
		case r.LeaderEpoch != kafka.NoLeaderEpoch:
			delete(all, r.TopicIDPartition)
		}
	}
	return all, stored
}

// list never returns nil.
func (h heldDeletions) list() []pair.PartitionDeletions {
	out := make([]pair.PartitionDeletions, 0, len(h))
	for id, deletions := range h { // in any order
		out = append(out, pair.PartitionDeletions{TopicIDPartition: id, Deletions: deletions})
	}
	slices.SortFunc(out, func(a, b pair.PartitionDeletions) int {
		return cmp.Or(a.TopicID.Compare(b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}

// changedDeletions returns the next list, or nil if the stored one is current.
func (v *View) changedDeletions() []pair.PartitionDeletions {
	if all, stored := v.held(); v.Reports != nil && !maps.EqualFunc(all, stored, slices.Equal) {
		return all.list()
	}
	return nil
}

// StoreDeletions returns the command that stores a standby's held deletions, or nil.
func StoreDeletions(v *View) *Command {
	if v.State.Role != pair.Standby || v.State.SwitchAttempt != 0 {
		return nil
	}
	if list := v.changedDeletions(); list != nil {
		return &Command{State: new(v.State), Deletions: list}
	}
	return nil
}

// storeDeletionsIfDue is rule 2. A healthy pair follows within seconds, and writes no list.
func storeDeletionsIfDue(v *View) *Command {
	count, heldForLong := 0, false
	for _, r := range v.Reports {
		count += len(r.Deletions)
		heldForLong = heldForLong || (r.Deletions != nil && v.sourceNow()-r.Deletions[0].ObservedAt > ScaleTimeout(settleLimit, v.Image).Milliseconds())
	}
	outdated := v.State.Lists[pair.Deletions].Count > 0
	paused := v.StateAge >= settleLimit+time.Duration(count)*perDeletion
	if sourceLost := v.Peer == nil; sourceLost || (paused && (heldForLong || outdated)) {
		return StoreDeletions(v)
	}
	return nil
}

// decideDeletions is rule 3. It returns the last deletion of each partition up to a time, and
// describes the later ones.
func (v *View) decideDeletions(until int64) (decided heldDeletions, later []string) {
	all, _ := v.held()
	decided = heldDeletions{}
	for _, h := range all.list() {
		name := NameOf(v.Image, h.TopicIDPartition)
		if t, isKept := undelete.Get(v.Image, h.TopicID); isKept && !t.Restoring {
			name.Topic = "the deleted topic " + t.Name
		}
		for i, d := range h.Deletions {
			if d.ObservedAt <= until {
				d.ObservedAt = 0
				decided[h.TopicIDPartition] = []pair.Deletion{d}
			} else if i == len(h.Deletions)-1 {
				later = append(later, fmt.Sprintf("%v below offset %d", name, d.LogStartOffset))
			}
		}
	}
	slices.Sort(later)
	return decided, later
}

// starts returns cut.Cut.Starts.
func (v *View) starts(decided heldDeletions) map[string][]kafka.Offset {
	all := map[string][]kafka.Offset{}
	set := func(topic string, id kafka.TopicIDPartition, start kafka.Offset) {
		for _, d := range decided[id] {
			start = max(start, d.LogStartOffset)
		}
		if start > 0 {
			missing := int(id.Partition) + 1 - len(all[topic])
			all[topic] = append(all[topic], make([]kafka.Offset, max(missing, 0))...)
			all[topic][id.Partition] = start
		}
	}
	for _, r := range v.Reports {
		set(NameOf(v.Image, r.TopicIDPartition).Topic, r.TopicIDPartition, r.LogStartOffset)
	}
	for _, f := range v.KeptTopics {
		all[f.ID.String()] = []kafka.Offset{} // another topic may have its name
		sources, _ := f.Plan()
		for n, s := range sources {
			set(f.ID.String(), kafka.TopicIDPartition{TopicID: f.ID, Partition: int32(n)}, s.Start)
		}
		if v.Image.Topic(f.Name) == nil { // for commits without an ID
			all[f.Name] = all[f.ID.String()]
		}
	}
	return all
}
