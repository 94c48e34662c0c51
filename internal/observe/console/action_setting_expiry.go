package console

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// expiry is what lies beyond a stricter retention. It goes as soon as all of its segment does.
type expiry struct {
	Offsets int64 `json:"offsets"`
	Total   int64 `json:"total"`
	// Bytes is -1 if unknown. It takes all records of a partition to have one size, and so does
	// Offsets if Estimated is set.
	Bytes     int64         `json:"bytes"`
	Estimated bool          `json:"estimated"`
	Groups    []unreadGroup `json:"groups"`
	Notes     []string      `json:"notes"` // what these figures leave out
}

// unreadGroup is a group that hasn't read the whole topic. Offsets counts those that expire, and
// Later those for which it has less time from now on.
type unreadGroup struct {
	ID      string `json:"id"`
	Offsets int64  `json:"offsets"`
	Later   int64  `json:"later"`
}

// expiringLog has the offsets from start to end. Those below kept expire.
type expiringLog struct{ start, kept, end int64 }

// retention returns retention.ms or retention.bytes, or the largest number if it deletes nothing.
func (t topicSettings) retention(key string) int64 {
	if n := t.value(key).Int; n >= 0 && t.hasPolicy("delete") {
		return n
	}
	return math.MaxInt64
}

// planExpiry takes the layout of one topic. It returns nil unless retention gets stricter.
func planExpiry(l *layout, before, after topicSettings) *expiry {
	age, limit := after.retention("retention.ms"), after.retention("retention.bytes")
	byAge, bySize := age < before.retention("retention.ms"), limit < before.retention("retention.bytes")
	if !byAge && !bySize {
		return nil
	}
	keys := client.SortedPartitions(l.leaders)
	starts, ends := l.offsets(keys, earliest), l.offsets(keys, latest)
	kept := starts
	if byAge {
		kept = l.offsetsAtTime(keys, max(time.Now().UnixMilli()-age, 0), ends)
	}
	var sizes map[kafka.TopicPartition]int64
	if !after.value("remote.storage.enable").Bool { // brokers tell only the size on their disks
		sizes = l.sizes()
	}
	e := &expiry{Estimated: bySize}
	expiring := map[kafka.TopicPartition]expiringLog{}
	var unknown []string
	for _, key := range keys {
		if known(starts, key) == nil || known(ends, key) == nil || known(kept, key) == nil || (bySize && known(sizes, key) == nil) {
			unknown = append(unknown, key.String())
			continue
		}
		all, gone := ends[key]-starts[key], kept[key]-starts[key]
		if bySize && sizes[key] > limit {
			gone = max(gone, shareOf(all, sizes[key]-limit, sizes[key]))
		}
		e.Total += all
		e.Offsets += gone
		e.Bytes += shareOf(sizes[key], gone, all)
		expiring[key] = expiringLog{starts[key], starts[key] + gone, ends[key]}
	}
	if len(sizes) < len(keys) {
		e.Bytes = -1
	}
	groups, notes := groupsWithPositions(l, func(string) bool { return true })
	if unknown != nil {
		notes = append(notes, "Any records of these partitions may be deleted too, because their offsets or sizes are unknown: "+clusterview.FirstFew(unknown))
	}
	if slices.ContainsFunc(groups, func(g *groupRow) bool { return g.PositionsError != "" }) {
		notes = append(notes, "The offsets of some groups could not be read.")
	}
	e.Groups, e.Notes = list(unreadGroups(groups, expiring)), notes
	return e
}

// shareOf returns n * part / whole, rounded up.
func shareOf(n, part, whole int64) int64 {
	return int64(math.Ceil(float64(n) * float64(part) / float64(max(whole, 1))))
}

// unreadGroups lists the group that would miss the most first.
func unreadGroups(groups []*groupRow, expiring map[kafka.TopicPartition]expiringLog) (unread []unreadGroup) {
	for _, g := range groups {
		commits := map[kafka.TopicPartition]int64{}
		for _, p := range g.Positions {
			if _, ours := expiring[p.key()]; ours {
				commits[p.key()] = p.Offset
			}
		}
		if len(commits) == 0 {
			continue
		}
		u := unreadGroup{ID: g.ID}
		for key, log := range expiring {
			next := max(commits[key], log.start) // some clients commit nothing before their first record
			u.Offsets += max(log.kept-next, 0)
			u.Later += max(log.end-max(next, log.kept), 0)
		}
		if u.Offsets+u.Later > 0 {
			unread = append(unread, u)
		}
	}
	slices.SortFunc(unread, func(a, b unreadGroup) int {
		return cmp.Or(cmp.Compare(b.Offsets, a.Offsets), cmp.Compare(b.Later, a.Later), cmp.Compare(a.ID, b.ID))
	})
	return unread
}

// sizes returns the bytes of the leaders' logs. Those without an answer are missing.
func (l *layout) sizes() map[kafka.TopicPartition]int64 {
	var v clusterview.View
	_ = l.ReadBrokers(&v) // an error only means fewer sizes
	sizes := map[kafka.TopicPartition]int64{}
	for key, leader := range l.leaders {
		if r := v.Reports[kafka.BrokerID(leader)]; r != nil && known(r.Sizes, key) != nil {
			sizes[key] = r.Sizes[key]
		}
	}
	return sizes
}
