package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Query is a client's question to a coordinator.
type Query struct {
	Groups         []string `json:"groups,omitempty"`     // all if empty
	WithPartitions bool     `json:"partitions,omitempty"` // fill Topic.Partitions
}

// Report is the answer of one broker, or of all. Its JSON is the output of highwater lag --json.
type Report struct {
	Groups []Group `json:"groups"`
	// Incomplete has a sentence for each reason why groups may be missing.
	Incomplete []string `json:"incomplete,omitempty"`
}

// CoordinatorOffline is the sentence in Report.Incomplete about groups that no broker can list.
const CoordinatorOffline = "Some groups may be missing, because their coordinator is offline."

// Cause says why a group lags.
type Cause string

// The causes.
const (
	None        Cause = "none"
	NoMembers   Cause = "no-members"
	Rebalancing Cause = "rebalancing"
	Transaction Cause = "transaction"
	Stuck       Cause = "stuck"
	Throttled   Cause = "throttled"
	Offline     Cause = "offline"
	Slow        Cause = "slow"
	Unknown     Cause = "unknown"
)

// Trend says how the lag in records changes.
type Trend string

// The trends.
const (
	Growing      Trend = "growing"
	Steady       Trend = "steady"
	Shrinking    Trend = "shrinking"
	UnknownTrend Trend = "unknown"
)

// Group is the verdict on a group. Its name and its explanation contain users' text.
type Group struct {
	Name    string `json:"group"`
	Type    string `json:"type"` // as in Facts
	State   string `json:"state"`
	Members int    `json:"members"`
	Amount
	Trend       Trend   `json:"trend"`               // of Records, in the partitions that are late
	Cause       Cause   `json:"cause"`               // usually the gravest of its partitions
	Explanation string  `json:"explanation"`         // one sentence with the evidence and the remedy
	Loss        string  `json:"loss,omitempty"`      // a sentence, if records were or may have been missed
	MovedBack   string  `json:"movedBack,omitempty"` // a sentence, if a partition has lost its end
	Topics      []Topic `json:"topics,omitempty"`
}

// Topic is a group's lag in one topic.
type Topic struct {
	Name string `json:"topic"`
	Amount
	Partitions []Partition `json:"partitions,omitempty"` // only with Query.WithPartitions
}

// Partition is a group's lag in one partition.
type Partition struct {
	Partition     int32        `json:"partition"`
	Offset        kafka.Offset `json:"offset"` // the position, or -1 if unknown
	HighWatermark kafka.Offset `json:"end"`    // -1 if unknown
	Amount
	Cause  Cause   `json:"cause"`
	Reader *Client `json:"reader,omitempty"` // nil if it has none, or that isn't known
}

// Amount is the size of a lag.
type Amount struct {
	// Records counts the offsets that remain, or is 0 if none of them is a record for consumers.
	Records int64 `json:"records"`
	// Seconds is how long the oldest unread record has waited. A sum has the longest.
	Seconds int64 `json:"seconds"`
	// AtLeast means that Seconds is only a lower bound, as after a leader's restart.
	AtLeast bool `json:"atLeast,omitempty"`
	// Partial is set if something is not known, so that Records and ExpiresIn leave it out.
	Partial bool `json:"partial,omitempty"`
	// ExpiresIn is the number of seconds until retention may delete an unread record, or nil.
	ExpiresIn *int64 `json:"expiresInSeconds,omitempty"`
	// Missed counts the offsets that were deleted before the group had committed them.
	Missed int64 `json:"missed"`
	// Uncertain counts offsets after the commit that have left the disk, and may be unread records.
	Uncertain int64 `json:"uncertain,omitempty"`
}

func (a *Amount) add(b Amount) {
	a.Records, a.Missed, a.Seconds = a.Records+b.Records, a.Missed+b.Missed, max(a.Seconds, b.Seconds)
	a.Uncertain += b.Uncertain
	a.AtLeast, a.Partial = a.AtLeast || b.AtLeast, a.Partial || b.Partial
	if b.ExpiresIn != nil && (a.ExpiresIn == nil || *b.ExpiresIn < *a.ExpiresIn) {
		a.ExpiresIn = b.ExpiresIn
	}
}

// Lags reports whether the group has a problem with reading, or one may be hidden.
func (g *Group) Lags() bool {
	return g.Cause != None && (g.Cause != Unknown || g.Seconds >= seconds(usualPatience) || g.Uncertain > 0)
}

// Sort puts the groups that lag first. Those whose records expire within a day lead. Those without
// members come last among them, because an old cluster has many that nobody needs.
func (r *Report) Sort() {
	timeLeft := func(g *Group) int64 {
		const day = 24 * 3600
		if g.Lags() && g.ExpiresIn != nil {
			return min(*g.ExpiresIn, day)
		}
		return day
	}
	rank := func(g *Group) (rank int, behind int64) {
		switch {
		case !g.Lags() && g.Missed == 0:
			return 2, 0
		case g.Cause == NoMembers && g.Missed == 0:
			return 1, g.Seconds
		}
		return 0, g.Seconds
	}
	slices.SortFunc(r.Groups, func(a, b Group) int {
		rankA, behindA := rank(&a)
		rankB, behindB := rank(&b)
		return cmp.Or(cmp.Compare(timeLeft(&a), timeLeft(&b)), cmp.Compare(rankA, rankB), cmp.Compare(behindB, behindA), cmp.Compare(a.Name, b.Name))
	})
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }
