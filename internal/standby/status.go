package standby

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// Status is what the tools show.
type Status struct {
	Role          pair.Role
	Term          int64
	PeerClusterID string `json:"Peer"`
	// PeerRole is pair.Unknown if the peer doesn't answer, and pair.None if it isn't in this pair.
	PeerRole pair.Role
	// AwaitsPeer marks a primary that serves nobody until its peer confirms that it wasn't
	// promoted.
	AwaitsPeer bool `json:"Waiting"`
	// LagMs is the time since all copies were last known to have caught up. A promotion may lose
	// all that the source took in it. Above LagLimit it is a finding.
	LagMs int64 `json:"Lag"`
	// LagOffsets counts the offsets that the copies are known to lack. A promotion loses at least
	// these.
	LagOffsets int64 `json:"Behind"`
	// Unheard counts the partitions that can't be copied, and whose end at the source is not known,
	// as after a restart. LagOffsets leaves them out.
	Unheard int `json:",omitempty"`
	// StandbyAddress is a broker of this primary's standby. Only the standby knows its lag.
	StandbyAddress string `json:",omitempty"`
	// Rewinding counts the partitions that copy nothing until their replicas have truncated them.
	Rewinding int
	// CopyIncomplete means that a promotion may lose records of any age, whatever LagMs says. It is
	// set with the field of pair.State, with Damaged, and while any copy begins again.
	CopyIncomplete bool `json:"Filling"`
	// Damaged means that the copy has lost records that it had.
	Damaged bool `json:",omitempty"`
	// Problems stand in the way of a switch.
	Problems []string
	// Notes need no action. Most name what isn't copied.
	Notes []string
	// Warnings need a look, but stop nothing.
	Warnings []string `json:",omitempty"`
	// Receipt describes the last promotion. It and the next four fields need Query.WithDetails.
	Receipt []ReceiptLine `json:",omitempty"`
	// Cut describes the cut of that promotion in sentences.
	Cut []string `json:",omitempty"`
	// AbortedCommits is cut.Cut.Aborted of that promotion.
	AbortedCommits int64 `json:",omitempty"`
	// Doubts says what the cut may have torn.
	Doubts []string `json:",omitempty"`
	// VerboseCut is Cut with all names in its lists.
	VerboseCut []string `json:"WholeCut,omitempty"`
	// MissingTopics has those that were not copied when the promotion was ordered.
	MissingTopics []string `json:"Lacking,omitempty"`
	// Restore is only set while the role is pair.Restoring.
	Restore pair.Restore `json:",omitzero"`
}

// ReceiptLine is a line of a receipt.
type ReceiptLine struct {
	Name string // of the partition, such as "orders-0"
	pair.Fork
}

// LagLimit is the lag above which doctor and the console report a problem. It is a guess.
const LagLimit = 30 * time.Second

// Summary returns the role and the lag in a sentence.
func (s *Status) Summary() string {
	switch s.Role {
	case pair.None:
		return "This cluster is not part of a pair."
	case pair.Restoring:
		return DescribeRestore(s.Restore)
	case pair.Standby:
		return fmt.Sprintf("This cluster is the standby of cluster %s in term %d, and %d ms behind.", s.PeerClusterID, s.Term, s.LagMs)
	case pair.Primary:
		return fmt.Sprintf("This cluster is the primary in term %d. The role of its peer %s is %s.", s.Term, s.PeerClusterID, RoleName(s.PeerRole))
	}
	return fmt.Sprintf("This cluster is %s in term %d. The role of its peer %s is %s.", s.Role, s.Term, s.PeerClusterID, RoleName(s.PeerRole))
}

// ToolWarning returns what a reader must know before running a remedy for this cluster, or "".
// s may be nil.
func (s *Status) ToolWarning() string {
	if s == nil || s.Role.Serves() {
		return ""
	}
	if s.Role == pair.Restoring {
		return "During the restore, Kafka's tools need client.id=" + extension.LocalClient + " in their --command-config."
	}
	return "Kafka's tools act on the primary, also at this address. For this cluster, put client.id=" + extension.LocalClient + " into their --command-config."
}

