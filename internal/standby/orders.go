package standby

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Order is a command of highwater standby.
type Order struct {
	Verb string // Follow, Switch, Promote, Rejoin or Detach
	// SourceAddresses becomes the link's BootstrapServers. Only Follow needs it.
	SourceAddresses []string `json:"Source"`
	// OwnAddresses has those under which the source reaches this cluster. If it is nil, the
	// brokers' addresses on the listener with the source's name are used.
	OwnAddresses []string `json:"Address"`
	// PollOffsets asks for pair.Link.PollsOffsets. It is only for Kafka as the source.
	PollOffsets bool `json:"Polls"`
	// Force accepts the plan's Risks.
	Force bool
	// LeaveOut has topics and partitions that must not hold a promotion's cut back. Their
	// transactions may be torn.
	LeaveOut []string `json:",omitempty"`
	// Confirmed carries the plan out. Without it, the order only returns the plan.
	Confirmed bool
	// Role and Term are those that the plan was shown for. A confirmed order is refused if either
	// has changed.
	Role pair.Role
	Term int64
}

// The verbs.
const (
	Follow  = "follow"
	Switch  = "switch"
	Promote = "promote"
	Rejoin  = "rejoin"
	Detach  = "detach"
)

// Plan is what an Order would do, in sentences. It has no Steps if that has been ordered already.
type Plan struct {
	Steps     []string // what the order does
	Notes     []string // what the operator should know first
	Obstacles []string // each refuses the order
	Risks     []string // each refuses it, unless it has Force
}

// maxOwn limits the ACLs and the users of a new standby, which must fit into the state.
const maxOwn = 200

// switchLag is the largest lag at which a switch is likely to end within FreezeLimit.
const switchLag = FreezeLimit / 2

type planner struct {
	*View
	Plan
	order Order
	// abortedCommits is cut.Cut.Aborted of the plan's cut.
	abortedCommits int64
}

func add(to *[]string, format string, args ...any) { *to = append(*to, fmt.Sprintf(format, args...)) }

func (p *planner) refuse(format string, args ...any) *Command {
	add(&p.Obstacles, format, args...)
	return nil
}

// Decide returns the plan of an order. The command is nil unless there is something to do, and
// nothing stands in the way. v.Peer must be fresh. id is random.
func Decide(v *View, o Order, id kafka.UUID) (*Plan, *Command) {
	p := &planner{View: v, order: o}
	var c *Command
	switch {
	case v.State.Role == pair.Restoring:
		p.refuse("%s %s", DescribeRestore(v.State.Restore), unfinishedAdvice)
	case o.Verb == Follow:
		c = p.follow(id)
	case v.State.Version == 0:
		p.refuse("This cluster is not part of a pair.")
	case o.Verb == Switch:
		c = p.switchOver()
	case o.Verb == Promote:
		c = p.promote(id)
	case o.Verb == Rejoin:
		c = p.rejoin()
	case o.Verb == Detach:
		c = p.detach()
	default:
		p.refuse("This release doesn't know the command %q.", o.Verb)
	}
	if c != nil && o.Confirmed && (o.Role != v.State.Role || o.Term != v.State.Term) {
		p.refuse("The cluster's role has changed since the plan was shown.")
	}
	p.Notes = slices.DeleteFunc(p.Notes, func(note string) bool { return slices.Contains(p.Risks, note) })
	needsForce := p.Risks != nil && !o.Force
	if p.Obstacles != nil || needsForce {
		c = nil
	}
	return &p.Plan, c
}

func (p *planner) wrongRole(want string) *Command {
	return p.refuse("This cluster's role is %s. Run %s on %s.", RoleName(p.State.Role), p.order.Verb, want)
}

// RoleName returns a role's name for people.
func RoleName(r pair.Role) string { return cmp.Or(string(r), "none") }

