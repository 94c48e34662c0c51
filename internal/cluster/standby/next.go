package standby

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A planned switch takes these steps, and each cluster takes its own when it sees the other's:
//
//  1. The standby sets Switch.
//  2. The primary freezes.
//  3. The standby sets Ready, once its logs and its metadata equal the frozen ones.
//  4. The primary becomes the standby of the next term. Until then a timeout thaws it.
//  5. The standby becomes the primary, whether or not it still remembers the attempt. It first
//     checks that it still has what it had in step 3.

// The times are guesses.
const (
	// FreezeLimit is how long a small primary refuses writes for a switch that doesn't end.
	FreezeLimit = 10 * time.Second
	// settleLimit is how long a promotion waits for partitions that lack replicas.
	settleLimit = 10 * time.Second
	// completeInterval is how far State.Complete may be behind.
	completeInterval = time.Minute
)

// ForSize lengthens a time limit for work that grows with the partitions, such as comparing all
// logs. The factor is at most 4, so that a freeze ends before the clients' timeouts of a minute.
func ForSize(limit time.Duration, img *metadata.Image) time.Duration {
	return limit * time.Duration(min(1+img.NumPartitions()/15_000, 4))
}

func (v *View) freezeLimit() time.Duration { return ForSize(FreezeLimit, v.Image) }

// These keep a new term's leader epochs above those that the other cluster may reach unseen.
const (
	switchStep    = 1000
	promotionStep = 100_000
)

// Each pair has a range of producer IDs, and each term a part of it. So even two primaries that
// know nothing of each other hand out different ones.
const (
	pairProducers = 1 << 48
	termProducers = 1 << 36
)

func baseAbove(id kafka.ProducerID) kafka.ProducerID {
	return (max(id, 0)/pairProducers + 1) * pairProducers
}

func firstProducer(s pair.State, term int64) kafka.ProducerID {
	return s.ProducerBase + term*termProducers
}

// View is what a broker knows when it decides.
type View struct {
	Now     time.Time
	Cluster string
	Image   *metadata.Image
	State   pair.State
	Static  map[string]string // the broker's own file
	Serving bool
	// Waited is for how long the broker has seen this role and this attempt at a switch.
	Waited time.Duration
	Seen   int64 // the highest term that it has heard of
	// Peer is the other cluster's last answer, which may be old. It is nil with Unreached.
	Peer      *Answer
	Unreached error
	// Last is the source's catalog as the broker has last seen it, or nil.
	Last *describe.Catalog
	// Reports has an entry for each partition, if it isn't nil.
	Reports []Report
	// Kept has the kept topics with their copies, if they were asked for.
	Kept []kept.Found

	// Unchanged is for how long the broker has seen this version of the state, and ThroughAge the
	// same for its Through.
	Unchanged, ThroughAge time.Duration
	Clocks                Clocks // of the source
	Stampings             Stampings
	// Listed is a time of the source at which it had no partition that this cluster lacks, or 0.
	Listed   int64
	Logs     Logs     // those of the Reports
	Failures Failures // Next updates it, and the caller keeps it during a cut
}

// Take adds what all brokers have reported.
func (v *View) Take(all *Answer) {
	v.Reports, v.Listed = all.Reports, all.Listed
	if all.Kept != nil {
		v.Kept = all.Kept.Topics
	}
}

// Feeds reports whether a standby may copy from the cluster that gave an answer.
func Feeds(peer *Answer, s pair.State) bool {
	if peer == nil || peer.Catalog == nil || s.Role != pair.Standby || s.Halted || peer.Course != Continues {
		return false
	}
	p := peer.State
	leadsThisTerm := p.Pair == s.Pair && p.Term == s.Term && (p.Role == pair.Primary || p.Role == pair.Frozen)
	return s.Kafka || leadsThisTerm || HandedOver(p, s)
}

// partner returns the peer's state, or the zero value if it is unknown or about another pair.
func (v *View) partner() pair.State {
	if v.Peer == nil || v.Peer.State.Pair != v.State.Pair {
		return pair.State{}
	}
	return v.Peer.State
}

// Next returns the step that is due, or nil. Without Reports, it leaves out those that need them.
func Next(v *View) *Command {
	s, p := v.State, v.partner()
	switch seen := max(v.Seen, p.Term); {
	case s.Role == pair.None || s.Role == pair.Unknown:
		return nil
	case s.Role == pair.Standby:
		return nextOfStandby(v)
	case seen > s.Term && !s.Detaching, s.Role == pair.Fenced && p.Epoch > s.Epoch:
		s.Role, s.Term, s.Epoch = pair.Fenced, max(seen, s.Term), max(s.Epoch, p.Epoch)
		return &Command{State: &s, Why: "the peer was promoted"}
	case s.Role == pair.Promoting:
		return nextOfPromotion(v)
	case s.Role != pair.Primary && s.Role != pair.Frozen:
		return nil
	}
	return nextOfPrimary(v)
}

