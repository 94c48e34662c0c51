package standby

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A promotion takes these steps:
//
//  1. The order stops the copy, and raises all leader epochs above the source's.
//  2. Once the replicas are level, one broker finds the cut, and stores it.
//  3. Each leader rewrites the end of its log, where the cut changes it.
//  4. The epochs rise again. Each leader commits or aborts its open transactions, and applies the
//     deletions of records from before the cut.
//  5. The receipt is stored, and the cluster serves.

// CutLimit is how long steps 2 and 3 wait for a partition that fails during the promotion. It lets
// the controller notice a silent broker, and elect other leaders.
const CutLimit = 30 * time.Second

// CutState is what the metadata has about a promotion's cut, in the list pair.Cut.
type CutState struct {
	// LeaveOut is as in the Order.
	LeaveOut []string `json:"LeaveOut,omitempty"`
	// Failed has the partitions that are accepted as lost. No step waits for them.
	Failed []string `json:"Failed,omitempty"`
	// Complete is like pair.CopyProgress.AllCompleteUntil at the time of the order, but without
	// LeaveOut. The cut takes the other copies as complete up to it, even if their leaders restart.
	Complete int64 `json:"Complete,omitempty"`
	// Found means that step 2 has set Cut. Only then do the leaders rewrite their logs.
	Found bool `json:"Found,omitempty"`
	cut.Cut
	// Doubts are sentences that say what may be torn. The receipt shows them, and without any the
	// cut is proven.
	Doubts []string `json:"Doubts,omitempty"`
	// Lacking has the topics that were not copied at the time of the order, for the receipt.
	Lacking MissingTopics `json:"Lacking,omitzero"`
	// Moved names the groups that go back, for the receipt.
	Moved cut.Moved `json:"Moved,omitzero"`
	// Undeleted describes the deletions of records after the cut. These records are served again.
	Undeleted []string `json:"Undeleted,omitempty"`

	// incomplete means that a doubt is about records of any age, so the promotion needs --force.
	incomplete bool
	// deletions has those before the cut, which the new primary applies.
	deletions heldDeletions
}

// CutStateOf returns the cut of this cluster's last promotion, or nil.
func CutStateOf(img *metadata.Image) (c *CutState) {
	pair.Cut.Decode(img, &c)
	return c
}