func (p *planner) follow(id kafka.UUID) *Command {
	s, source := p.State, p.Peer
	switch {
	case s.Role != pair.None && s.Role != pair.Standby:
		return p.wrongRole("an empty cluster")
	case source == nil:
		return p.refuse("The source doesn't answer: %v. Check --source, and the brokers' highwater.standby.client.config.", p.PeerError)
	case s.Role == pair.Standby && s.PeerClusterID != source.ClusterID:
		return p.refuse("This cluster is the standby of cluster %s, but the source is %s.", s.PeerClusterID, source.ClusterID)
	case s.Role == pair.Standby:
		return p.followAgain()
	}
	c := source.Catalog
	s = pair.State{Version: s.Version, Role: pair.Standby, Term: 1, CopyIncomplete: true, CaughtUpAt: p.Now.UnixMilli(), Link: pair.Link{
		PairID: id, PeerClusterID: source.ClusterID, BootstrapServers: p.order.SourceAddresses, PeerIsKafka: c.Kafka, PollsOffsets: c.Hidden,
		ProducerIDBase: baseAbove(max(c.NextProducer, p.Image.NextProducerID())),
	}}
	s.Progress.SupportsCut = true
	// The copies of restored topics have the original's IDs too, so they need the same guards.
	s.Restore.FinishedAt = source.State.Restore.FinishedAt
	for a := range p.Image.ACLs() {
		if !slices.Contains(c.ACLs, rule(a)) {
			s.OwnACLs = append(s.OwnACLs, a.ID)
		}
	}
	for u := range p.Image.Scrams() {
		if !c.Kafka && !slices.Contains(s.OwnUsers, u.User) {
			s.OwnUsers = append(s.OwnUsers, u.User)
		}
	}
	p.checkFollow(s)
	add(&p.Steps, "Make this cluster the standby of cluster %s. It then serves no clients.", s.PeerClusterID)
	add(&p.Steps, "Copy all topics (now %d) with their groups, transactions and configs, and the quotas and ACLs.", len(c.Topics))
	if !c.Kafka {
		add(&p.Steps, "Make the source its primary. After a start of all its brokers, the primary waits until it reaches this cluster.")
	}
	p.Notes = notes(p.View, s, c)
	return &Command{State: &s, Receipt: []pair.Fork{}, KeptCuts: []cut.Kept{}, Deletions: []pair.PartitionDeletions{}}
}

func (p *planner) followAgain() *Command {
	s := p.State
	switch {
	case !s.PeerIsKafka && p.partner().Role == pair.None && hasCopied(s):
		return p.refuse(leftAdvice)
	case p.wentBack() && !s.PeerIsKafka && !p.Peer.Serving:
		return p.refuse("The source has older metadata than this cluster, and waits. Run promote on the cluster whose records you want to keep.")
	case p.wentBack():
		forgetSource(&s)
		s.MayHaveDivergedAt = p.Now.UnixMilli()
		add(&p.Risks, "The source has older metadata than this cluster. The records that it lacks would be saved to files and truncated.")
		if names := p.ownTopics(); names != nil {
			add(&p.Risks, "These topics would be deleted, and kept for highwater undelete: %s.", few(names))
		}
	}
	s.BootstrapServers, p.Notes = p.order.SourceAddresses, append(notes(p.View, s, p.Peer.Catalog), openResources(p.View, p.Peer.Catalog)...)
	add(&p.Steps, "Go on copying cluster %s, at %s.", s.PeerClusterID, strings.Join(s.BootstrapServers, ","))
	return &Command{State: &s}
}

// hasCopied is false for a standby whose follow was interrupted.
func hasCopied(s pair.State) bool {
	return s.CopiedMetadataOffset > 0 || s.SourceCheckpoint.SinceVersion > 0
}

// ownTopics returns the topics that the peer lacks.
func (p *planner) ownTopics() (names []string) {
	topics := p.Peer.Catalog.ByID()
	for t := range p.Image.Topics() {
		if topics[t.ID] == nil && !describe.Local(t.Name) {
			names = append(names, t.Name)
		}
	}
	return names
}