func nextOfPrimary(v *View) *Command {
	s, p := v.State, v.partner()
	follows := p.Role == pair.Standby && p.Term == s.Term
	switch frozen := s.Role == pair.Frozen; {
	case frozen && follows && p.Ready && p.Switch == s.Switch:
		c := demote(s, s.Term+1, v.Now.UnixMilli(), "the standby has everything, and takes over")
		c.State.Through.All = v.Now.UnixMilli()
		return c
	case frozen && v.Waited >= v.freezeLimit():
		s.Role = pair.Primary
		return &Command{State: &s, Renew: true, Why: "the switch took too long"}
	case frozen:
		return nil
	case follows && p.Switch > s.Switch:
		s.Role, s.Switch = pair.Frozen, p.Switch
		return &Command{State: &s, Why: "the standby asks for a switch"}
	case p.Role == pair.None && p.Term == s.Term:
		s.Role = pair.None
		return &Command{State: &s, Why: "the standby was detached"}
	}
	return noteBrokers(v)
}

func demote(s pair.State, term, complete int64, why string) *Command {
	s.Role, s.Term, s.Switch, s.Ready, s.Complete, s.Filling = pair.Standby, term, 0, false, complete, false
	s.Doubted, s.Through = 0, pair.Through{Tracked: true}
	forgetSource(&s)
	return &Command{State: &s, Renew: true, Receipt: []pair.Fork{}, Rewinds: []pair.Fork{}, Why: why}
}

func nextOfStandby(v *View) *Command {
	if c := followPeersRole(v); c != nil {
		return c
	}
	if c := noteIncomplete(v); c != nil {
		return c
	}
	if c := tendCopies(v); c != nil {
		return c
	}
	c := followCatalog(v)
	if c == nil && v.Reports != nil {
		c = cmp.Or(storeDeletionsIfDue(v), noteFirstRecords(v))
	}
	// A catalog that keeps changing, or can't be copied, must not hold the times back.
	mayWait := c == nil || v.ThroughAge >= settleLimit
	if mayWait && v.throughIsDue() {
		return cmp.Or(StoreThrough(v), c)
	}
	return c
}

// followPeersRole returns what a standby does because its source's role or term has changed.
func followPeersRole(v *View) *Command {
	s, p := v.State, v.partner()
	forked := v.Peer != nil && v.Peer.Course == Forked
	raisedEpochs := p.Term == s.Term && p.Epoch > s.Epoch
	gaveUpSwitch := p.Role == pair.Primary && p.Term == s.Term && p.Switch >= s.Switch
	switch {
	case forked && !s.Halted:
		s.Halted = true
		return &Command{State: &s, Why: "the source was started from older metadata"}
	case HandedOver(p, s):
		return takeOver(v)
	case p.Role == pair.Primary && (p.Term > s.Term || raisedEpochs):
		if p.Term > s.Term { // Ready says nothing about the records of the new term
			s.Switch, s.Ready, s.Doubted = 0, false, v.Now.UnixMilli()
		}
		s.Term, s.Epoch = p.Term, max(s.Epoch, p.Epoch)
		return &Command{State: &s, Why: "the primary has begun a term"}
	case s.Switch != 0 && (gaveUpSwitch || v.Waited >= 2*v.freezeLimit()):
		s.Switch, s.Ready = 0, false
		return &Command{State: &s, Why: "the switch took too long"}
	}
	return nil
}

// followCatalog returns the next step towards the source's topics and settings. During a switch,
// the last one reports that the copy is ready.
func followCatalog(v *View) *Command {
	s := v.State
	if !Feeds(v.Peer, s) || HandedOver(v.partner(), s) || v.Peer.Oldest < s.Synced {
		return nil
	}
	if defaults := v.Peer.Catalog.Defaults; len(defaults) > 0 && !maps.Equal(s.Defaults, defaults) {
		s.Defaults = defaults
		return &Command{State: &s}
	}
	catalog, revivals := v.catalogToCopy()
	if d := Diff(v.Image, s, catalog); s.Synced == 0 || !d.Empty() {
		s.Synced, s.Source = max(v.Peer.Newest, 1), v.Peer.Mark(s)
		c := &Command{State: &s, Catalog: catalog, Revivals: revivals}
		if d.Remove != nil { // their leaders are about to forget them
			c.Deletions = v.changedDeletions()
		}
		return c
	}
	if v.AwaitsEnds() && allWhole(v) && allMatch(v, equalsFrozen) {
		s.Ready, s.ReadyEnds = true, sumOfEnds(v.Reports)
		return &Command{State: &s, Why: "the copy equals the frozen primary"}
	}
	holdsStarts := s.Through.Equal != s.Switch
	if v.AwaitsEnds() && holdsStarts && allWhole(v) && allMatch(v, endsLikeFrozen) {
		s.Through = v.through()
		s.Through.Equal = s.Switch
		return &Command{State: &s}
	}
	return noteBrokers(v)
}