// Logs reads the logs of a whole cluster.
type Logs interface {
	cut.Copy
	// Unread says why it had to leave some out.
	Unread() map[kafka.TopicPartition]string
	// Moved returns the groups that a cut moves, and the coordinators' logs that it couldn't read.
	Moved(c *cut.Cut) (_ []cut.Moved, unread []string)
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

func (c *CutState) leavesOut(p kafka.TopicPartition) bool {
	return slices.Contains(c.LeaveOut, p.Topic) || slices.Contains(c.LeaveOut, p.String())
}

// findCut sets the cut and its doubts.
func (c *CutState) findCut(v *View) {
	logs, listed := c.describeLogs(v), max(v.listed(), c.Complete)
	if listed == 0 || listed < v.State.Progress.EarliestCut {
		listed = cut.Never
		add(&c.Doubts, "This cluster may lack whole partitions of the source. Their transactions may be torn.")
	}
	source := cut.Source{Hidden: v.State.PollsOffsets, Stamped: v.sourceMarkerTime() == pair.MarkerTimeOfDecision}
	c.Cut, c.Found = *cut.Find(v.Logs, logs, listed, v.until(), source), true
	unread := map[string][]string{}
	for _, l := range logs {
		if why := v.Logs.Unread()[l.Partition]; why != "" {
			unread[why] = append(unread[why], l.Partition.String())
		}
	}
	c.doubtAll(unread)
	c.doubtCopy(v)
	// Records may have been deleted because of a commit that the copy lacks.
	deletedBy := c.Groups.Time
	for _, l := range logs {
		if !l.LeftOut {
			deletedBy = min(deletedBy, l.Through)
		}
	}
	c.deletions, c.Undeleted = v.decideDeletions(deletedBy)
	c.Starts = v.starts(c.deletions)
}

// maxGroups limits the names in each list of CutState.Moved.
const maxGroups = 10_000

// nameGroups sets Moved, after findCut. It returns the partitions that it couldn't read.
func (c *CutState) nameGroups(v *View) (unread []string) {
	all, unread := v.Logs.Moved(&c.Cut)
	back, restarted := map[string]bool{}, map[string]bool{}
	for _, m := range all {
		maps.Copy(back, setOf(m.Back))
		maps.Copy(restarted, setOf(m.Restarted))
	}
	names := func(set map[string]bool) []string { return slices.Sorted(maps.Keys(set))[:min(len(set), maxGroups)] }
	maps.DeleteFunc(back, func(group string, _ bool) bool { return restarted[group] })
	c.Moved = cut.Moved{Back: names(back), Restarted: names(restarted)}
	c.Repeats = repeatsOf(v.Image, all)
	if unread != nil {
		add(&c.Doubts, "The groups in %s could not be read in time. They go back too, but are not named.", few(unread))
	}
	return unread
}

// repeatsOf joins what the coordinators' logs say about each partition.
func repeatsOf(img *metadata.Image, all []cut.Moved) []cut.Repeat {
	joined := map[kafka.TopicIDPartition]cut.Repeat{}
	for _, m := range all {
		for name, repeats := range m.Repeats { // in any order
			for _, r := range repeats {
				if t := img.Topic(name); t != nil && r.TopicID.IsZero() {
					r.TopicID = t.ID
				}
				joined[r.TopicIDPartition] = joined[r.TopicIDPartition].Join(r)
			}
		}
	}
	return slices.SortedFunc(maps.Values(joined), func(a, b cut.Repeat) int {
		return cmp.Or(a.TopicID.Compare(b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
}

// describeLogs leaves out the partitions that the order names, and those that prove nothing.
func (c *CutState) describeLogs(v *View) (logs []cut.Log) {
	leftOut := map[string][]string{}
	for _, r := range v.Reports {
		p, claim, why := NameOf(v.Image, r.TopicIDPartition), v.claimOf(r), ""
		if !c.leavesOut(p) {
			claim.CompleteUntil = max(claim.CompleteUntil, c.Complete)
		}
		switch {
		case r.LeaderEpoch == kafka.NoLeaderEpoch:
			why = "it has no leader"
		case c.leavesOut(p):
			why = "--leave-out names it"
		case r.LostRecords || claim.CompleteUntil == 0:
			why, claim = "its copy is not complete", Claim{}
			c.incomplete = true
		case claim.CompleteUntil < v.State.Progress.EarliestCut:
			why = fmt.Sprintf("its copy is new, or was more than %.0f hours behind the others", holdLimit.Hours())
		}
		if why != "" {
			leftOut[why] = append(leftOut[why], p.String())
		}
		logs = append(logs, cut.Log{Partition: p, Through: claim.CompleteUntil, Sure: claim.CertainUntil, LeftOut: why != ""})
	}
	c.doubtAll(leftOut)
	return logs
}

// doubtAll takes the names of partitions, by the reason why the cut leaves them out.
func (c *CutState) doubtAll(leftOut map[string][]string) {
	for _, why := range slices.Sorted(maps.Keys(leftOut)) {
		add(&c.Doubts, "The cut leaves out %s (%s). Transactions with records or a coordinator there may be torn, and groups may be ahead of their output there.", few(leftOut[why]), why)
	}
}

// doubtCopy names what can spoil a cut, apart from the partitions that it leaves out.
func (c *CutState) doubtCopy(v *View) {
	if v.State.PollsOffsets {
		add(&c.Doubts, "The source hides its coordinators' logs, so its last transactions may be torn.")
	}
	if names := v.partitions(func(r Report) bool { return r.Damaged }); names != nil {
		add(&c.Doubts, "Records are damaged or missing in %s. Their transactions may be torn, whatever their age.", few(names))
	}
	if names := v.partitions(func(r Report) bool { return r.Claim.RecordsRemovedAt > c.Groups.Time }); names != nil {
		add(&c.Doubts, "The source has deleted or compacted records of %s after the cut, before they were copied. Transactions that stay may lack such records, and so may applications that go back to the cut.", few(names))
	} else if v.State.Progress.RecordsRemovedAt > c.Groups.Time {
		add(&c.Doubts, "Records were deleted or compacted after the cut. Applications that go back to it may miss them.")
	}
	if names := v.partitions(func(r Report) bool { return r.Incomplete && !r.LostRecords }); names != nil {
		add(&c.Doubts, "The copies of %s have begun again, and have not caught up. Transactions of any age may be torn there, and groups may lack their output or their offsets.", few(names))
	}
	if c.Lacking.Tiered != nil {
		add(&c.Doubts, "Tiered topics are not copied: %s. Their transactions are torn.", few(c.Lacking.Tiered))
	}
	if v.Clocks != nil && len(v.Clocks) == 0 {
		add(&c.Doubts, "The source hasn't shown its time. If this cluster's clocks are ahead of its clocks, the last transactions may be torn.")
	}
	if names := v.partitions(func(r Report) bool { return v.claimOf(r).UncleanShutdown }); names != nil {
		add(&c.Doubts, "The leaders of %s have crashed since the copy stopped. If all replicas of an unsynced topic have lost power, it may lack its last half minute, and groups may be ahead of their output there.", few(names))
	}
	if c.Groups.Time < v.State.Progress.EarliestCut {
		c.incomplete = true
		add(&c.Doubts, "%s has lost records that it had copied. Applications that go back to the cut may miss records that were deleted or compacted since.", c.Groups.HeldBy)
	}
	c.Doubts = append(c.Doubts, v.clockWarning()...)
}

// Sentences says what the cut does, and shortens long lists.
func (c *CutState) Sentences() []string { return c.sentences(few) }

// VerboseSentences is Sentences with all names.
func (c *CutState) VerboseSentences() []string {
	return c.sentences(func(names []string) string { return strings.Join(names, ", ") })
}

func (c *CutState) sentences(list func([]string) string) (out []string) {
	if !c.Found {
		return nil
	}
	momentOf := func(l cut.Limit) (moment, holder string) {
		if l.HeldBy.Topic != "" {
			holder = fmt.Sprintf(" The copy of %s holds that time back.", l.HeldBy)
		}
		return time.UnixMilli(l.Time).UTC().Format("2006-01-02 15:04:05.000 MST"), holder
	}
	moment, holder := momentOf(c.Transactions)
	if c.Transactions.Time < c.Until {
		add(&out, "The cut keeps the transactions that were committed by %s, and aborts all later ones (%d known).%s", moment, c.Aborted, holder)
	} else {
		add(&out, "The cut aborts no committed transaction.")
	}
	moment, holder = momentOf(c.Groups)
	if c.Groups.Time < c.Until {
		add(&out, "Offsets that groups have committed outside transactions go back to %s.%s", moment, holder)
		add(&out, "A group of which no commit was copied starts where its auto.offset.reset says.")
	}
	if len(c.Moved.Back) > 0 {
		add(&out, "These groups go back, and repeat records: %s.", list(c.Moved.Back))
	}
	if len(c.Moved.Restarted) > 0 {
		add(&out, "These groups have no position from before the cut in some partitions, and repeat all records there: %s.", list(c.Moved.Restarted))
	}
	if c.Undeleted != nil {
		add(&out, "The source has deleted records after the cut, which are served again: %s.", list(c.Undeleted))
	}
	if c.Lacking.Absent != nil {
		add(&out, "The source has partitions that were not created here, in: %s.", list(c.Lacking.Absent))
	}
	return out
}

// DoubtsAfter returns the doubts for the receipt of a cluster in a state. Release 0.4.0 may have
// stored the end of a promotion whose cut it didn't know.
func (c *CutState) DoubtsAfter(s pair.State) []string {
	if c.Found && !s.CutPending() && s.Promotion.CutEpoch == 0 {
		return append(c.Doubts, "The promotion has ended before all logs were cut. The last transactions may be torn.")
	}
	return c.Doubts
}

// planCut adds the cut to the order of a promotion, and to its plan. s is the next state.
func (p *planner) planCut(s *pair.State) *CutState {
	c := &CutState{LeaveOut: p.order.LeaveOut}
	if p.State.Role == pair.Standby {
		c.Lacking = p.lacking()
	}
	p.checkLeaveOut()
	if names := keptCopies(p.Image); names != nil {
		add(&p.Notes, "The loss and the cut's time don't cover these deleted topics, whose kept copies may lack their last records: %s.", few(names))
	}
	s.Promotion.CutPending, s.Progress.HasOwnLogs = true, p.hasOwnLogs()
	c.Failed = p.partitions(func(r Report) bool { return r.LeaderEpoch == kafka.NoLeaderEpoch || r.Damaged })
	c.Complete = p.listed()
	for _, r := range p.Reports {
		if !c.leavesOut(NameOf(p.Image, r.TopicIDPartition)) {
			c.Complete = min(c.Complete, p.claimOf(r).CommittedUntil)
		}
	}
	if !p.order.Confirmed && p.Logs != nil {
		v, preview := *p.View, *c
		v.State = *s
		preview.findCut(&v)
		preview.nameGroups(&v)
		p.Notes = slices.Concat(p.Notes, preview.Sentences(), preview.Doubts, preview.advice(&v))
		if preview.incomplete && p.order.Verb == Promote {
			add(&p.Risks, "Some copies are not complete, so the cut is not proven. The notes name them.")
		}
		if depth := preview.depth(&v); depth > deepestCut && p.order.Verb == Promote {
			add(&p.Risks, "The cut is %v older than the newest copy, and takes back the commits of that time. See what --leave-out changes.", depth.Round(time.Second))
		}
		p.abortedCommits = preview.Aborted
		if len(p.Logs.Unread()) > 0 {
			add(&p.Risks, "This plan could not read all logs. The promotion tries for longer, and may then abort all transactions since the oldest copy.")
		}
	}
	return c
}

// hasOwnLogs reports whether this cluster was the primary, and has copied nothing since.
func (p *planner) hasOwnLogs() bool {
	s := p.State
	fetched := slices.ContainsFunc(p.Reports, func(r Report) bool { return r.SourceHighWatermark >= 0 })
	handedOver := s.Term > 1 && s.CopiedMetadataOffset == 0 && s.MayHaveDivergedAt == 0 && !s.CopyIncomplete && !fetched
	return handedOver || s.Role == pair.Fenced
}

func (p *planner) checkLeaveOut() {
	known := map[string]bool{}
	for _, r := range p.Reports {
		name := NameOf(p.Image, r.TopicIDPartition)
		known[name.Topic], known[name.String()] = true, true
	}
	for _, name := range p.order.LeaveOut {
		if !known[name] {
			p.refuse("--leave-out names %q, but this cluster has no such topic or partition. Write a partition as TOPIC-NUMBER.", name)
		}
	}
}

// deepestCut is how far a promotion goes back from the newest copy without --force.
const deepestCut = time.Minute

// depth returns how much older a found cut is than the newest copy.
func (c *CutState) depth(v *View) time.Duration {
	return duration.Millis(max(v.newestCopy()-c.Groups.Time, 0))
}

func (v *View) newestCopy() (newest int64) {
	for _, r := range v.Reports {
		newest = max(newest, r.Claim.CompleteUntil)
	}
	return newest
}

// advice names the partitions that are much older than the others.
func (c *CutState) advice(v *View) (out []string) {
	newest := v.newestCopy()
	behind := v.partitions(func(r Report) bool {
		p, through := NameOf(v.Image, r.TopicIDPartition), v.claimOf(r).CompleteUntil
		counts := through > 0 && through >= v.State.Progress.EarliestCut && !c.leavesOut(p)
		return counts && newest-through > stuckAfter.Milliseconds()
	})
	if behind != nil {
		add(&out, "These copies are older than the others: %s. With --leave-out they don't hold the cut back, but their transactions may be torn.", few(behind))
	}
	return out
}

func nextOfPromotion(v *View) *Command {
	if v.Reports == nil {
		return nil
	}
	c := CutStateOf(v.Image)
	switch {
	case c == nil || !v.State.CutPending():
		return finishPromotion(v, c)
	case !c.Found:
		return c.store(v)
	}
	return c.awaitRewrites(v)
}

// Failures says since when each partition has kept a step of the cut waiting, without a break.
type Failures map[failure]time.Time

type failure struct {
	partition kafka.TopicIDPartition
	kind      failureKind
}

type failureKind int8

const (
	notLevel failureKind = iota
	notRead
	notNamed // the groups in a coordinator's log
	notRewritten
)

// mustWait notes the partitions that fail, and reports whether one of them may still recover.
func (c *CutState) mustWait(v *View, kind failureKind, fails func(Report) bool) (waits bool) {
	accepted := setOf(c.Failed)
	for _, r := range v.Reports {
		id := failure{r.TopicIDPartition, kind}
		if !fails(r) {
			delete(v.Failures, id)
			continue
		}
		if v.Failures[id].IsZero() {
			v.Failures[id] = v.Now
		}
		lasting := v.Now.Sub(v.Failures[id]) >= CutLimit && !r.CutRetrying
		givenUp := accepted[Name(v.Image, id.partition)] || lasting
		waits = waits || !givenUp
	}
	return waits
}

// store is step 2. An election after it must not shorten a log, so it waits for level replicas.
func (c *CutState) store(v *View) *Command {
	uneven := func(r Report) bool { return !r.ISRCaughtUp }
	unread := func(r Report) bool { return v.Logs.Unread()[NameOf(v.Image, r.TopicIDPartition)] != "" }
	if c.mustWait(v, notLevel, uneven) {
		return nil
	}
	c.findCut(v)
	if c.mustWait(v, notRead, unread) {
		return nil
	}
	c.Failed = v.partitions(func(r Report) bool { return r.LeaderEpoch == kafka.NoLeaderEpoch || r.Damaged || unread(r) })
	unnamed := setOf(c.nameGroups(v))
	if c.mustWait(v, notNamed, func(r Report) bool { return unnamed[Name(v.Image, r.TopicIDPartition)] }) {
		return nil
	}
	keptCuts := keptCutsWith(v.Image, forKept(&c.Cut, v.State.Promotion.FirstLeaderEpoch))
	return &Command{State: new(v.State), Cut: c, Deletions: c.deletions.list(), KeptCuts: keptCuts, Reason: "the cut is found"}
}

// awaitRewrites is step 3. A leader that is still at work may take any time.
func (c *CutState) awaitRewrites(v *View) *Command {
	s := v.State
	fails := func(r Report) bool { return r.LeaderEpoch == kafka.NoLeaderEpoch || r.Problem != "" }
	var resigned []Report
	var uncut []string
	waits := c.mustWait(v, notRewritten, fails)
	for _, r := range v.Reports {
		switch {
		case r.Resigned:
			resigned = append(resigned, r)
		case r.CutApplied && r.ISRCaughtUp:
		case fails(r):
			uncut = append(uncut, fmt.Sprintf("%s (%s)", Name(v.Image, r.TopicIDPartition), r.Problem))
			c.Uncut = append(c.Uncut, NameOf(v.Image, r.TopicIDPartition))
		default:
			waits = true
		}
	}
	switch {
	case resigned != nil:
		return &Command{State: &s, Resigned: resigned}
	case waits:
		return nil
	case uncut != nil:
		add(&c.Doubts, "These partitions may keep commits that the cut aborts in the others: %s.", few(uncut))
	}
	c.Bounds, c.Starts, c.Failed = nil, nil, nil
	s.Promotion.CutPending, s.Promotion.CutEpoch = false, s.Promotion.FirstLeaderEpoch
	return &Command{State: &s, Cut: c, EpochStep: pair.FreeEpochs + 1, Reason: "the logs are cut"}
}

// describeCutting says what steps 2 and 3 wait for.
func describeCutting(v *View) (out []string) {
	if names := v.partitions(func(r Report) bool { return !r.CutApplied || !r.ISRCaughtUp }); names != nil {
		add(&out, "The promotion is cutting the logs, and waits for the replicas of: %s. It gives up a partition that fails for %v.", few(names), CutLimit)
	}
	return out
}

// finishPromotion is step 5. cutting is nil in a promotion that 0.4.0 has stored.
func finishPromotion(v *View, cutting *CutState) *Command {
	s := v.State
	c := &Command{State: &s, ConfirmPrimary: true, Receipt: []pair.Fork{}, ReachedEnds: []pair.Fork{}, Reason: "the promotion is complete"}
	completed := map[kafka.TopicPartition]int64{}
	if cutting != nil {
		for _, commit := range cutting.Commits {
			completed[commit.Partition]++
		}
	}
	for _, r := range v.Reports {
		if !r.FullyCommitted && v.StateAge < settleLimit {
			return nil
		}
		if r.EndOffset == pair.UnknownEnd {
			r.LastEpoch = s.FirstLeaderEpoch - 1
		}
		r.EndMayBeLower, r.CaughtUpAt = !r.FullyCommitted, max(r.CaughtUpAt, s.Progress.LocalCaughtUpAt)
		r.AbortedTxns = max(r.AbortedTxns-completed[NameOf(v.Image, r.TopicIDPartition)], 0) // it counts all markers
		c.Receipt = append(c.Receipt, r.Fork)
		// Kafka doesn't say which IDs it has handed out. A client can make one up, hence the limit.
		if s.PeerIsKafka && r.MaxProducerID >= s.ProducerIDBase && r.MaxProducerID < 1<<62 {
			s.FirstProducerID = max(s.FirstProducerID, baseAbove(r.MaxProducerID))
		}
	}
	c.Receipt = append(c.Receipt, v.keptForks()...)
	s.Role, s.Promotion.FirstProducerID = pair.Primary, s.FirstProducerID
	if s.Detaching {
		s.Role, s.Detaching = pair.None, false
	}
	return c
}