func (p *planner) checkFollow(s pair.State) {
	var topics []string
	for t := range p.Image.Topics() {
		if !describe.Local(t.Name) {
			topics = append(topics, t.Name)
		}
	}
	if topics != nil {
		p.refuse("A standby must begin empty, but this cluster has topics: %s.", few(topics))
	}
	// They would be revived, although their leader epochs may come from writes in this cluster.
	if names := keptOf(p.Image, p.Peer.Catalog); names != nil {
		p.refuse("A standby must begin empty, but this cluster keeps deleted topics that the source may have too: %s. If you don't need their records, run highwater undelete --purge here.", few(names))
	}
	if p.ClusterID != "" && p.ClusterID == s.PeerClusterID {
		p.refuse("Both clusters have the cluster id %s, so the tools couldn't tell them apart. Check --source, or format this cluster again with another id.", s.PeerClusterID)
	}
	p.Obstacles = append(p.Obstacles, sharedIDs(p.Image, p.Peer)...)
	if own, source := compared(p.View, p.Peer.Catalog); own.compacts() && source[policyKey] != "" && !source.compacts() {
		p.refuse("%s is %q here, so this cluster would compact topics that the source doesn't.", policyKey, own[policyKey])
	}
	// A standby serves reads to its local clients, so this can't wait for a switch.
	p.Risks = append(p.Risks, p.widerAccess()...)
	if len(s.OwnACLs)+len(s.OwnUsers) > maxOwn {
		p.refuse("This cluster has more than %d ACLs and SCRAM users of its own. Keep only those that its nodes and operators need.", maxOwn)
	}
	if p.Peer.State.Role != pair.None {
		p.refuse("The source is in a pair with cluster %s, as %s. If that pair has lost its standby for good, run detach on its primary first.", p.Peer.State.PeerClusterID, p.Peer.State.Role)
	}
	if p.order.PollOffsets && !s.PeerIsKafka {
		p.refuse("--poll-offsets is only for Kafka as the source.")
	}
	if err := CheckNodes(p.Image); err != nil {
		p.refuse("In this cluster, %v.", err)
	}
	p.Obstacles = append(p.Obstacles, mismatches(p.Image, p.Peer.Catalog)...)
}

// widerAccess names the ways in which this cluster allows more than its peer.
func (p *planner) widerAccess() []string {
	return slices.Concat(ignoredACLs(p.View, p.Peer.Catalog), openResources(p.View, p.Peer.Catalog))
}

// CheckNodes returns an error if a node would ignore its cluster's role.
func CheckNodes(img *metadata.Image) error {
	if ids := safeguard.Ignoring(img); ids != nil {
		return fmt.Errorf("nodes %v don't run Highwater", ids)
	}
	return nil
}

// Pair returns the command that makes a cluster the primary of a new standby, or that changes the
// standby's addresses. standby is the answer from these.
func Pair(img *metadata.Image, cluster string, standby *Answer, addresses []string) (*Command, error) {
	s, p := pair.Of(img), standby.State
	switch {
	case p.Role != pair.Standby || p.PeerClusterID != cluster:
		return nil, fmt.Errorf("the cluster at %s is not its standby", few(addresses))
	case s.PairID == p.PairID && s.Role != pair.None:
		s.BootstrapServers = addresses
		return &Command{State: &s}, nil
	case s.Role != pair.None:
		return nil, fmt.Errorf("it is in a pair with cluster %s", s.PeerClusterID)
	case s.PairID == p.PairID || p.Term != 1:
		return nil, errors.New("it was detached")
	}
	s.Role, s.Term, s.Link, s.SwitchAttempt, s.Promotion.Term = pair.Primary, p.Term, p.Link, 0, 0
	s.PeerClusterID, s.BootstrapServers, s.BrokerAddresses = standby.ClusterID, addresses, nil
	return &Command{State: &s, ConfirmPrimary: true, Reason: "a standby follows it"}, CheckNodes(img)
}

const kafkaCannot = "Kafka can't be frozen or fenced, so it can't switch or rejoin. Stop its clients, wait for the copy, and run promote --force."

