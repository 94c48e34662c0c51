package lag

// A lag alone proves nothing, because consumers commit only now and then. Two things do:
//
//   - A commit stands: a record has waited for a long time, and the commit hasn't moved meanwhile.
//   - A commit trails: when it last moved, the next record was already old.
//
// Each partition gets the first cause that fits:
//
//  1. offline: it has no leader.
//  2. unknown: its leader doesn't answer.
//  3. no-members: it has unread records, and nobody to read them.
//  4. transaction: the commit has reached a transaction that stays open.
//  5. none: the commit neither stands nor trails.
//  6. offline: the next record is damaged.
//  7. rebalancing: the group's members don't settle.
//  8. throttled: a quota has paused its reader.
//  9. transaction: the commit has reached one that is younger, but explains the delay.
//  10. unknown: the reader has only just got the chance to read.
//  11. stuck: the commit stands, and its reader isn't busy with another backlog.
//  12. slow.
//
// The group gets the gravest cause of its partitions. A member that keeps leaving is named even
// before the group is late. Instead of none, it is unknown whether records wait after a restart, or
// where the group has no valid commit.

import (
	"cmp"
	"slices"
	"time"
)

const (
	// usualPatience is above the longest default interval of commits, Kafka Streams' 30 s.
	usualPatience = 40 * time.Second
	// The others are guesses.
	longestRhythm = 30 * time.Minute
	trailingAge   = 10 * time.Second
	settleTime    = 15 * time.Second // for a new member's first commit
)

// byGravity has the gravest cause last.
var byGravity = []Cause{None, Unknown, Slow, NoMembers, Throttled, Stuck, Rebalancing, Transaction, Offline}

// evaluation is the work on one group.
type evaluation struct {
	*Facts
	now      time.Time
	patience time.Duration
	// busy has the readers that are working through a backlog. Clients do that one partition at a
	// time, so their other commits may stand for long.
	busy map[Client]bool
}

// Judge returns the verdict on a group, with that on each partition if detailed is set.
func Judge(now time.Time, f *Facts, detailed bool) Group {
	t := &evaluation{Facts: f, now: now, patience: f.CommitTimes.patience(), busy: map[Client]bool{}}
	for i := range f.Positions {
		p := &f.Positions[i]
		if reader := f.reader(now, p); reader != nil && t.trails(p) && !t.stands(p) {
			t.busy[*reader] = true
		}
	}
	g := Group{Name: f.Name, Type: f.Type, State: f.State, Members: f.Members, Cause: None}
	var worst *Position
	for i := range f.Positions {
		p := &f.Positions[i]
		cause := t.cause(p)
		graver := slices.Index(byGravity, cause) - slices.Index(byGravity, g.Cause)
		if worst == nil || graver > 0 || (graver == 0 && p.age() > worst.age()) {
			worst, g.Cause = p, cause
		}
		t.add(&g, p, p.amount(cause, f.uncertain(now, p)), cause, detailed)
	}
	for i := range f.Uncommitted {
		if p := &f.Uncommitted[i]; p.mayHaveRecords() {
			t.add(&g, p, unknownAmount, Unknown, detailed)
		}
	}
	if worst == nil {
		g.add(unknownAmount)
	}
	noCommits := worst == nil
	if g.Cause == None && (noCommits || f.firstUncommitted() != nil) {
		g.Cause, worst = Unknown, nil
	}
	unsettled := t.flaps() || t.RebalanceAge >= usualPatience || (noCommits && t.cyclesWithoutCommit())
	if (g.Cause == None || g.Cause == Unknown) && unsettled {
		g.Cause = Rebalancing
	}
	g.Trend = t.trend(g.Cause)
	g.Explanation, g.Loss, g.MovedBack = t.explain(&g, worst), t.explainLoss(g.Missed), t.explainMoves()
	return g
}

var unknownAmount = Amount{AtLeast: true, Partial: true}

