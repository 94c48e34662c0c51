package sim

// This file lets copies begin again, and checks this rule:
//
//	X12: a promotion that lacks old records needs --force, and its receipt names the topic; an
//	     undelete takes none away

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// TestStandbyRefill loses the primary soon after an undelete, or after the loss of an only replica.
func TestStandbyRefill(t *testing.T) {
	sweep(t, 30, onPair((*pairing).refill), "logs revived", "copies purged", "only copies lost", "promotions with a part of a copy")
}

// shelf is a topic with old records. Its copy takes many fetches.
const shelf = "shelf"

// stock creates that topic, and waits until the standby has it.
func (m *pairing) stock() (id kafka.TopicID, content string) {
	a, _ := m.roles()
	m.calm()
	a.configure("", safeguard.KeepDeletedKey, "86400000")
	require(a.createTopic(shelf, 1), "no topic")
	for range 4 + a.c.data.cfg.PartitionBytes/400 {
		m.put(a, shelf, 0, batchOf(recordtest.Plain(), m.Now, nil, make([]byte, 2500)))
	}
	m.pause()
	m.sleep(3 * time.Second)
	return a.image().Topic(shelf).ID, contentOf(a.leaderOf(shelf, 0).Log(), 0)
}

// keepShelf deletes that topic on the primary.
func (m *pairing) keepShelf(id kafka.TopicID) {
	a, b := m.roles()
	a.delete(id)
	m.until("the kept topic", func() bool { return undelete.Has(b.image(), id) })
	m.sleep(time.Second)
}

// tryUndelete acts like highwater undelete --force.
func (g *rig) tryUndelete(id kafka.TopicID, name string) {
	var reports []undelete.Report
	for _, n := range g.brokers {
		if n.serves() {
			reports = append(reports, n.broker.replicas.Kept(undelete.Query{}))
		}
	}
	for _, f := range undelete.Merge(reports).Topics {
		if f.ID == id && len(f.Answered) == len(reports) {
			sources, _ := f.Plan()
			g.decide(calls.Undelete.Request(undelete.Command{Deletion: f.Deletion(), Name: name, Sources: sources}))
		}
	}
}

func (g *rig) undelete(id kafka.TopicID, name string) {
	g.until("the restoration", func() bool {
		if g.image().TopicByID(id) == nil {
			g.tryUndelete(id, name)
		}
		return g.image().TopicByID(id) != nil
	})
}

func (g *rig) purge(id kafka.TopicID) {
	t, _ := undelete.Get(g.image(), id)
	g.decide(calls.Undelete.Request(undelete.Command{Deletion: t.Deletion(), Purge: true}))
}

// wipe restarts a broker with an empty disk.
func (g *rig) wipe(n *raftNode) {
	n.crashWith(true, true)
	n.emptyLogDirs()
	g.boot(n)
}

func (m *pairing) refill() {
	a, b := m.roles()
	id, content := m.stock()
	onlyCopy, purges, name := m.oneIn(3), m.oneIn(2), shelf
	m.stuck[kafka.TopicIDPartition{TopicID: id}] = m.oneIn(3)
	if onlyCopy {
		a.c.Stats["only copies lost"]++
		b.decide(assignRequest(shelf, 0, int32(b.brokers[1].id)))
		m.sleep(3 * time.Second)
		b.wipe(b.brokers[1])
	} else {
		m.keepShelf(id)
		if purges {
			a.c.Stats["copies purged"]++
			b.purge(id)
			a.createTopic("later", 1) // its first record makes the standby forget how far the copy had come
			m.putValue(a, "later", 0)
			m.sleep(4 * time.Second)
		} else if m.oneIn(2) {
			b.wipe(b.anyBroker())
		}
		name = []string{shelf, "renamed"}[m.rand.IntN(2)]
		a.undelete(id, name)
		m.until("the standby to hear of it", func() bool { return b.image().TopicByID(id) != nil || standby.IncompleteOf(b.image()).Absent != nil })
	}
	m.sleep(m.upTo(4 * time.Second))
	m.cut, m.split = true, true
	a.halt(a.brokers...)
	m.sleep(3 * time.Second)
	if m.oneIn(2) {
		b.halt(b.brokers...)
		b.boot(b.brokers...)
		m.sleep(3 * time.Second)
	}
	refusal := b.order(standby.Order{Verb: standby.Promote})
	if refusal != "" {
		b.insist(standby.Order{Verb: standby.Promote, Force: true})
	}
	m.until("the promotion", func() bool { return b.serving() == 3 })
	m.checkRefill(b, id, name, content, refusal, onlyCopy || purges)
}

func (m *pairing) checkRefill(b *side, id kafka.TopicID, name, content, refusal string, mayLack bool) {
	receipt := pair.Index(standby.ReceiptOf(b.image())).Of(id, 0)
	named := receipt.Incomplete || slices.Contains(standby.CutStateOf(b.image()).Lacking.Absent, name)
	var got string
	if undelete.Has(b.image(), id) {
		b.undelete(id, name)
	}
	if b.image().TopicByID(id) != nil {
		got = contentOf(b.awaitLeader(name, 0).Log(), 0)
	}
	switch {
	case !mayLack:
		require(got == content, "X12: an undelete has left %d of %d bytes", len(got), len(content))
		b.c.Stats["logs revived"]++
	case got != content:
		require(strings.Contains(refusal, name) && named, "X12: the copy has %d of %d bytes; the plan is %q, and the receipt %+v", len(got), len(content), refusal, receipt)
		if got != "" {
			b.c.Stats["promotions with a part of a copy"]++
		}
	}
}

