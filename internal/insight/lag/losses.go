package lag

// A log start offset above a commit is a loss at once if nobody reads the partition. A running
// consumer may have read those records without having committed yet. So its loss is a suspicion,
// until the leader refuses its fetch there, or the commit has had its time and is still too low.

import (
	"maps"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

const (
	// lossMemory is how long a loss is shown after the group has moved on.
	lossMemory = 24 * time.Hour
	// warningPause is the shortest time between two warnings about a group's partition.
	warningPause = 10 * time.Minute
	// maxLosses limits the entries to about 5 MB. A further loss shows only while the commit is
	// below the log start offset.
	maxLosses = 20_000
)

// Loss has the offsets of a partition that were deleted before a group had committed them.
type Loss struct {
	// Total counts the offsets of all ranges. 0 means that there is no loss.
	Total int64
	// Start and End are the latest range, which the report names.
	Start kafka.Offset
	End   kafka.Offset
	// At is when that range was noticed.
	At time.Time
}

// Losses remembers them for the groups of one broker. The zero value is ready for use.
type Losses struct {
	entries map[lossKey]lossEntry
	// overflowWarned is the time of the last warnings about losses that have no entry.
	overflowWarned time.Time
}

type lossKey struct {
	group     string
	topic     kafka.TopicID
	partition int32
}

type lossEntry struct {
	Loss
	// suspected is a range that a running consumer may have read. It becomes a Loss if that is
	// disproved. Its At is zero if there is none.
	suspected Loss
	// seen is when the commit was last below the log start. Expire counts from it.
	seen time.Time
	// warned is the time of the last warning. The next one waits for warningPause.
	warned time.Time
	// doubted means that the broker has logged offsets of unknown kind, which it does only once.
	doubted bool
}

// Review sets p.Loss. warn is set if that is news for the log; with an empty Loss, the news is that
// offsets of unknown kind are gone. again is set if a suspicion needs another review soon.
func (l *Losses) Review(now time.Time, f *Facts, p *Position, topic kafka.TopicID) (warn, again bool) {
	key := lossKey{f.Name, topic, p.Partition}
	e, known := l.entries[key]
	p.Loss = e.Loss
	if p.Log == nil {
		return false, !e.suspected.At.IsZero()
	}
	passed := p.lacksRecords()
	doubt := p.mayLackRecords() && f.uncertain(now, p) > 0
	if !passed && !doubt && !known {
		return false, false
	}
	s := &e.suspected
	if passed {
		e.seen = now
		if s.At.IsZero() && p.Log.Start > e.End {
			*s = Loss{Start: p.Offset, End: p.Log.Start, At: now}
		}
	}
	// A share group's reader is never refused: its start offset just follows the log's.
	mayHaveRead := f.Type != "share" && f.hasConsumer(now, p)
	switch {
	case s.At.IsZero():
	case f.refusedEnd(now, p) > s.Start && mayHaveRead:
		e.confirm(now, s.Start, max(s.End, min(p.Offset, p.Log.Start)))
	case p.Offset >= s.End && passed:
		*s = Loss{Start: p.Offset, End: p.Log.Start, At: now}
	case !passed:
		*s = Loss{}
	case !mayHaveRead || max(now.Sub(s.At), min(p.age(), p.Progress.UnchangedFor)) >= f.CommitTimes.patience():
		e.confirm(now, p.Offset, p.Log.Start)
	}
	warn = e.Total > p.Loss.Total && now.Sub(e.warned) >= warningPause
	if warn {
		e.warned = now
	}
	if doubt && e.Total == 0 {
		warn, e.doubted, e.seen = !e.doubted, true, now
	}
	p.Loss = e.Loss
	switch {
	case e.Total == 0 && s.At.IsZero() && !e.doubted:
		delete(l.entries, key)
	case l.entries == nil:
		l.entries = map[lossKey]lossEntry{key: e}
	case known || len(l.entries) < maxLosses:
		l.entries[key] = e
	default:
		if warn && now.Sub(l.overflowWarned) >= warningPause {
			l.overflowWarned = now
		}
		return warn && now.Equal(l.overflowWarned), false
	}
	return warn, !s.At.IsZero()
}

// refusedEnd returns one above the highest offset that the leader has refused to the partition's
// consumer. If that consumer isn't known, any client counts.
func (f *Facts) refusedEnd(now time.Time, p *Position) kafka.Offset {
	if reader := f.knownReader(now, p); reader != nil {
		return p.Log.Refusals.EndOf(reader.ID)
	}
	return p.Log.Refusals.End()
}

// lacksRecords reports whether records after the commit are gone.
func (p *Position) lacksRecords() bool { return p.Offset < p.Log.Start && p.Log.Deleted }

// mayLackRecords reports whether only offsets of unknown kind are gone.
func (p *Position) mayLackRecords() bool {
	return p.Log != nil && p.Offset < p.Log.Start && p.Log.Doubtful > 0 && !p.Log.Deleted
}

func (e *lossEntry) confirm(now time.Time, from, end kafka.Offset) {
	e.Loss = Loss{e.Total + max(end-max(from, e.End), 0), from, end, now}
	e.suspected = Loss{}
}

// Expire forgets old losses.
func (l *Losses) Expire(now time.Time) {
	maps.DeleteFunc(l.entries, func(_ lossKey, e lossEntry) bool { return now.Sub(e.seen) > lossMemory })
}
