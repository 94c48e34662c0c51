package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/arrival"
)

// Facts has everything that Judge knows about a group.
type Facts struct {
	Name, Type, State string
	Members           int
	// Watched is how long this coordinator has had the group.
	Watched time.Duration
	Events  []Event // the latest ones, oldest first
	// Rebalance is how long the running rebalance has taken. Awaited, if not nil, holds it up.
	Rebalance time.Duration
	Awaited   *Client
	Commits   Rhythm
	// Outsider has made the last commit, and is no member. It is a consumer that assigns its own
	// partitions, or an administrator.
	Outsider *Client
	// NeverJoined is set if the group has only been used for storing offsets.
	NeverJoined bool
	// Hidden is set if the user may not see all of its topics.
	Hidden    bool
	Positions []Position // sorted by topic and partition
	// Uncommitted has partitions that the group should read, but in which it has no commit. Their
	// Offset is kafka.NoOffset.
	Uncommitted []Position
}

// PlaceUncommitted moves the uncommitted partitions that have got records while the group was idle
// to its Positions. Those records are unread, wherever the group was before.
func (f *Facts) PlaceUncommitted() {
	placed := func(p Position) bool { return p.Log != nil && p.Log.First != nil }
	if !slices.ContainsFunc(f.Uncommitted, placed) {
		return
	}
	for _, p := range f.Uncommitted {
		if placed(p) {
			p.Offset, p.Progress.Standing = *p.Log.First, p.Log.Age
			f.Positions = append(f.Positions, p)
		}
	}
	f.Uncommitted = slices.DeleteFunc(f.Uncommitted, placed)
	slices.SortFunc(f.Positions, func(a, b Position) int { return a.CompareTo(b.TopicPartition) })
}

// Client names a consumer.
type Client struct {
	ID     string `json:"clientId"`
	Host   string `json:"host"`
	Member string `json:"memberId,omitempty"`
}

func (c Client) String() string { return fmt.Sprintf("client %q at %s", c.ID, c.Host) }

// Event is a change of a group's members.
type Event struct {
	At     time.Time
	Kind   EventKind
	Client Client
	Reason string
}

// EventKind says what a member did.
type EventKind int8

// The kinds of events.
const (
	Joined   EventKind = iota
	Rejoined           // which started a rebalance
	Left               // or was removed, or replaced
)

// Position is a group's place in a partition.
type Position struct {
	kafka.TopicPartition
	// Offset is the commit, or a share group's start offset. Finished counts the later records that
	// a share group is done with.
	Offset   kafka.Offset
	Finished int64
	Progress Progress
	Owner    *Client // nil unless a member has the partition
	// OtherOutsider is set if the group's Outsider may not have made this commit.
	OtherOutsider bool
	// IdleSince is set for an uncommitted partition of a group whose members have all left. It is
	// the timestamp of their last commit in the topic.
	IdleSince int64
	// CommitExpires is the time until the coordinator forgets the commit, or nil.
	CommitExpires *time.Duration
	// Unsubscribed is set if the group has members, but none for this topic.
	Unsubscribed bool

	// Log is nil if the partition is Leaderless, or else for the reason in Unanswered.
	Log        *Log
	Leaderless bool
	Unanswered string
	// Fetches and Throttled say what the owner or outsider has done lately with the topic.
	Fetches, Throttled bool
	TransactionalID    string // of Log.Transaction, if it is known
	Loss               Loss
}

// CompareTo orders positions by topic and partition.
func (p Position) CompareTo(tp kafka.TopicPartition) int {
	return cmp.Or(cmp.Compare(p.Topic, tp.Topic), cmp.Compare(p.Partition, tp.Partition))
}

// Log is a leader's answer about an offset.
type Log struct {
	arrival.Backlog
	// Expires is the time until retention may delete the offset, or nil.
	Expires       *time.Duration `json:",omitzero"`
	ExpiryUnknown bool           `json:",omitzero"`
	Damaged       bool           `json:",omitzero"` // the next record can't be read
	Progress      *Progress      `json:",omitzero"` // of a share group
	// First is the offset in question, if the leader has found it from Position.IdleSince.
	First *kafka.Offset `json:",omitzero"`
}

// Retention has the limits of a topic. A negative one doesn't apply.
type Retention struct {
	Time  time.Duration
	Bytes int64
}

// Expires returns the time until a segment may be deleted, or nil if that is not in sight. newest
// is the largest timestamp up to its end, and bytesAfter the size of the later segments.
func (r Retention) Expires(now time.Time, newest, bytesAfter int64, bytesPerSecond float64) *time.Duration {
	const never = 100 * 365 * 24 * 3600.0
	left := never
	if r.Time >= 0 && newest > 0 {
		left = r.Time.Seconds() + float64(newest-now.UnixMilli())/1000
	}
	switch {
	case r.Bytes < 0:
	case bytesAfter >= r.Bytes:
		left = 0
	case bytesPerSecond > 0:
		left = min(left, float64(r.Bytes-bytesAfter)/bytesPerSecond)
	}
	if left >= never {
		return nil
	}
	return new(time.Duration(max(left, 0) * 1e9))
}

// Progress says how an offset moves.
type Progress struct {
	Standing time.Duration // at least so long
	Rate     float32       // offsets per second while it moved; 0 if unknown
	Rewound  bool          // its last move was backwards
}

// Pace follows an offset. It is small, because a coordinator has one for each commit.
type Pace struct {
	mark          kafka.Offset
	marked, moved uint32 // Unix times
	rate          float32
	rewound       bool
}

// rateSeconds is the shortest time over which a Pace measures.
const rateSeconds = 15

// Moved notes a new value of the offset.
func (p *Pace) Moved(now time.Time, from, to kafka.Offset) {
	p.moved, p.rewound = uint32(now.Unix()), to < from
	switch {
	case p.marked == 0 || to < p.mark || p.moved < p.marked:
		p.mark, p.marked, p.rate = to, p.moved, 0
	case p.moved-p.marked >= rateSeconds:
		p.mark, p.marked, p.rate = to, p.moved, float32(to-p.mark)/float32(p.moved-p.marked)
	}
}

// Progress returns what the moves so far show.
func (p *Pace) Progress(now time.Time) Progress {
	return Progress{max(now.Sub(time.Unix(int64(p.moved), 0)), 0), p.rate, p.rewound}
}

// Rhythm has the times of a group's last three rounds of commits, newest first.
type Rhythm [3]time.Time

// Committed notes a commit. Those within a few seconds are one round.
func (r *Rhythm) Committed(now time.Time) {
	if now.Sub(r[0]) >= 3*time.Second {
		*r = Rhythm{now, r[0], r[1]}
	}
}

// patience returns how long a commit may stand before unread records. It is longer for a group that
// commits seldom but regularly, such as at each checkpoint.
func (r *Rhythm) patience() time.Duration {
	last, before := r[0].Sub(r[1]), r[1].Sub(r[2])
	regular := !r[2].IsZero() && (last-before).Abs() <= last/5
	if regular && last <= longestRhythm {
		return max(usualPatience, last+last/3)
	}
	return usualPatience
}