// add adds a partition's lag to the sums. It keeps the topics and their partitions sorted.
func (t *evaluation) add(g *Group, p *Position, amount Amount, cause Cause, detailed bool) {
	i, listed := slices.BinarySearchFunc(g.Topics, p.Topic, func(x Topic, name string) int { return cmp.Compare(x.Name, name) })
	if !listed {
		g.Topics = slices.Insert(g.Topics, i, Topic{Name: p.Topic})
	}
	topic := &g.Topics[i]
	topic.add(amount)
	g.add(amount)
	if !detailed {
		return
	}
	x := Partition{p.Partition, p.Offset, -1, amount, cause, t.knownReader(t.now, p)}
	if p.Log != nil {
		x.HighWatermark = p.Log.End
	}
	i, _ = slices.BinarySearchFunc(topic.Partitions, p.Partition, func(x Partition, n int32) int { return cmp.Compare(x.Partition, n) })
	topic.Partitions = slices.Insert(topic.Partitions, i, x)
}

// WithoutCoordinator returns the verdict on a group whose partition of __consumer_offsets is
// offline.
func WithoutCoordinator(name string) Group {
	return Group{
		Name: name, Amount: unknownAmount, Trend: UnknownTrend, Cause: Offline,
		Explanation: "The group's coordinator is offline; highwater doctor says how to bring it back.",
	}
}

func (t *evaluation) cause(p *Position) Cause {
	switch reader := t.reader(t.now, p); {
	case p.Leaderless:
		return Offline
	case p.Log == nil:
		return Unknown
	case t.abandoned(p):
		return t.causeWithoutReader(p)
	case p.Log.Transaction != nil && p.Log.Transaction.Age >= usualPatience:
		return Transaction
	case !t.stands(p) && !t.trails(p):
		return p.noCause()
	case p.Log.Damaged:
		return Offline
	case t.unsettled(p):
		return Rebalancing
	case p.Throttled && reader != nil:
		return Throttled
	case p.Log.Transaction != nil && p.Log.Transaction.Age >= trailingAge:
		return Transaction
	case reader == nil || p.Log.Released || t.justBegan(reader) || (p.Progress.MovedBack && !t.stands(p)):
		return Unknown
	case t.stands(p) && t.joinedWithin(t.patience, reader): // it isn't to blame for the time before
		return Unknown
	case t.stands(p) && !t.busy[*reader]:
		return Stuck
	}
	return Slow
}

func (t *evaluation) causeWithoutReader(p *Position) Cause {
	mayHaveOutsider := t.OffsetsOnly && t.NonMember == nil && t.ObservedFor < usualPatience
	switch {
	case !p.unread():
		return p.noCause()
	case t.flaps():
		return Rebalancing
	case mayHaveOutsider:
		return Unknown
	}
	return NoMembers
}

func (p *Position) noCause() Cause {
	switch {
	case p.Log.Unexamined && p.Log.Damaged:
		return Offline
	case p.Log.Unexamined || p.Log.AtLeast || p.doubtfulRemotely() || p.atOlderTransaction() || p.Offset > p.Log.End:
		return Unknown
	}
	return None
}

// reader returns the consumer of a partition, or nil. One commit alone doesn't make an outsider a
// consumer, because it may be a reset.
func (f *Facts) reader(now time.Time, p *Position) *Client {
	if f.Members > 0 {
		return p.Owner
	}
	patience := f.CommitTimes.patience()
	keepsCommitting := now.Sub(f.CommitTimes[0]) < patience && f.CommitTimes[0].Sub(f.CommitTimes[2]) < 2*patience
	if p.RecentlyFetched || keepsCommitting {
		return f.NonMember
	}
	return nil
}

// knownReader is like reader, but nil if that may be the wrong one of several outsiders.
func (f *Facts) knownReader(now time.Time, p *Position) *Client {
	if f.Members == 0 && p.MayBeOtherNonMember {
		return nil
	}
	return f.reader(now, p)
}