func (p *planner) switchOver() *Command {
	s := p.State
	switch {
	case s.PeerIsKafka:
		return p.refuse(kafkaCannot)
	case s.Role == pair.Primary && s.Term > max(s.Promotion.Term, 1), s.Role == pair.Standby && s.SwitchAttempt != 0:
		return nil
	case s.Role == pair.Primary:
		return p.refuse("This cluster is the primary already. To move that role away, run switch on the standby.")
	case s.Role != pair.Standby:
		return p.wrongRole("the standby")
	}
	status := Describe(p.View)
	p.Obstacles, p.Notes = status.Problems, status.Notes
	if MayCopyFrom(p.Peer, s) {
		p.Risks = openResources(p.View, p.Peer.Catalog)
	}
	p.Risks = append(p.Risks, p.verdicts().sentences(risksSwitch)...)
	if status.LagMs > ScaleTimeout(switchLag, p.Image).Milliseconds() && p.Obstacles == nil {
		add(&p.Risks, "The standby is %d ms behind, so the switch would probably time out.", status.LagMs)
	}
	add(&p.Steps, "Freeze the primary, cluster %s, until this cluster has everything, but at most for %v.", s.PeerClusterID, p.freezeLimit())
	add(&p.Steps, "Make this cluster the primary, and the other one its standby. Clients follow by themselves.")
	s.SwitchAttempt = s.Version + 1
	return &Command{State: &s}
}

func (p *planner) promote(id kafka.UUID) *Command {
	s := p.State
	switch {
	case s.Role == pair.Promoting, s.Role == pair.Primary && p.Serving, s.Role == pair.None && s.PeerIsKafka:
		return nil
	case s.Role == pair.Primary && max(p.HighestTerm, p.partner().Term) > s.Term:
		return p.refuse("The peer was promoted. Run rejoin on this cluster.")
	case s.Role == pair.Primary:
		add(&p.Steps, "Serve clients without waiting for cluster %s.", s.PeerClusterID)
		add(&p.Notes, "If that cluster was promoted, both take writes until they meet. This one is then fenced.")
		if p.Peer != nil && !p.Peer.Confirms(p.Image, s) && p.partner().Role == pair.Standby {
			add(&p.Risks, standbyIsNewer)
		}
		// From older files it would repeat epochs that the standby has, and the same step.
		return &Command{State: &s, ConfirmPrimary: true, EpochStep: switchStep + kafka.LeaderEpoch(id[15])}
	case s.Role == pair.Fenced:
		add(&p.Risks, "This cluster has nothing of what cluster %s has taken since its promotion.", s.PeerClusterID)
	case s.Role != pair.Standby:
		return p.wrongRole("the standby")
	}
	p.warnOfSource()
	add(&p.Steps, "Stop copying, abort the open transactions and those after the cut, and serve clients.")
	return p.beginPromotion(s.PeerIsKafka)
}

// warnOfSource says whether the source may go on taking writes after a promotion.
func (p *planner) warnOfSource() {
	s := p.State
	switch {
	case MayRun(p.PeerError):
		add(&p.Risks, "The source may still take writes: %v.", p.PeerError)
	case p.Peer == nil:
		add(&p.Notes, "The source doesn't answer (%v). If it only is cut off, its clients go on writing there.", p.PeerError)
	case s.PeerIsKafka:
		add(&p.Risks, "The source still takes writes, and can't be fenced. Stop its clients first.")
	case p.partner().Role == pair.None:
		add(&p.Risks, "The source takes writes, and can't be fenced, because it is not in this pair. Use detach.")
	case p.partner().Role == pair.Standby && p.partner().Term > s.Term && p.partner().CopiedMetadataOffset > 0:
		add(&p.Risks, "The other cluster has copied a later term than this one knows. Promote that one.")
	case p.wentBack() && p.Peer.Serving:
		add(&p.Risks, "The source still takes writes.")
	case p.wentBack(): // it waits for this cluster
	case p.Peer.State.Role != pair.Standby && p.Peer.State.Role != pair.Fenced:
		add(&p.Risks, "The source still takes writes. Use switch, which loses nothing.")
	}
}

