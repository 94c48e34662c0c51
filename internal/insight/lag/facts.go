package lag

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/insight/arrival"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/positions"
)

// Facts has everything that Judge knows about a group.
type Facts struct {
	Name    string
	Type    string // classic, consumer, share or streams
	State   string // as ListGroups shows it
	Members int    // if 0, only NonMember can be a reader
	// ObservedFor is how long this coordinator has had the group. It knows nothing of the time
	// before, so it blames no reader at first.
	ObservedFor time.Duration
	// Events has the latest ones, oldest first. They show members that keep leaving, and those that
	// have only just joined.
	Events []Event
	// RebalanceAge is how long the running rebalance has taken, or 0. A long one becomes the cause.
	RebalanceAge time.Duration
	// AwaitedMember holds that rebalance up, and the explanation names it. It may be nil.
	AwaitedMember *Client
	// CommitTimes shows how often the group commits, and so how long a commit may stand.
	CommitTimes CommitTimes
	// NonMember has made the last commit, or is nil. It is a consumer that assigns its own
	// partitions, or an administrator. It only counts as a reader while it fetches or keeps
	// committing.
	NonMember *Client
	// OffsetsOnly is set if no member has ever joined. A new coordinator then waits for a commit
	// before it says that nobody reads.
	OffsetsOnly bool
	// HasHiddenTopics is set if positions were removed because the user may not see their topics.
	// The explanation then doesn't claim that the group has no commits.
	HasHiddenTopics bool
	// Positions has the partitions with a commit, sorted by topic and partition.
	Positions []Position
	// Uncommitted has partitions that the group should read, but in which it has no commit. Their
	// Offset is kafka.NoOffset. If one may have records, the lag is only a lower bound.
	Uncommitted []Position
}

// PlaceUncommitted moves the uncommitted partitions that have got records while the group was idle
// to its Positions. Those records are unread, wherever the group was before.
func (f *Facts) PlaceUncommitted() {
	placed := func(p Position) bool { return p.Log != nil && p.Log.FirstUnread != nil }
	if !slices.ContainsFunc(f.Uncommitted, placed) {
		return
	}
	for _, p := range f.Uncommitted {
		if placed(p) {
			p.Offset, p.Progress.UnchangedFor = *p.Log.FirstUnread, p.Log.Age
			f.Positions = append(f.Positions, p)
		}
	}
	f.Uncommitted = slices.DeleteFunc(f.Uncommitted, placed)
	slices.SortFunc(f.Positions, func(a, b Position) int { return a.CompareTo(b.TopicPartition) })
}

// Client names a consumer.
type Client struct {
	ID       string `json:"clientId"` // its client.id
	Host     string `json:"host"`
	MemberID string `json:"memberId,omitempty"` // empty unless it is a member
}

func (c Client) String() string { return fmt.Sprintf("client %q at %s", c.ID, c.Host) }

// Event is a change of a group's members.
type Event struct {
	At     time.Time
	Kind   EventKind
	Client Client
	Reason string // may be a client's text, and is quoted in explanations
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
	// Offset is the committed offset, or the first that a share group hasn't finished. The lag
	// counts from it.
	Offset kafka.Offset
	// DeliveryCompleteCount counts the later records that a share group is done with. They are no
	// lag.
	DeliveryCompleteCount int64
	// Progress says how Offset has moved, which tells a stuck reader from a slow one.
	Progress Progress
	// MovedBack is set if the coordinator has lately moved Offset to a lost end.
	MovedBack *positions.Move
	// Owner is the member that has the partition, or nil.
	Owner *Client
	// MayBeOtherNonMember is set if the group's NonMember may not have made this commit. Then no
	// reader is named.
	MayBeOtherNonMember bool
	// IdleSince is set for an uncommitted partition of a group whose members have all left. It is
	// the timestamp of their last commit in the topic. The records that have arrived since count as
	// unread.
	IdleSince int64
	// CommitExpires is the time until the coordinator forgets the commit, or nil. If nobody reads
	// and that precedes the records' expiry, it becomes Amount.ExpiresIn.
	CommitExpires *time.Duration
	// Unsubscribed is set if no member subscribes to this topic. Its unread records then have the
	// cause NoMembers, even if the group has members.
	Unsubscribed bool

	// Log is the leader's answer. If it is nil, the lag is not known, and one of the next two
	// fields says why.
	Log *Log
	// Leaderless gives the cause Offline.
	Leaderless bool
	// LogError gives the cause Unknown. It continues the word "because".
	LogError string
	// RecentlyFetched means that Owner or the group's NonMember has lately fetched from the topic.
	RecentlyFetched bool
	// Throttled means that a quota has lately paused those fetches. It becomes the cause if the
	// partition is late.
	Throttled bool
	// TransactionalID is that of Log.Transaction. It is empty if it isn't known, or the user may
	// not see it.
	TransactionalID string
	// Loss is set by Losses.Review, and becomes Amount.Missed.
	Loss Loss
}