// Loss says what a promotion would lose.
func (s *Status) Loss() string {
	if s.Damaged {
		return "The copy has damaged or missing records. A promotion may lose records of any age."
	}
	amount := fmt.Sprintf("at least %d records", s.LagOffsets)
	if s.Unheard > 0 && s.LagOffsets == 0 {
		amount = "an unknown number of records"
	}
	if s.CopyIncomplete {
		return fmt.Sprintf("The copy is still being filled. A promotion would lose %s, and may lose records of any age.", amount)
	}
	return fmt.Sprintf("A promotion would lose %s, and may lose all that the source took in the last %d ms.", amount, s.LagMs)
}

// Findings returns the problems and warnings, and the lag if it is one.
func (s *Status) Findings() []string {
	if s.Role == pair.Restoring { // not in Problems, because the alerts of a pair count those
		return []string{unfinishedAdvice}
	}
	if s.LagMs > LagLimit.Milliseconds() {
		return append(slices.Concat(s.Problems, s.Warnings), "The standby is far behind. "+s.Loss())
	}
	return slices.Concat(s.Problems, s.Warnings)
}

// Describe returns the status of a cluster.
func Describe(v *View) *Status {
	s := v.State
	out := &Status{Role: s.Role, Term: s.Term, PeerClusterID: s.PeerClusterID, PeerRole: pair.Unknown, AwaitsPeer: s.Role == pair.Primary && !v.Serving}
	if s.Role == pair.None {
		return out
	}
	if s.Role == pair.Restoring {
		out.Restore = s.Restore
		return out
	}
	if v.Peer != nil {
		out.PeerRole = v.partner().Role
	}
	if s.Role == pair.Primary && out.PeerRole == pair.Standby && len(v.Peer.Brokers) > 0 {
		out.StandbyAddress = v.Peer.Brokers[0].Address
	}
	if out.PeerRole == pair.Standby && (v.Peer.State.SourceDiverged || (out.AwaitsPeer && !v.Peer.Confirms(v.Image, s))) {
		add(&out.Problems, standbyIsNewer)
	} else if out.AwaitsPeer {
		add(&out.Problems, "This primary serves nobody until its peer confirms that it wasn't promoted. If the peer is gone, run highwater standby promote here.")
	}
	if s.Role == pair.Fenced && out.PeerRole != pair.None {
		add(&out.Problems, "The peer was promoted, and has no standby. Run highwater standby rejoin here.")
	}
	switch {
	case v.Peer == nil:
		add(&out.Problems, "The peer doesn't answer: %v.", v.PeerError)
	case v.wentBack() && (s.PeerIsKafka || out.PeerRole != pair.None):
		add(&out.Problems, wentBackAdvice)
	case s.PeerIsKafka:
	case out.PeerRole == pair.None && s.Role != pair.Standby:
		add(&out.Problems, "The peer is no longer in this pair. Run highwater standby detach here, once no client lists both clusters.")
	case out.PeerRole == pair.None && hasCopied(s):
		add(&out.Problems, leftAdvice)
	case out.PeerRole == pair.None:
		add(&out.Problems, "The source has not become the primary. Repeat highwater standby follow.")
	case out.PeerRole == pair.Standby && s.Role == pair.Standby:
		add(&out.Problems, "Both clusters are standbys. The one with the lower term takes over once it has compared all logs, so start the stopped brokers of both. If that isn't possible, run highwater standby promote on the one whose status shows no partitions without a leader. If neither shows any, take the one with the higher term.")
	case out.PeerRole == pair.Fenced:
		add(&out.Problems, "The peer copies nothing. Run highwater standby rejoin on it.")
	case v.Peer.PeerError != "":
		add(&out.Problems, "The peer can't reach this cluster: %s.", v.Peer.PeerError)
	}
	if s.CutPending() {
		out.Problems = append(out.Problems, describeCutting(v)...)
	}
	if s.Role == pair.Standby {
		out.describeCopy(v)
	}
	return out
}