// beginPromotion leaves the term as it is if the cluster detaches, so that its peer isn't fenced.
func (p *planner) beginPromotion(detach bool) *Command {
	s, step, headline := p.State, kafka.LeaderEpoch(promotionStep), len(p.Notes)
	if s.Role == pair.Standby {
		status := Describe(p.View)
		add(&p.Notes, "%s", status.Loss())
		p.Notes = append(p.Notes, status.Notes...)
		if p.Peer != nil {
			p.Notes = append(p.Notes, status.Problems...)
		} else if p.LastCatalog != nil {
			unnoted := slices.DeleteFunc(mismatches(p.Image, p.LastCatalog), func(note string) bool { return slices.Contains(p.Notes, note) })
			p.Notes = append(p.Notes, unnoted...)
		}
		stored := &describe.Catalog{Defaults: s.SourceDefaults}
		p.Risks = slices.Concat(p.Risks, harms(p.View, stored), openResources(p.View, stored))
		if s.CopyIncomplete && p.order.Verb == Promote {
			add(&p.Risks, "The copy is not complete yet.")
		} else if names := p.refilling(); names != nil && p.order.Verb == Promote {
			add(&p.Risks, refillingText, few(names))
		}
	}
	verdicts := p.verdicts()
	p.Risks = append(p.Risks, verdicts.sentences(risksPromotion)...)
	s.CopyIncomplete = s.CopyIncomplete || s.Role == pair.Fenced || verdicts.lacksOldRecords()
	if s.Role == pair.Fenced || s.CopiedMetadataOffset == 0 {
		step *= 3 // the peer may have taken such a step unseen
	}
	s.Role, s.Detaching, s.SwitchAttempt, s.SwitchReady, s.OwnACLs = pair.Promoting, detach, 0, false, nil
	s.FirstProducerID = firstProducer(s, s.Term+1)
	if !detach {
		s.Term++
	}
	s.Promotion = pair.Promotion{Term: s.Term, Time: p.Now.UnixMilli()}
	cutting := p.planCut(&s)
	if p.State.Role == pair.Standby && p.abortedCommits > 0 {
		p.Notes[headline] += fmt.Sprintf(" It would also abort committed transactions: at least %d.", p.abortedCommits)
	}
	return &Command{State: &s, EpochStep: step, Rewinds: []pair.Fork{}, Cut: cutting, Deletions: p.changedDeletions()}
}

func (p *planner) rejoin() *Command {
	s, peer := p.State, p.partner()
	switch {
	case s.PeerIsKafka:
		return p.refuse(kafkaCannot)
	case s.Role == pair.Standby && s.Term > 1:
		return nil
	case s.Role != pair.Fenced && s.Role != pair.Primary:
		return p.wrongRole("the former primary")
	case p.Peer == nil:
		return p.refuse("Cluster %s doesn't answer: %v. If it has moved, name it with --source.", s.PeerClusterID, p.PeerError)
	case peer.Role != pair.Primary || peer.Term < s.Term:
		return p.refuse("Cluster %s is not the primary of this pair.", s.PeerClusterID)
	}
	if names := CatalogOf(p.Image, nil).TieredTopics(); names != nil {
		p.refuse(tieredRefused, few(names))
	}
	if names := p.partitions(func(r Report) bool { return p.placement(r).Reassigning() }); names != nil {
		add(&p.Risks, "A reassignment would leave the saved records uncounted, in -stray directories of: %s. Wait for it, or cancel it.", few(names))
	}
	if p.order.SourceAddresses != nil {
		s.BootstrapServers = p.order.SourceAddresses
	}
	c := demote(s, peer.Term, min(peer.Promotion.Time, p.Now.UnixMilli()), "")
	c.State.FirstLeaderEpoch, c.State.CopyIncomplete = max(s.FirstLeaderEpoch, peer.FirstLeaderEpoch), true
	if peer.Promotion.Term == peer.Term {
		c.Rewinds = p.rewinds()
		if p.Peer.Cut != nil { // for the topics that this cluster keeps, or is about to
			peers := *p.Peer.Cut
			peers.Until = max(peers.Until, p.Now.Add(time.Hour).UnixMilli()) // it may have gone on alone
			c.KeptCuts = keptCutsWith(p.Image, peers)
		}
	} else {
		c.State.MayHaveDivergedAt = p.Now.UnixMilli()
		add(&p.Steps, "Save the records that only this cluster has to files, and truncate them. There is no receipt, so they are found while copying, and status lists them.")
	}
	if own := p.ownTopics(); own != nil {
		add(&p.Steps, "Keep the topics that only this cluster has for highwater undelete: %s.", few(own))
	}
	add(&p.Steps, "Make this cluster the standby of cluster %s.", s.PeerClusterID)
	p.Notes = append(p.Notes, p.widerAccess()...)
	return c
}