// undeleteExtra writes to the topic that administer creates and deletes, or restores it.
func (m *pairing) undeleteExtra(d director) {
	s := m.sides[d.rand.IntN(2)]
	if m.quiet || s.state.Role != pair.Primary {
		return
	}
	if all := undelete.Named(s.image(), "extra"); all != nil && s.image().Topic("extra") == nil {
		s.tryUndelete(all[d.rand.IntN(len(all))].ID, "extra")
		s.c.Stats["undeletes in a pair"]++
	} else if r := s.leaderOf("extra", 0); r != nil && d.oneIn(4) {
		s.delete(r.TopicID())
	} else if r != nil {
		_, _ = d.appendTo(r, batchOf(recordtest.Plain(), d.Now, nil, []byte(fmt.Sprint(d.Now))), record.Client, nil) // any outcome is right
	}
}

// awaitKeptCopy restores a topic while the broker with the standby's only copy is down. With
// purges, the operator gives that copy up.
func awaitKeptCopy(purges bool) func(*pairing) {
	return func(m *pairing) {
		a, b := m.roles()
		id, content := m.stock()
		holder := b.brokers[1]
		b.decide(assignRequest(shelf, 0, int32(holder.id)))
		m.sleep(3 * time.Second)
		m.keepShelf(id)
		b.halt(holder)
		m.stuck[kafka.TopicIDPartition{TopicID: id}] = !purges
		a.undelete(id, shelf)
		m.sleep(5 * time.Second)
		problems := b.problems()
		require(strings.Contains(problems, "brokers [15]") && strings.Contains(problems, "run highwater undelete --purge here"), "the status has %s", problems)
		if purges {
			b.purge(id)
		} else {
			b.boot(holder)
		}
		m.until("the advice to help", func() bool {
			r := b.leaderOf(shelf, 0)
			return r != nil && contentOf(r.Log(), 0) == content
		})
	}
}

// reviveOnlyCopy lets both clusters restore a topic, and write other records to it. The new primary
// deletes its own before the old one asks for them.
func reviveOnlyCopy(deletes bool) func(*pairing) {
	return func(m *pairing) {
		a, b := m.roles()
		id, _ := m.stock()
		m.keepShelf(id)
		m.cut, m.split = true, true
		a.undelete(id, shelf)
		for a.c.stateOf(shelf, 0).LeaderEpoch < entryOf(b, id).Epoch { // the epoch that b would take next
			a.nextEpoch(shelf)
		}
		const value = "only here"
		m.put(a, shelf, 0, batchOf(recordtest.Plain(), m.Now, nil, []byte(value)))
		b.insist(standby.Order{Verb: standby.Promote, Force: true})
		m.until("the promotion", func() bool { return b.serving() == 3 })
		m.fence(a, b)
		a.insist(standby.Order{Verb: standby.Rejoin})
		m.until("the kept topic", func() bool { return entryOf(a, id).AtLeast == undelete.ForGood })
		m.cut = true
		b.undelete(id, shelf)
		for range 3 {
			m.put(b, shelf, 0, batchOf(recordtest.Plain(), m.Now, nil, []byte("other")))
		}
		if deletes {
			r := b.leaderOf(shelf, 0)
			_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
			must(err)
		}
		m.cut = false
		m.await("equal clusters", m.difference)
		require(strings.Contains(m.saved(), value), "X12: a revival has lost a record that only this cluster had")
	}
}

func entryOf(s *side, id kafka.TopicID) undelete.Topic {
	t, _ := undelete.Get(s.image(), id)
	return t
}

// nextEpoch gives a topic's first partition its next leader epoch.
func (g *rig) nextEpoch(topic string) {
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.Leader = g.image().Topic(topic).ID, 0, int32(g.c.stateOf(topic, 0).Leader)
	g.write(r)
}

// reviveOpenTransaction deletes a topic during a transaction that goes on afterwards.
func (m *pairing) reviveOpenTransaction() {
	a, b := m.roles()
	id, _ := m.stock()
	o := recordtest.Sequenced(m.producerID(a), 0)
	o.Transactional = true
	m.put(a, shelf, 0, batchOf(o, m.Now, nil, nil))
	m.pause()
	saved := m.saved() // an interrupted first copy has left some
	m.keepShelf(id)
	a.undelete(id, shelf)
	m.await("equal clusters", m.difference)
	l := b.leaderOf(shelf, 0).Log()
	require(l.LastStableOffset(l.EndOffset()) < l.EndOffset() && m.saved() == saved, "the standby has ended a transaction of its source")
}

// switchWithHeldDeletion deletes records, and then their topic, before the standby follows.
func (m *pairing) switchWithHeldDeletion() {
	a, b := m.roles()
	id, _ := m.stock()
	_, err := a.leaderOf(shelf, 0).DeleteRecords(m.Now, 5, newAck())
	must(err)
	m.sleep(2 * time.Second)
	m.keepShelf(id)
	b.takeOver()
	b.undelete(id, shelf)
	require(b.awaitLeader(shelf, 0).Log().LogStartOffset() == 5, "X10: deleted records are back")
}