func (s *Status) describeCopy(v *View) {
	verdicts := v.verdicts()
	s.Damaged = verdicts.lacksOldRecords()
	refilling := v.refilling()
	s.CopyIncomplete = v.State.CopyIncomplete || s.Damaged || refilling != nil
	s.Problems = append(s.Problems, verdicts.sentences(blocksSwitch)...)
	s.Warnings, s.Notes = verdicts.sentences(needsLook), verdicts.sentences(isCalm)
	if refilling != nil && !v.State.CopyIncomplete {
		add(&s.Notes, refillingText, few(refilling))
	}
	if names := v.partitions(func(r Report) bool { return r.TruncatedAt > 0 && v.Now.Sub(time.UnixMilli(r.TruncatedAt)) < time.Hour }); names != nil {
		add(&s.Warnings, "The source has lost records in the last hour. This cluster has saved them to files, and truncated: %s.", few(names))
	}
	troubled := map[string][]string{}
	for _, r := range v.Reports {
		s.LagMs, s.LagOffsets = max(s.LagMs, v.Now.UnixMilli()-r.CaughtUpAt), s.LagOffsets+KnownLoss(r.Fork)
		isCopied := !v.State.PollsOffsets || !kafka.IsInternalTopic(NameOf(v.Image, r.TopicIDPartition).Topic)
		if r.SourceHighWatermark < 0 && isCopied && (v.Peer == nil || r.Problem != "") {
			s.Unheard++
		}
		if r.Problem != "" && r.LeaderEpoch != kafka.NoLeaderEpoch {
			troubled[r.Problem] = append(troubled[r.Problem], Name(v.Image, r.TopicIDPartition))
		}
	}
	for _, why := range slices.Sorted(maps.Keys(troubled)) {
		add(&s.Problems, "%s: %s.", few(troubled[why]), strings.TrimSuffix(why, "."))
	}
	s.describeRewinds(v)
	if !MayCopyFrom(v.Peer, v.State) {
		if v.LastCatalog != nil {
			s.Notes = append(s.Notes, notes(v, v.State, v.LastCatalog)...)
		}
		if names := v.lacking().Tiered; names != nil {
			add(&s.Notes, tieredRefused, few(names))
		}
		return
	}
	c := v.Peer.Catalog
	s.Problems = slices.Concat(s.Problems, mismatches(v.Image, c), sharedIDs(v.Image, v.Peer), harms(v, c), v.describeRevivals())
	s.Notes = append(s.Notes, notes(v, v.State, c)...)
	s.Warnings = slices.Concat(s.Warnings, openResources(v, c), v.clockWarning(), v.unprovenWarning())
	var missing, offline []string
	for _, t := range c.Topics {
		if t.Offline() && !(c.Hidden && kafka.IsInternalTopic(t.Name)) {
			offline = append(offline, t.Name)
		}
	}
	if offline != nil {
		add(&s.Problems, "The source has partitions without a leader in: %s.", few(offline))
	}
	for _, t := range Diff(v.Image, v.State, c).GrowTopics {
		missing = append(missing, t.Name)
	}
	if missing != nil {
		add(&s.Problems, "Partitions have not been created here yet: %s.", few(missing))
	}
}