// firstUncommitted returns a partition without a commit that may have records, or nil.
func (f *Facts) firstUncommitted() *Position {
	for i := range f.Uncommitted {
		if p := &f.Uncommitted[i]; p.mayHaveRecords() {
			return p
		}
	}
	return nil
}

func (p *Position) mayHaveRecords() bool { return p.Log == nil || p.Log.Start < p.Log.End }

func (t *evaluation) abandoned(p *Position) bool { return !t.hasConsumer(t.now, p) }

func (t *evaluation) stands(p *Position) bool {
	return min(p.age(), p.Progress.UnchangedFor) >= t.patience
}

func (t *evaluation) trails(p *Position) bool { return p.age()-p.Progress.UnchangedFor >= trailingAge }

func (t *evaluation) justBegan(reader *Client) bool {
	return t.ObservedFor < settleTime || t.joinedWithin(settleTime, reader)
}

func (t *evaluation) joinedWithin(while time.Duration, reader *Client) bool {
	return slices.ContainsFunc(t.recent(while), func(e Event) bool {
		return e.Kind == Joined && e.Client.MemberID == reader.MemberID
	})
}

// recent returns the events of the last while.
func (t *evaluation) recent(while time.Duration) []Event {
	events := t.Events
	for len(events) > 0 && t.now.Sub(events[0].At) > while {
		events = events[1:]
	}
	return events
}

// returns finds the departures of members that had joined after the previous such departure. A
// rolling restart has none, because its new members stay.
func returns(events []Event) (departures []Event) {
	joined := map[string]bool{}
	for _, e := range events {
		if e.Kind == Joined {
			joined[e.Client.MemberID] = true
		} else if e.Kind == Left && joined[e.Client.MemberID] {
			departures = append(departures, e)
			clear(joined)
		}
	}
	return departures
}

// flaps reports whether members keep coming and going right now.
func (t *evaluation) flaps() bool {
	left := returns(t.recent(2 * time.Minute))
	if len(left) < 3 || t.now.Sub(left[len(left)-1].At) >= usualPatience {
		return false
	}
	return t.Members > 0 || !t.endedInOrder(left[len(left)-2].At)
}

// endedInOrder tells a consumer that was run a few times from one that keeps crashing, and is
// between two starts. Its last run, which came after a time, has moved a commit or left nothing.
func (t *evaluation) endedInOrder(after time.Time) bool {
	const precision = time.Second // of a ProgressTracker
	moved := func(p Position) bool { return p.Progress.UnchangedFor < t.now.Sub(after)+precision }
	waits := func(p Position) bool { return p.unread() }
	return len(t.Positions) > 0 && (slices.ContainsFunc(t.Positions, moved) || !slices.ContainsFunc(t.Positions, waits))
}

// slowCycles holds three rounds of a member that exceeds the default max.poll.interval.ms.
const slowCycles = 20 * time.Minute

// cyclesWithoutCommit finds members that keep failing before their first commit, even slowly.
func (t *evaluation) cyclesWithoutCommit() bool {
	left := returns(t.recent(slowCycles))
	return len(left) >= 3 && t.CommitTimes[0].Before(left[len(left)-3].At)
}

// unsettled reports whether rebalances explain a late partition.
func (t *evaluation) unsettled(p *Position) bool {
	rounds, last := 0, time.Time{}
	for _, e := range t.recent(time.Minute) {
		if e.Kind != Joined && e.At.Sub(last) >= time.Second {
			rounds, last = rounds+1, e.At
		}
	}
	left := returns(t.recent(slowCycles))
	neverCommits := len(left) >= 2 && t.now.Sub(left[len(left)-2].At) <= min(p.age(), p.Progress.UnchangedFor)
	return t.flaps() || rounds >= 4 || neverCommits || t.RebalanceAge >= settleTime
}

