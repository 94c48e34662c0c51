package standby

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// A gap in the source's log may have held the tombstone or the marker for a record that the copy
// already has. The source keeps those for delete.retention.ms, so a gap is harmless for that long
// after one of these moments:
//
//  1. The source's high watermark was at or below the gap. Everything in the gap was committed
//     later, so this holds for all replicas of the source.
//  2. The copy was empty, and has been read from one replica since. That replica still had each
//     copied record then, so the time of its tombstone had not begun. Another replica may have
//     removed both long before.
//  3. All copies were complete, and this log is older than that. This is rule 1 for a broker that
//     has just started or become the leader.
//
// The source could instead report up to which offset it has removed tombstones. But Kafka doesn't,
// and on a busy topic that offset would overtake each first copy.

// LeaderEpochs has the leader epochs of a partition in both clusters.
type LeaderEpochs struct{ Source, Own kafka.LeaderEpoch }

// GapEvidence has the moments of rules 1 and 2 for one partition. Times are in milliseconds.
type GapEvidence struct {
	// highWatermark is the source's at highWatermarkAt, and the copy has reached it (rule 1).
	highWatermark   kafka.Offset
	highWatermarkAt int64
	// emptyAt is when the copy was last empty. It only counts while the leader epochs are still
	// emptyUnder (rule 2).
	emptyAt    int64
	emptyUnder LeaderEpochs
}

// NoteReached records that the copy has reached the high watermark that the source had at a time.
func (e *GapEvidence) NoteReached(highWatermark kafka.Offset, at int64) {
	if at >= e.highWatermarkAt {
		e.highWatermark, e.highWatermarkAt = highWatermark, at
	}
}

// NoteEmpty records that the copy was empty when a fetch was sent.
func (e *GapEvidence) NoteEmpty(under LeaderEpochs, at int64) { e.emptyUnder, e.emptyAt = under, at }

// Gap describes a fetch whose response lacks offsets.
type Gap struct {
	// EndOffset is the copy's. If it is below the noted high watermark, the copy has shrunk, and
	// only rule 2 applies.
	EndOffset kafka.Offset
	// LeaderEpochs are those of the fetch.
	LeaderEpochs LeaderEpochs
	// AllCaughtUpAt is pair.State.CaughtUpAt, for rule 3. 0 turns that rule off.
	AllCaughtUpAt int64
	// OldestWrite is a time since which the log has not been emptied. Rule 3 needs it to be before
	// AllCaughtUpAt.
	OldestWrite int64
}

// Since returns the latest moment that the rules allow for a gap, or 0 if none applies.
func (e *GapEvidence) Since(g Gap) (since int64) {
	shrunk := g.EndOffset < e.highWatermark
	if !shrunk {
		since = e.highWatermarkAt
	}
	if g.LeaderEpochs == e.emptyUnder {
		since = max(since, e.emptyAt)
	}
	predates := g.OldestWrite < g.AllCaughtUpAt-clockMargin.Milliseconds()
	if predates && !shrunk {
		since = max(since, g.AllCaughtUpAt)
	}
	return since
}

// A standby must know for how long its source has kept tombstones while the copy was behind. It may
// never see a value that was set and taken back in that time, so the primary writes it down.

const (
	topicTombstones   = "delete.retention.ms"
	defaultTombstones = "log.cleaner.delete.retention.ms"
	// formerPrefix is followed by a topic's name, or by nothing for the default.
	formerPrefix = pair.Prefix + "tombstones/"
	// clockMargin is how far the clocks of the two clusters may differ. It is a guess.
	clockMargin = time.Minute
)

// millis returns the largest number for a value that isn't set.
func millis(value string) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
		return n
	}
	return math.MaxInt64
}

func notesOfRetention(img *metadata.Image, f func(topic string, former describe.Former)) {
	if c := img.Config(pair.Resource); c != nil {
		for _, e := range c.Entries {
			if topic, ok := strings.CutPrefix(e.Name, formerPrefix); ok {
				var former describe.Former
				_, _ = fmt.Sscan(e.Value, &former.Lowest, &former.Until) // NoteRetention wrote it
				f(topic, former)
			}
		}
	}
}

func formerOf(img *metadata.Image) map[string]describe.Former {
	all := map[string]describe.Former{}
	notesOfRetention(img, func(topic string, f describe.Former) { all[topic] = f })
	return all
}

// NoteRetention returns the records that remember the values which changes replace. They also
// remove the notes of deleted topics.
func NoteRetention(img *metadata.Image, changes []*schema.ConfigRecord, now int64) (out []*schema.ConfigRecord) {
	set := func(topic string, value *string) {
		out = append(out, noteRecord(formerPrefix+topic, value))
	}
	former := formerOf(img)
	for _, r := range changes {
		of, topic := topicResource(r.ResourceName), r.ResourceName
		if r.Name == defaultTombstones {
			of.Type, topic = metadata.ResourceBroker, ""
		} else if r.Name != topicTombstones {
			continue
		}
		old, _ := img.ConfigValue(of, r.Name)
		f := describe.Former{Lowest: millis(old), Until: now}
		if earlier, ok := former[topic]; ok {
			f.Lowest = min(f.Lowest, earlier.Lowest)
		}
		former[topic] = f
		set(topic, new(fmt.Sprint(f.Lowest, f.Until)))
	}
	notesOfRetention(img, func(topic string, _ describe.Former) {
		if out != nil && topic != "" && img.Topic(topic) == nil {
			set(topic, nil)
		}
	})
	return out
}

// KeptTombstones returns the lowest delete.retention.ms that a topic is known to have had since a
// time, or math.MaxInt64.
func KeptTombstones(c *describe.Catalog, topic string, since int64) int64 {
	since -= clockMargin.Milliseconds()
	inherited := millis(c.Defaults[defaultTombstones])
	if f, ok := c.Former[""]; ok && f.Until >= since {
		inherited = min(inherited, f.Lowest)
	}
	kept := inherited
	for i := range c.Configs {
		if of := &c.Configs[i]; of.Resource == topicResource(topic) {
			if value, ok := of.Get(topicTombstones); ok {
				kept = millis(value)
			}
		}
	}
	if f, ok := c.Former[topic]; ok && f.Until >= since {
		return min(kept, inherited, f.Lowest)
	}
	return kept
}