func (s *Status) describeRewinds(v *View) {
	rewinds := pair.Index(pair.Rewinds.Read(v.Image))
	s.Rewinding = len(rewinds)
	if s.Rewinding == 0 {
		return
	}
	add(&s.Problems, "Partitions that copy nothing until their replicas have truncated them: %d.", s.Rewinding)
	awaited := map[kafka.BrokerID][]string{}
	for _, r := range v.Reports {
		f, rewinding := rewinds[r.TopicIDPartition]
		awaitsReplicas := r.Rewound && (!r.FullyCommitted || needsAll(r, f))
		if !rewinding || !awaitsReplicas {
			continue
		}
		p := v.placement(r)
		for _, id := range p.Replicas {
			if !p.InISR(id) {
				awaited[id] = append(awaited[id], Name(v.Image, r.TopicIDPartition))
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(awaited)) {
		add(&s.Problems, "Broker %d is not in sync, and holds up: %s. Start it, or reassign its replicas with client.id=%s.", id, few(awaited[id]), extension.LocalClient)
	}
}

func (v *View) placement(r Report) *metadata.Partition {
	var p metadata.Partition
	if t := v.Image.TopicByID(r.TopicID); t != nil {
		p, _ = t.Partition(r.Partition)
	}
	return &p
}

func (v *View) partitions(match func(Report) bool) (names []string) {
	for _, r := range v.Reports {
		if match(r) {
			names = append(names, Name(v.Image, r.TopicIDPartition))
		}
	}
	return names
}

// KnownLoss returns how many offsets a copy is known to lack.
func KnownLoss(f pair.Fork) int64 { return max(max(f.SourceHighWatermark, 0)-f.EndOffset, 0) }

// Name returns a partition's name for people.
func Name(img *metadata.Image, p kafka.TopicIDPartition) string { return NameOf(img, p).String() }

const (
	tieredRefused = "Topics with remote.storage.enable=true can't be copied: %s."
	refillingText = "These copies have begun again, and may lack records of any age until they have caught up: %s."
)

// mismatches returns why a cluster couldn't stand in for its source.
func mismatches(img *metadata.Image, c *describe.Catalog) (out []string) {
	out = slices.Clone(c.Problems)
	if names := c.TieredTopics(); names != nil {
		add(&out, tieredRefused, few(names))
	}
	var hidden []string
	listed, deleted := c.ByID(), c.GoneSet()
	for t := range img.Topics() {
		if !describe.Local(t.Name) && listed[t.ID] == nil && !deleted[t.ID] {
			hidden = append(hidden, t.Name)
		}
	}
	if hidden != nil && c.Recovered {
		add(&out, "The source's recovered metadata lacks these topics, which stay here while it has %s: %s.", holdKey, few(hidden))
	} else if hidden != nil && c.Kafka {
		add(&out, "The link needs Describe and Read on: %s.", few(hidden))
	}
	for _, name := range clientFeatures {
		if level := c.Features[name]; level > img.FeatureLevel(name) {
			add(&out, "The source has a higher %s. Run kafka-features.sh upgrade --feature %s=%d here, with client.id=%s.", name, name, level, extension.LocalClient)
		}
	}
	for _, t := range c.Topics {
		if own := img.TopicByID(t.ID); own != nil && own.Len() > len(t.Leaders) {
			add(&out, "Topic %s has %d partitions here. Add the missing ones on the primary.", t.Name, own.Len())
		}
	}
	return out
}

func sharedIDs(img *metadata.Image, source *Answer) (out []string) {
	var ids []string
	for _, b := range source.Brokers {
		if img.Broker(b.ID) != nil && !source.Catalog.Kafka {
			ids = append(ids, fmt.Sprint(b.ID))
		}
	}
	if ids != nil {
		add(&out, "Both clusters have brokers with the ids %s, so clients couldn't tell them apart. Check that the source is another cluster, and give this one's brokers other ids.", few(ids))
	}
	return out
}

// notes names what a standby doesn't copy.
func notes(v *View, s pair.State, c *describe.Catalog) (out []string) {
	out = slices.Clone(c.Notes)
	if s.PeerIsKafka {
		add(&out, "The source is Kafka. Clients must never list both clusters, and switch and rejoin don't work.")
	}
	if s.PollsOffsets {
		add(&out, "The source hides its internal topics, so only the groups' offsets are copied. After a promotion, transactional producers must restart, and share groups begin again.")
	}
	if c.Recovered {
		add(&out, "Retention and compaction are off in both clusters, until you confirm the recovered configs on the primary. highwater doctor prints the command.")
	}
	if s.OwnUsers != nil {
		add(&out, "Each cluster keeps its own SCRAM secrets for: %s.", few(s.OwnUsers))
	}
	if s.OwnACLs != nil {
		add(&out, "This cluster keeps %d ACLs of its own. Once it is the primary, they are copied too.", len(s.OwnACLs))
	}
	own, _ := compared(v, c)
	for _, key := range describe.ComparedKeys {
		if value, ok := c.Defaults[key]; ok && value != own[key] {
			add(&out, "%s is %q on the source, but %q here.", key, value, own[key])
		}
	}
	out = append(out, differentSettings(v, c)...)
	for _, name := range c.Listeners {
		if !slices.Contains(listeners(v.Image), name) {
			add(&out, "This cluster has no listener %s, so its clients can't follow.", name)
		}
	}
	return out
}

func few(names []string) string {
	const most = 10
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