// maxDoubtful is more offsets than markers and aborted records usually take at the end of a log.
const maxDoubtful = 1000

// uncertain counts the offsets of unknown kind that deserve a warning. A healthy consumer often
// stands before a few markers, so for it these only get a sentence.
func (f *Facts) uncertain(now time.Time, p *Position) int64 {
	if !p.mayLackRecords() && !p.doubtfulRemotely() {
		return 0
	}
	if f.hasConsumer(now, p) && p.Log.Doubtful <= maxDoubtful {
		return 0
	}
	return p.Log.Doubtful
}

func (f *Facts) hasConsumer(now time.Time, p *Position) bool {
	return f.reader(now, p) != nil || (f.Members > 0 && !p.Unsubscribed)
}

// doubtfulRemotely reports whether only tiered storage could tell if records wait.
func (p *Position) doubtfulRemotely() bool {
	l := p.Log
	return l != nil && !l.Unread && !l.Unexamined && l.Doubtful > 0 && p.Offset+l.Doubtful > l.Start
}

// atOlderTransaction reports whether the next record belongs to a transaction of unknown age.
func (p *Position) atOlderTransaction() bool {
	return p.Log.Transaction != nil && p.Log.Transaction.AtLeast
}

func (p *Position) unread() bool { return p.Log != nil && p.Log.Unread }

func (p *Position) age() time.Duration {
	if p.Log == nil {
		return 0
	}
	return p.Log.Age
}

func (p *Position) amount(cause Cause, uncertain int64) Amount {
	a, l := Amount{Missed: p.Loss.Total, Uncertain: uncertain}, p.Log
	if l == nil || (l.Unexamined && !p.unread()) || p.doubtfulRemotely() {
		a.Partial, a.AtLeast = true, true
		if uncertain > 0 && l.Expires != nil {
			a.ExpiresIn = new(seconds(*l.Expires))
		}
		return a
	}
	blocked := cause == Transaction || p.atOlderTransaction()
	if !p.unread() && !blocked {
		return a
	}
	a.Records = max(l.End-max(p.Offset+p.DeliveryCompleteCount, l.Start), 0)
	a.Seconds, a.AtLeast, a.Partial = seconds(p.age()), l.AtLeast, l.ExpiryUnknown
	if blocked {
		a.Seconds, a.AtLeast = max(a.Seconds, seconds(l.Transaction.Age)), a.AtLeast || l.Transaction.AtLeast
	}
	if l.Expires != nil {
		a.ExpiresIn = new(seconds(*l.Expires))
	}
	if cause == NoMembers && p.commitExpiresFirst() {
		a.ExpiresIn = new(seconds(*p.CommitExpires))
	}
	return a
}

// commitExpiresFirst reports whether the group loses its place before its records. Most consumers
// then skip them.
func (p *Position) commitExpiresFirst() bool {
	return p.CommitExpires != nil && !p.Log.ExpiryUnknown && (p.Log.Expires == nil || *p.CommitExpires < *p.Log.Expires)
}

// rates returns the offsets per second in the partitions that are late.
func (t *evaluation) rates() (read, written float32, known bool) {
	known = true
	for i := range t.Positions {
		switch p := &t.Positions[i]; {
		case p.Log == nil:
			known = false
		case t.abandoned(p) || t.stands(p):
			written += p.Log.Rate
		case t.trails(p):
			read, written = read+p.Progress.Rate, written+p.Log.Rate
			// In a younger lag, the rate may be from the time before it.
			known = known && p.Progress.Rate > 0 && p.age() >= 2*rateSeconds*time.Second
		}
	}
	return read, written, known
}

func (t *evaluation) trend(cause Cause) Trend {
	switch read, written, known := t.rates(); {
	case cause == None:
		return Steady
	case cause == Unknown || !known:
		return UnknownTrend
	case written > 1.1*read:
		return Growing
	case read > 1.1*written:
		return Shrinking
	}
	return Steady
}