// CompareTo orders positions by topic and partition.
func (p Position) CompareTo(tp kafka.TopicPartition) int {
	return cmp.Or(cmp.Compare(p.Topic, tp.Topic), cmp.Compare(p.Partition, tp.Partition))
}

// Log is a leader's answer about an offset.
type Log struct {
	arrival.Backlog
	// Expires is the time until retention may delete the next record. It is nil if that is not in
	// sight, or not known.
	Expires *time.Duration `json:",omitzero"`
	// ExpiryUnknown means the latter, and makes the amount Partial.
	ExpiryUnknown bool `json:",omitzero"`
	// Damaged means that the next record can't be read. A late partition then has the cause
	// Offline.
	Damaged bool `json:",omitzero"`
	// Progress is only set for a share group, whose start offset moves at the leader. It replaces
	// Position.Progress.
	Progress *Progress `json:",omitzero"`
	// FirstUnread is the first offset that has arrived since Position.IdleSince, or nil. The answer
	// is then about that offset.
	FirstUnread *kafka.Offset `json:"First,omitzero"`
}

// Retention has the limits of a topic. A negative one doesn't apply.
type Retention struct {
	Time  time.Duration // retention.ms
	Bytes int64         // retention.bytes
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
	// UnchangedFor is how long the offset has not moved, at least. A reader is only stuck if both
	// this and the wait of the next record are long.
	UnchangedFor time.Duration `json:"Standing"`
	// Rate is in offsets per second while it moved. 0 means unknown, and then so is the trend of a
	// group that trails.
	Rate float32
	// MovedBack means that its last move was backwards, as in a reset. The old records after it
	// then don't prove a slow reader.
	MovedBack bool `json:"Rewound"`
}

// ProgressTracker follows an offset. It is small, because a coordinator has one for each commit.
type ProgressTracker struct {
	// sampleOffset is the offset at sampledAt, from which the next rate is measured.
	sampleOffset kafka.Offset
	sampledAt    uint32 // Unix time; 0 before the first move
	movedAt      uint32 // Unix time
	rate         float32
	movedBack    bool
}

// rateSeconds is the shortest time over which a ProgressTracker measures.
const rateSeconds = 15

// Moved notes a new value of the offset.
func (p *ProgressTracker) Moved(now time.Time, from, to kafka.Offset) {
	p.movedAt, p.movedBack = uint32(now.Unix()), to < from
	switch {
	case p.sampledAt == 0 || to < p.sampleOffset || p.movedAt < p.sampledAt:
		p.sampleOffset, p.sampledAt, p.rate = to, p.movedAt, 0
	case p.movedAt-p.sampledAt >= rateSeconds:
		p.sampleOffset, p.sampledAt, p.rate = to, p.movedAt, float32(to-p.sampleOffset)/float32(p.movedAt-p.sampledAt)
	}
}

// Progress returns what the moves so far show.
func (p *ProgressTracker) Progress(now time.Time) Progress {
	return Progress{max(now.Sub(time.Unix(int64(p.movedAt), 0)), 0), p.rate, p.movedBack}
}

// CommitTimes has the times of a group's last three rounds of commits, newest first.
type CommitTimes [3]time.Time

// Committed notes a commit. Those within a few seconds are one round.
func (r *CommitTimes) Committed(now time.Time) {
	if now.Sub(r[0]) >= 3*time.Second {
		*r = CommitTimes{now, r[0], r[1]}
	}
}

// patience returns how long a commit may stand before unread records. It is longer for a group that
// commits seldom but regularly, such as at each checkpoint.
func (r *CommitTimes) patience() time.Duration {
	last, before := r[0].Sub(r[1]), r[1].Sub(r[2])
	regular := !r[2].IsZero() && (last-before).Abs() <= last/5
	if regular && last <= longestRhythm {
		return max(usualPatience, last+last/3)
	}
	return usualPatience
}
