package cut

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// A standby has to work with what it has when its source is lost. A backup can ask, so offsets take
// the place of most times. It notes the ends of logs in this order, and then copies up to them:
//
//  1. Those of the coordinators, as their Floor. Earlier commits must stay, because the source may
//     have deleted or compacted what they replace.
//  2. Those of the coordinators again, as their Ceiling.
//  3. Those of all other logs. They have all records of the decisions below the ceilings, and the
//     markers of those that were completed there.
//  4. Those of the coordinators a third time. So each marker in the copy has its decision.
//
// A commit with a record between steps 2 and 4 is undone, and so is each that isn't older than it.
// A commit that stays is then either whole, or is its producer's last and only lacks markers.

// Coordinator is the copy of one partition of __transaction_state, up to step 4.
type Coordinator struct {
	*Ledger
	Floor, Ceiling kafka.Offset
}

// Marker is a transaction marker that was copied since step 1.
type Marker struct {
	Stamp
	Producer kafka.ProducerID
	Offset   kafka.Offset
}

// Live is a cut through the copy of a running cluster.
type Live struct {
	// Records has the offsets of the records about undone commits, for each Coordinator.
	Records [][]kafka.Offset
	// Hasty means that a commit from before step 1 was completed after step 2. The cut is then
	// invalid. Try again, with a longer pause between those steps.
	Hasty bool
	// Unsure means that the times are too close, or that the clocks differ too much. A commit that
	// stays may then depend on an undone one, or an old client's transaction may be torn.
	Unsure bool

	bounds    map[kafka.ProducerID]Stamp
	completes map[kafka.ProducerID][]kafka.TopicPartition
}

// Undoes reports whether a marker must not commit.
func (c *Live) Undoes(m Marker) bool {
	bound, bounded := c.bounds[m.Producer]
	return bounded && !m.Before(bound)
}

// Completes reports whether a producer's open transaction must be committed.
func (c *Live) Completes(p kafka.TopicPartition, producer kafka.ProducerID) bool {
	return slices.Contains(c.completes[producer], p)
}

// txnDecisions has the recent decisions of one transactional id.
type txnDecisions struct {
	entries        []entry
	coordinator    int
	floor, ceiling kafka.Offset
}

// FindLive returns the latest cut that the offsets prove.
func FindLive(coordinators []Coordinator, markers []Marker) *Live {
	var all []txnDecisions
	for i, c := range coordinators {
		for _, id := range slices.Sorted(maps.Keys(c.byID)) {
			all = append(all, txnDecisions{c.byID[id], i, c.Floor, c.Ceiling})
		}
	}
	c := &Live{
		Records: make([][]kafka.Offset, len(coordinators)),
		bounds:  map[kafka.ProducerID]Stamp{}, completes: map[kafka.ProducerID][]kafka.TopicPartition{},
	}
	limit := c.moveToPauses(all, c.firstUnproven(all), skewOf(all, markers))
	for _, h := range all {
		c.apply(h, limit)
	}
	for _, offsets := range c.Records {
		slices.Sort(offsets)
	}
	return c
}

// firstUnproven returns the time of the first commit with a record above its ceiling.
func (c *Live) firstUnproven(all []txnDecisions) int64 {
	limit := int64(Never)
	for _, h := range all {
		for _, e := range h.entries {
			mayLackRecords := e.offset >= h.ceiling
			// An open transaction of its producer could be this one, or the next.
			mayLackMarkers := e.completion >= h.ceiling && e.completion != Never
			if e.commits && (mayLackRecords || mayLackMarkers) {
				limit = min(limit, e.time)
				c.Hasty = c.Hasty || e.offset < h.floor
			}
		}
	}
	return limit
}

// split returns the decisions before and after a cut that undoes the commits from a time on.
func (h txnDecisions) split(limit int64) (kept, undone []entry) {
	i := slices.IndexFunc(h.entries, func(e entry) bool { return e.offset >= h.floor && e.time >= limit })
	if i < 0 || !slices.ContainsFunc(h.entries[i:], func(e entry) bool { return e.commits }) {
		return h.entries, nil
	}
	return h.entries[:i], h.entries[i:]
}

// moveToPauses lowers the limit until times can tell which markers of old clients lie after it.
func (c *Live) moveToPauses(all []txnDecisions, limit, skew int64) int64 {
	const safety = 4 // the bound is in the middle of the pause, and skew may be too low
	lowered := limit
	for again := true; again; {
		again = false
		for _, h := range all {
			kept, undone := h.split(lowered)
			if undone == nil || undone[0].ownEpoch || undone[0].time-undone[0].quietSince > safety*skew {
				continue
			}
			if len(kept) == 0 || kept[len(kept)-1].offset < h.floor {
				c.Unsure = true
				return limit
			}
			lowered, again = kept[len(kept)-1].time, true
		}
	}
	return lowered
}

// skewOf returns how far the brokers' clocks are seen to differ. With equal clocks, each marker
// lies between a decision of its producer and the completion.
func skewOf(all []txnDecisions, markers []Marker) (skew int64) {
	byProducer := map[kafka.ProducerID][]entry{}
	for _, h := range all {
		byProducer[h.entries[0].producer] = h.entries
	}
	for _, m := range markers {
		entries := byProducer[m.Producer]
		if entries == nil || m.Time <= entries[0].quietSince { // its decision may be forgotten
			continue
		}
		i, _ := slices.BinarySearchFunc(entries, m.Time, func(e entry, time int64) int { return cmp.Compare(e.time, time) })
		distance := int64(Never)
		for _, e := range entries[max(i-1, 0):min(i+1, len(entries))] {
			distance = min(distance, max(e.time-m.Time, m.Time-e.completed))
		}
		skew = max(skew, distance)
	}
	return skew
}

func (c *Live) apply(h txnDecisions, limit int64) {
	kept, undone := h.split(limit)
	for _, e := range kept {
		c.Unsure = c.Unsure || (e.commits && e.time >= limit)
		if e.commits && e.completion == Never {
			c.completes[e.producer] = e.partitions
		}
	}
	records := &c.Records[h.coordinator]
	for _, e := range undone {
		if _, bounded := c.bounds[e.producer]; !bounded {
			c.bounds[e.producer] = e.from
		}
		if e.commits {
			*records = append(*records, e.offset)
		}
		if e.commits && e.completion != Never {
			*records = append(*records, e.completion)
		}
	}
}