// tendCopies returns what the leaders of a standby need from the controller.
func tendCopies(v *View) *Command {
	if v.Reports == nil {
		return nil
	}
	s := v.State
	c := &Command{State: &s, Rewinds: []pair.Fork{}}
	rewinds, complete := pair.Index(pair.Rewinds.Read(v.Image)), v.Now.UnixMilli()
	for _, r := range v.Reports {
		complete = min(complete, r.Complete)
		if r.Resigned {
			c.Resigned = append(c.Resigned, r)
		}
		if f, rewinding := rewinds[r.TopicIDPartition]; !rewinding {
			c.restartIfNeeded(v, r)
		} else if !hasRewound(r, f) {
			c.Rewinds = append(c.Rewinds, f)
		}
	}
	filled := s.Filling && complete > s.Complete && !v.awaitsClaims()
	due := filled || complete-s.Complete >= completeInterval.Milliseconds()
	switch {
	case c.Why != "":
		s.Filling = true
	case len(c.Rewinds) != len(rewinds):
	case due && rewinds == nil && hasAllPartitions(v):
		c.Rewinds, s.Complete, s.Filling, s.Source = nil, complete, false, v.Peer.Mark(s)
		c.Reached, s.Through = reached(v), v.through()
	case c.Resigned != nil:
		c.Rewinds = nil
	default:
		return nil
	}
	return c
}

// restartIfNeeded adds a rewind that empties all replicas of a partition, if only that can help.
func (c *Command) restartIfNeeded(v *View, r Report) {
	switch {
	case r.OnlySource && v.allOnline(r):
		f := restart(r)
		f.Damaged = true
		c.Rewinds, c.Why = append(c.Rewinds, f), "damaged partitions must be copied again"
	case r.Outdated && r.Whole:
		c.Rewinds, c.Why = append(c.Rewinds, restart(r)), "compacted partitions must be copied again"
	}
}

// hasRewound reports whether all replicas that a rewind needs have truncated their logs.
func hasRewound(r Report, f pair.Fork) bool {
	return r.Rewound && r.Settled && (r.Whole || !needsAll(r, f))
}

// allOnline reports whether a rewind can reach all replicas. Damage may keep some out of sync. A
// replica that counts as lost may be a new copy, which can't get past the damage before the rewind.
func (v *View) allOnline(r Report) bool {
	p := v.placement(r)
	return !slices.ContainsFunc(p.Replicas, func(id kafka.BrokerID) bool {
		b := v.Image.Broker(id)
		if b == nil || b.Fenced {
			return true
		}
		catchesUp := p.Incomplete(id) || p.Directory(id) == kafka.DirLost
		return !catchesUp && !b.HasDirectory(p.Directory(id))
	})
}

// needsAll reports whether a rewind also waits for the replicas outside the ISR.
func needsAll(r Report, f pair.Fork) bool { return f == restart(r) || f.Damaged || r.Compacted }

func hasAllPartitions(v *View) bool {
	if !Feeds(v.Peer, v.State) {
		return false
	}
	d := Diff(v.Image, v.State, v.Peer.Catalog)
	return d.Remove == nil && d.Grow == nil
}

// restart returns the rewind that empties a copy. It must reach every replica, because no epoch
// shows that an old copy differs.
func restart(r Report) pair.Fork {
	return pair.Fork{TopicIDPartition: r.TopicIDPartition, LastEpoch: kafka.NoLeaderEpoch, SourceEnd: pair.UnknownEnd}
}

// noteBrokers stores the peer's addresses, so that the link outlives those that the operator gave.
func noteBrokers(v *View) *Command {
	s := v.State
	if v.Peer == nil || !slices.ContainsFunc(v.Peer.Addresses(), func(a string) bool { return !slices.Contains(s.Brokers, a) }) {
		return nil
	}
	s.Brokers = v.Peer.Addresses()
	return &Command{State: &s}
}

// Withheld reports whether a primary's broker must not serve clients. registered is its broker
// epoch. vouched is the term that the peer or a serving broker has confirmed since its start.
func Withheld(s *pair.State, registered kafka.BrokerEpoch, vouched, seen int64) bool {
	replaced := seen > s.Term
	unconfirmed := vouched != s.Term && kafka.Offset(registered) >= s.Released
	return s.Role == pair.Primary && (replaced || unconfirmed)
}
