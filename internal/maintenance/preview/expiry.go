package preview

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Expiry is what lies beyond a stricter retention. It goes as soon as all of its segment does.
type Expiry struct {
	Offsets int64 `json:"offsets"`
	Total   int64 `json:"total"`
	// Bytes is -1 if unknown. It takes all records of a partition to have one size, and so does
	// Offsets if Estimated is set.
	Bytes     int64         `json:"bytes"`
	Estimated bool          `json:"estimated"`
	Groups    []UnreadGroup `json:"groups"`
	Notes     []string      `json:"notes"` // what these figures leave out
}

// UnreadGroup is a group that hasn't read the whole topic. Offsets counts those that expire, and
// Later those for which it has less time from now on.
type UnreadGroup struct {
	ID      string `json:"id"`
	Offsets int64  `json:"offsets"`
	Later   int64  `json:"later"`
}

// expiringLog has the offsets from start to end. Those below kept expire.
type expiringLog struct {
	key              kafka.TopicPartition
	start, kept, end int64
}

// Cut says which records of a topic go.
type Cut struct {
	ByAge, BySize bool
	Time          int64 // of the oldest record that stays, in milliseconds, if ByAge is set
	limit         int64 // bytes of a partition, if BySize is set
	all           bool
	tiered        bool // brokers tell only the size on their disks
}

// CutOf reports whether retention gets stricter, and how.
func CutOf(before, after Settings, now time.Time) (c Cut, stricter bool) {
	age, limit := after.retention("retention.ms"), after.retention("retention.bytes")
	c = Cut{ByAge: age < before.retention("retention.ms"), BySize: limit < before.retention("retention.bytes"),
		Time: max(now.UnixMilli()-age, 0), limit: limit, tiered: after.value("remote.storage.enable").Bool}
	return c, c.ByAge || c.BySize
}

// Deletion returns the cut that takes all records of a topic.
func Deletion(s Settings) Cut { return Cut{all: true, tiered: s.value("remote.storage.enable").Bool} }

// Logs has the answers of the brokers. A partition without an answer is missing from a map.
type Logs struct {
	Starts, Ends map[kafka.TopicPartition]int64
	AtTime       map[kafka.TopicPartition]int64 // for Cut.Time; negative if all records are older
	Sizes        map[kafka.TopicPartition]int64 // the leaders' bytes
	Groups       []Group
	Notes        []string // about brokers that didn't answer
}

// Group has the positions of a group. An unknown one is negative, and counts as the log's start.
type Group struct {
	ID      string
	Commits map[kafka.TopicPartition]int64
	Partial bool // some could not be read
}

// Expire adds up what a cut takes from the partitions of a topic. someOf shortens a list of names.
func Expire(c Cut, partitions []kafka.TopicPartition, l Logs, someOf func([]string) string) *Expiry {
	e := &Expiry{Estimated: c.BySize, Notes: append([]string{}, l.Notes...)}
	var expiring []expiringLog
	var unknown []string
	allSized := true
	for _, key := range partitions {
		size, sized := l.Sizes[key]
		sized = sized && size >= 0 && !c.tiered
		allSized = allSized && sized
		log, known := c.byOffsets(key, l)
		if !known || (c.BySize && !sized) {
			unknown = append(unknown, key.String())
			continue
		}
		all, gone := log.end-log.start, log.kept-log.start
		if c.BySize && size > c.limit {
			gone = max(gone, shareOf(all, size-c.limit, size))
		}
		e.Total += all
		e.Offsets += gone
		e.Bytes += shareOf(size, gone, all)
		log.kept = log.start + gone
		expiring = append(expiring, log)
	}
	if !allSized {
		e.Bytes = -1
	}
	if unknown != nil {
		e.Notes = append(e.Notes, "Any records of these partitions may be deleted too, because their offsets or sizes are unknown: "+someOf(unknown))
	}
	if slices.ContainsFunc(l.Groups, func(g Group) bool { return g.Partial }) {
		e.Notes = append(e.Notes, "The offsets of some groups could not be read.")
	}
	e.Groups = unreadGroups(l.Groups, expiring)
	return e
}

// byOffsets returns what a cut takes from a partition, apart from its limit of bytes.
func (c Cut) byOffsets(key kafka.TopicPartition, l Logs) (_ expiringLog, known bool) {
	start, hasStart := l.Starts[key]
	end, hasEnd := l.Ends[key]
	kept, hasKept := l.AtTime[key]
	switch {
	case !c.ByAge && !c.all:
		kept, hasKept = start, true
	case c.all || kept < 0:
		kept, hasKept = end, true
	}
	return expiringLog{key, start, kept, end}, hasStart && hasEnd && hasKept && min(start, end) >= 0
}

// shareOf returns n * part / whole, rounded up.
func shareOf(n, part, whole int64) int64 {
	return int64(math.Ceil(float64(n) * float64(part) / float64(max(whole, 1))))
}

// unreadGroups lists the group that would miss the most first.
func unreadGroups(groups []Group, expiring []expiringLog) []UnreadGroup {
	unread := []UnreadGroup{}
	for _, g := range groups {
		u, reads := UnreadGroup{ID: g.ID}, false
		for _, log := range expiring {
			commit, committed := g.Commits[log.key]
			reads = reads || committed
			next := max(commit, log.start) // some clients commit nothing before their first record
			u.Offsets += max(log.kept-next, 0)
			u.Later += max(log.end-max(next, log.kept), 0)
		}
		if reads && u.Offsets+u.Later > 0 {
			unread = append(unread, u)
		}
	}
	slices.SortFunc(unread, func(a, b UnreadGroup) int {
		return cmp.Or(cmp.Compare(b.Offsets, a.Offsets), cmp.Compare(b.Later, a.Later), cmp.Compare(a.ID, b.ID))
	})
	return unread
}