// rewinds returns the forks to which a former primary must truncate.
func (p *planner) rewinds() []pair.Fork {
	forks, topics, thinned := pair.Index(p.Peer.Receipt), p.Peer.Catalog.ByID(), compactedOnlyHere(p.View)
	for _, r := range p.Peer.Reports {
		if r.ForkInLog != nil && !forks[r.TopicIDPartition].EndIsCertain() {
			forks[r.TopicIDPartition] = *r.ForkInLog
		}
	}
	wasCompacted := compactionEndedAfter(p.View)
	all, records := []pair.Fork{}, int64(0)
	var unknown, compacted []string
	for _, r := range p.Reports {
		if topics[r.TopicID] == nil {
			continue
		}
		f := forks.Of(r.TopicID, r.Partition)
		if r.EndOffset != pair.UnknownEnd {
			records += max(r.EndOffset-max(f.EndOffset, r.LogStartOffset), 0)
		}
		if !f.EndIsCertain() {
			unknown = append(unknown, Name(p.Image, r.TopicIDPartition))
			f = pair.Fork{TopicIDPartition: r.TopicIDPartition, LastEpoch: kafka.NoLeaderEpoch}
		}
		f.HadLongerLog = r.EndOffset > f.EndOffset
		f.Damaged = false // that was about the other cluster's log
		if name := topics[r.TopicID].Name; thinned[name] || wasCompacted(name, f) {
			compacted = append(compacted, Name(p.Image, r.TopicIDPartition))
			f = restart(r)
		}
		all = append(all, f)
	}
	add(&p.Steps, "Save the records that only this cluster has to files (at least %d offsets), and truncate them.", records)
	if unknown != nil {
		add(&p.Steps, "Save these partitions whole, and copy them again, because the primary can't show where they have forked: %s.", few(unknown))
	}
	if compacted != nil {
		add(&p.Steps, "Save these partitions whole, and copy them again, because this cluster may have compacted records that the primary keeps: %s.", few(compacted))
	}
	return all
}

func (p *planner) detach() *Command {
	s := p.State
	if s.Role == pair.None || s.Detaching {
		return nil
	}
	if s.Role == pair.Standby && s.SwitchAttempt != 0 { // the primary may hand over to nobody
		return p.refuse("A switch is running. It ends within %v.", 2*p.freezeLimit())
	}
	add(&p.Notes, "No client may still list both clusters in bootstrap.servers. It could write to either.")
	add(&p.Notes, "This ends the pair for good. A new standby must begin empty, and can't follow while any topic is tiered.")
	switch s.Role {
	case pair.Primary:
		add(&p.Steps, "Make this an ordinary cluster. Cluster %s stops copying, and serves nobody until it is detached too.", s.PeerClusterID)
		s.Role = pair.None
		return &Command{State: &s}
	case pair.Standby, pair.Fenced:
		add(&p.Steps, "Stop copying, abort the open transactions and those after the cut, and make this an ordinary cluster. It can't rejoin.")
		return p.beginPromotion(true)
	}
	return p.wrongRole("it when that has ended")
}
