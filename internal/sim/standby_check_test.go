package sim

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby/standbyagent"
)

// settingsOf returns the metadata that must be equal in both clusters.
func settingsOf(image *metadata.Image) string {
	var all []string
	for t := range image.Topics() {
		all = append(all, fmt.Sprint(t.Name, t.ID, t.Len(), image.Config(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name})))
	}
	for q := range image.ClientQuotas() {
		all = append(all, fmt.Sprint("quota", *q.Entity[0].Name, q.Values))
	}
	for a := range image.ACLs() {
		all = append(all, "ACL "+a.ResourceName)
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

func (s *side) settings() string { return settingsOf(s.image()) }

// checkDecision checks that only a primary lets clients change those settings. The agents' commands
// come with AlterPartition.
func checkDecision(req kmsg.Request, before, after *metadata.Image) {
	if req == nil || req.Key() == kmsg.AlterPartition.Int16() {
		return
	}
	if role := pair.Of(before).Role; role != pair.None && role != pair.Primary {
		require(settingsOf(before) == settingsOf(after), "%T changes the metadata of a cluster that is %s", req, role)
	}
}

// partitions describes the partitions whose ISR isn't whole, and the brokers' problems.
func (s *side) partitions() (text string) {
	for t := range s.image().Topics() {
		for n, p := range t.Partitions() {
			if len(p.ISR) < len(p.Replicas) || s.leaderOf(t.Name, n) == nil {
				text += fmt.Sprintf("%s-%d %+v; ", t.Name, n, p)
			}
		}
	}
	for _, p := range s.brokers {
		if p.serves() {
			text += fmt.Sprint(p.agent().OwnStatus().Problems)
		}
	}
	return text
}

// contentOf returns a log's bytes, or the last value of each key if it is compacted.
func contentOf(l *storage.Log, from kafka.Offset) string {
	if l.Partition().Topic != table {
		return string(slices.Concat(batchesOf(l, from)...))
	}
	last := map[string]string{}
	for _, b := range batchesOf(l, from) {
		for r, err := range b.All() {
			must(err)
			if r.Value == nil {
				delete(last, string(r.Key))
			} else {
				last[string(r.Key)] = string(r.Value)
			}
		}
	}
	return fmt.Sprint(last)
}

// difference returns "" if all six replicas of each partition are equal.
func (m *pairing) difference() string {
	a, b := m.roles()
	leads := a.state.Role == pair.Primary && a.serving() == len(a.brokers)
	follows := b.state.Role == pair.Standby && b.serving() == 0
	busy := b.state.SwitchAttempt != 0 || b.state.CopyIncomplete || pair.Rewinds.Read(b.image()) != nil
	if !leads || !follows || busy {
		return fmt.Sprintf("roles %+v and %+v, %d serve, rewinds %v; %s", a.state, b.state, a.serving(), pair.Rewinds.Read(b.image()), a.partitions()+b.partitions())
	}
	if a.settings() != b.settings() || !a.inSync() || !b.inSync() {
		return fmt.Sprintf("ISRs or metadata: %s and %s", a.settings(), b.settings())
	}
	if why := a.damage() + b.damage(); why != "" {
		return why
	}
	for t := range a.image().Topics() {
		for n := range t.Partitions() {
			leader := a.leaderOf(t.Name, n)
			if leader == nil || b.leaderOf(t.Name, n) == nil {
				return "no leader of " + t.Name
			}
			start, end := leader.Log().LogStartOffset(), leader.Log().EndOffset()
			for _, p := range slices.Concat(a.brokers, b.brokers) {
				r, err := p.broker.replicas.LookupID(t.ID, n)
				if err != nil {
					return err.Error()
				}
				l := r.Log()
				from := max(start, m.deleted[r.Partition()])
				if r.HighWatermark() != end || l.LogStartOffset() < start || contentOf(l, from) != contentOf(leader.Log(), from) {
					return fmt.Sprintf("%v on broker %d has %d to %d, epochs %v; the primary has %d to %d, epochs %v; %v",
						r.Partition(), p.id, l.LogStartOffset(), l.EndOffset(), l.Epochs(), start, end, leader.Log().Epochs(), p.agent().OwnStatus().Problems)
				}
			}
		}
	}
	return ""
}

func (m *pairing) existsOnEitherSide(id kafka.TopicID) bool {
	return m.sides[0].image().TopicByID(id) != nil || m.sides[1].image().TopicByID(id) != nil
}

// saved returns the bytes of all saved tails, and of the topics that are kept for good.
func (m *pairing) saved() string {
	all := []byte(m.copiedAway)
	for _, p := range m.allBrokers() {
		// A log that goes after the plan of an undelete leaves its partition to an operator.
		if p.serves() && !slices.ContainsFunc(p.broker.dir().Kept().Topics(), m.existsOnEitherSide) {
			dir := p.broker.dir()
			dir.Space().SetFull(true)
			for range dir.Kept().Topics() {
				dir.Kept().GiveUpOldest()
			}
			dir.Space().SetFull(false)
		}
		for _, f := range p.backUp("logs") {
			topic, _, _ := strings.Cut(path.Base(path.Dir(f.name)), "-")
			forGood := func(t undelete.Topic) bool { return t.AtLeast == undelete.ForGood }
			isKept := path.Ext(f.name) == logfile.LogSuffix && slices.ContainsFunc(undelete.Named(p.c.data.newest, topic), forGood)
			if isKept || path.Ext(f.name) == storage.DivergedSuffix {
				all = append(all, f.data...)
			}
		}
	}
	return string(all)
}

// settle ends all faults, and waits for equal clusters. Each acknowledged record must then be in
// the log exactly once or, if the round may lose records, in a saved tail.
func (m *pairing) settle(lossy bool) {
	m.heal()
	m.quiet = true
	m.await("equal clusters", func() string { m.allowCopies(); return m.difference() })
	primary, _ := m.roles()
	log, saved := m.expired, m.saved()
	for n := range primary.image().Topic(stream).Partitions() {
		log += contentOf(primary.leaderOf(stream, n).Log(), 0)
	}
	m.acknowledged = slices.DeleteFunc(m.acknowledged, func(value string) bool {
		n := strings.Count(log, value) / 2 // the key and the value
		alsoExpired := n > 1 && strings.Contains(m.expired, value)
		onlySaved := n == 0 && lossy && strings.Contains(saved, value)
		require(n == 1 || alsoExpired || onlySaved, "%s is in the log %d times", value, n)
		return n == 0
	})
	m.restoreRacks()
	m.quiet, m.split = false, false
}

// checkChange runs at each step of either cluster.
func (m *pairing) checkChange() {
	a, b := m.sides[0], m.sides[1]
	x, y := a.state.Role, b.state.Role
	require(m.split || x != pair.Primary || y != pair.Primary, "two primaries")
	if x == pair.Standby && y == pair.Standby {
		require(a.settings() == b.settings(), "handed over with other metadata: %s and %s", a.settings(), b.settings())
		m.checkHandover()
	}
}

// checkHandover checks that each replica that may lead next has all acknowledged records.
func (m *pairing) checkHandover() {
	next, _ := m.roles()
	log := m.expired
	for n, p := range next.image().Topic(stream).Partitions() {
		var copies []*storage.Log
		for _, id := range p.ISR {
			member := next.c.node(id)
			if member.broker == nil || member.broker.replicas == nil {
				next.c.Stats["stopped members at a handover"]++ // settle checks them later
				continue
			}
			r, err := member.broker.replicas.Lookup(stream, n)
			must(err)
			copies = append(copies, r.Log())
		}
		if copies == nil {
			return
		}
		log += next.records(slices.MinFunc(copies, func(a, b *storage.Log) int { return cmp.Compare(a.EndOffset(), b.EndOffset()) }))
	}
	for _, value := range m.acknowledged {
		require(strings.Contains(log, value), "handed over without %s", value)
	}
}

func takesWrites(r *replica.Replica) bool {
	leads, _ := r.LeadsSince()
	return leads && r.Partition().Topic == stream
}

// checkRefusal checks that a consumer is sent away, without a hint at the local leader.
func (s *side) checkRefusal() {
	req := kmsg.NewPtrFetchRequest()
	for _, id := range []kafka.TopicID{s.image().Topic(stream).ID, {1}} {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}})
	}
	for _, t := range s.handle(s.anyBroker(), req, standbyagent.FetchVersion).(*kmsg.FetchResponse).Topics {
		q := t.Partitions[0]
		require(q.ErrorCode == kerr.NotLeaderOrFollower.Code && q.CurrentLeader.LeaderEpoch < 0, "the standby answers a consumer with %+v", q)
	}
}

// checkLaterFollower fetches like a former leader that has copied an epoch which the new one lacks.
func (s *side) checkLaterFollower() {
	r := s.leaderOf(table, 0)
	id, epoch := r.LeaderAndEpoch()
	p := s.brokers[slices.IndexFunc(s.brokers, func(p *raftNode) bool { return p.id != id })]
	last, _ := r.Log().LatestEpoch()
	end := r.Log().EndOffset()
	var out replica.Read
	err := r.Read(s.Now, replica.Reader{Follower: p.id, FollowerEpoch: p.broker.lifecycle.Epoch()}, replica.ReadRequest{Offset: end, LeaderEpoch: epoch, LastFetchedEpoch: last + 1}, &out)
	require(err == nil && out.Diverging && out.DivergingEpoch == last && out.DivergingEnd == end, "a follower with a later epoch isn't told where it diverges: %v", err)
}

func (s *side) inSync() bool {
	if slices.ContainsFunc(s.brokers, func(n *raftNode) bool { return !n.serves() }) {
		return false
	}
	for t := range s.image().Topics() {
		for _, p := range t.Partitions() {
			if len(p.ISR) < len(s.brokers) {
				return false
			}
		}
	}
	return true
}
