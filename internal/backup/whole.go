package backup

import (
	"cmp"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// A point has a partition whole unless it names it as behind, or names its topic as omitted or
// unreadable. The point is whole if it has all partitions whole. Records and topics that the
// cluster has deleted or lost make no difference, because no later point could have them.

// TopicsUnreadable is the text of the lack that names the topics which the login may not read. The
// other denied lacks name things beside the records. It is stored, so it must not change.
const TopicsUnreadable = "These topics are missing. The login needs Read on them."

// Verdict says whether a point is whole. The list, an expiry, the metrics and a restore all use it.
type Verdict struct {
	behind, missing map[string]bool // partitions and topics, by their names
	counts          map[LackKind]int
}

// Judge returns the verdict on a point.
func Judge(s *Summary) Verdict {
	v := Verdict{map[string]bool{}, map[string]bool{}, map[LackKind]int{}}
	for _, l := range s.Lacks {
		v.counts[l.Kind] += max(1, len(l.Names))
		for _, name := range l.Names {
			switch {
			case l.Kind == Behind:
				v.behind[name] = true
			case l.Kind == Omitted, l.Kind == Denied && l.Text == TopicsUnreadable:
				v.missing[name] = true
			}
		}
	}
	return v
}

// Whole reports whether the point has all partitions whole.
func (v Verdict) Whole() bool { return v.shortfall() == 0 }

func (v Verdict) shortfall() int { return len(v.behind) + len(v.missing) }

// Lacks reports whether the point has only an older state of a partition, or nothing of it.
func (v Verdict) Lacks(p kafka.TopicPartition) bool {
	return v.behind[p.String()] || v.missing[p.Topic]
}

// LacksTopic reports whether the point has nothing of a topic that the cluster had.
func (v Verdict) LacksTopic(name string) bool { return v.missing[name] }

// MissingTopics counts those topics.
func (v Verdict) MissingTopics() int { return len(v.missing) }

// Count counts the names in the lacks of a kind. A lack without names counts as one.
func (v Verdict) Count(kind LackKind) int { return v.counts[kind] }

// Compare is negative if a restore gets more from this point than from another. No point is better
// than one with the zero Verdict.
func (v Verdict) Compare(other Verdict) int {
	doubts := func(of Verdict) int { return of.Count(Denied) + of.Count(Torn) }
	return cmp.Or(v.shortfall()-other.shortfall(), doubts(v)-doubts(other))
}

// clockTolerance is far more than synchronized clocks differ. It is a guess.
const clockTolerance = time.Hour

// InFuture reports whether a stored time must have come from a wrong clock.
func InFuture(t, now time.Time) bool { return t.After(now.Add(clockTolerance)) }
