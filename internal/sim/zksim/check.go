package zksim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/sim"
	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// check remembers what clients were promised.
type check struct {
	c       *Cluster
	records map[partitionID][]record // acknowledged
	doomed  map[kafka.TopicID]bool   // somebody has asked for their deletion
	changes map[fact][]*change
	blocks  map[int64]bool // of producer ids

	ruler    any          // the last one that has raised /controller_epoch
	mirrored kafka.Offset // the last offset in /migration
	wentBack *quorum      // the last one that has completed the way back

	// The gaps in Kafka's protocol that this run has met.
	late     map[string]bool // subjects that a broker has written to ZooKeeper after a claim
	byHand   bool            // a claim was deleted by hand
	twoRules bool            // after that, a broker was elected while others ran in KRaft mode
}

// change is an attempt to change a fact.
type change struct {
	value        string
	acknowledged bool
	offset       kafka.Offset // at or after its record; 0 if it went to ZooKeeper
}

func newCheck(c *Cluster) check {
	return check{c: c, records: map[partitionID][]record{}, doomed: map[kafka.TopicID]bool{}, changes: map[fact][]*change{},
		blocks: map[int64]bool{}, late: map[string]bool{}}
}

func (k *check) must(err error) {
	if err != nil {
		k.c.w.Fail("error", "%v", err)
	}
}

// fail reports a violation, unless two controllers have ruled different brokers.
func (k *check) fail(invariant, format string, args ...any) {
	if k.twoRules && !k.c.operator.done {
		k.c.count("gap: " + invariant + " broken after /controller was deleted under brokers in KRaft mode")
		k.c.w.Abandon(sim.Excuse(fmt.Sprintf(format, args...)))
		k.c.operator.done = true
	}
	k.c.w.Fail(invariant, format, args...)
}

// acknowledged checks Z1 for the records below a leader's high watermark.
func (k *check) acknowledged(r *replica) {
	id := partitionID{r.id, r.Partition}
	known := k.records[id]
	for ; r.checked < r.highWatermark; r.checked++ {
		if r.checked == len(known) {
			known = append(known, r.log[r.checked])
		} else if known[r.checked] != r.log[r.checked] && !k.doomed[r.id] {
			k.fail("Z1", "broker %d acknowledges another record at offset %d of %v in leader epoch %d", r.b.id, r.checked, r.TopicPartition, r.leaderEpoch)
			return
		}
	}
	k.records[id] = known
}

// ordered checks Z9 for a state that a replica is about to take from a LeaderAndIsr.
func (k *check) ordered(r *replica, s state) {
	if r.leads() && s.leaderEpoch == r.leaderEpoch && s.partitionEpoch == r.partitionEpoch && len(r.isr) < len(r.replicas) {
		k.fail("Z9", "broker %d gets its state again, and would forget a request for a larger ISR: %s", r.b.id, s.describe())
	}
}

// unhealthy describes a partition that doesn't work, or returns "". It is the measure for Z2.
func (k *check) unhealthy() string {
	c := k.c
	for _, t := range c.topics() {
		for _, s := range t.partitions {
			if t.marked {
				continue
			}
			k.removeLeftovers(s)
			if s.leader == -1 || s.moving() || len(s.isr) != len(s.replicas) {
				return fmt.Sprintf("a leader and a full ISR: %s", s.describe())
			}
			l := c.broker(s.leader)
			if r := l.replica(s.TopicPartition); l.ended || r == nil || r.id != s.id || r.leaderEpoch != s.leaderEpoch || c.w.Now.Sub(r.served) > maxLag {
				return fmt.Sprintf("writes to succeed: %s", s.describe())
			}
			for _, b := range c.brokers {
				if b.leaders[s.TopicPartition] != s.leader {
					return fmt.Sprintf("broker %d to know the leader: %s", b.id, s.describe())
				}
			}
		}
	}
	return ""
}

// removeLeftovers is an operator's cure for a log that blocks a new topic of the same name. Under
// ZooKeeper's controller, a broker that has missed a StopReplica keeps that log for ever.
func (k *check) removeLeftovers(s state) {
	for _, id := range s.replicas {
		b := k.c.broker(id)
		if r := b.replica(s.TopicPartition); r != nil && r.id != s.id && !k.c.logRules() && k.c.w.Now.Sub(k.c.operator.progress) > patience/2 {
			k.c.count("gap: a log of a deleted topic had to be removed by hand")
			b.drop("the operator", func(other *replica) bool { return other == r })
			b.kill(time.Second)
			k.c.faults.last = k.c.w.Now
		}
	}
}

func (k *check) undeleted() string {
	if i := slices.IndexFunc(k.c.topics(), func(t *topic) bool { return t.marked }); i >= 0 {
		return "the deletion of " + k.c.topics()[i].name
	}
	return ""
}

// stoodDown checks that a controller gives up only for a reason.
func (k *check) stoodDown(status migration.Status) {
	k.c.count("controllers that stood down")
	if !k.byHand {
		k.fail("Z2", "the controller has given up: %+v", status)
	}
}

// equal checks Z3, except for some subjects.
func (k *check) equal(image *metadata.Image, when string, except map[string]bool) {
	ours, theirs := factsOf(image), k.c.zk.facts()
	k.c.Stats["comparisons"]++
	if maps.Equal(ours, theirs) {
		return
	}
	both := maps.Clone(ours)
	maps.Copy(both, theirs)
	for _, f := range sorted(both) {
		if ours[f] != theirs[f] && !except[f.subject] {
			k.fail("Z3", "%s, %v is %q at offset %d of the log, but %q in ZooKeeper", when, f, ours[f], image.Provenance().Offset, theirs[f])
		}
	}
}

func sorted[V any](m map[fact]V) []fact {
	return slices.SortedFunc(maps.Keys(m), func(a, b fact) int { return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.key, b.key)) })
}

// committed checks Z4 for a transaction, and Z3 if that says that ZooKeeper is current.
func (k *check) committed(by any, ops []znode.Op) {
	t, isTerm := by.(*term)
	at := momentOf(&migration.Job{Commit: ops})
	newer, _ := k.ruler.(*term)
	overtaken := isTerm && newer != nil && newer.q == t.q && newer.epoch > t.epoch
	switch {
	case by == nil:
	case at != atWrite && overtaken && (at == atRelease || (!k.byHand && slices.ContainsFunc(ops, func(op znode.Op) bool { return op.Kind == znode.Delete }))):
		k.fail("Z4", "%v has ended the claim of %v", by, newer)
	case at == atClaim:
		k.ruler = by
		k.twoRules = k.twoRules || (k.byHand && !isTerm && slices.ContainsFunc(k.c.brokers, func(b *broker) bool { return b.setting == kraftMode || b.mode == kraftMode }))
	case at == atRelease:
		// A deposed controller that has missed the whole migration only ends its own late claim.
		missed := k.wentBack == t.q && t.image.ZkMigration() != metadata.Migrating
		if t.q.image.ZkMigration() == metadata.Migrating && !k.byHand && !missed {
			k.wentBack = t.q
			k.released(t)
		}
	case by != k.ruler:
		k.fail("Z4", "%v has written to ZooKeeper after the election of %v", by, k.ruler)
	case isTerm:
		var m migrationNode
		k.c.zk.decode(migrationPath, &m)
		if image := t.q.images[m.Offset]; image == nil {
			k.fail("Z3", "%v has written the offset %d, which is not the end of a committed batch", by, m.Offset)
		} else if m.Offset != k.mirrored && (len(ops) > 3 || !metadata.Equal(image, cmp.Or(t.q.images[k.mirrored], metadata.Empty()))) {
			k.equal(image, "after a write", k.late)
		}
		k.mirrored = m.Offset
	}
}

// released checks that the way back leaves nothing behind. If a successor has changed the log, Z8
// notices whether that matters.
func (k *check) released(t *term) {
	k.equal(t.image, "at the release", k.spared(t))
	if k.c.w.Now.Sub(k.c.faults.last) < 3*sessionTimeout {
		return
	}
	for _, b := range k.c.brokers {
		if r := t.q.images[k.mirrored].Broker(kafka.BrokerID(b.id)); r == nil || r.Fenced || int64(r.Epoch) != b.kraftEpoch {
			continue
		}
		for _, r := range b.replicas {
			if s := stateOf(k.c.zk.topics, r.id, r.Partition); s == nil || !slices.Contains(s.replicas, b.id) {
				k.fail("Z6", "at the release, broker %d still has %v, and no controller will delete it", b.id, r.TopicPartition)
			}
		}
	}
}

// lateWriteReported is the name in Stats of a rare situation, for which a seed is pinned.
const lateWriteReported = "the way back keeps and reports what a broker has created after the claim"

// spared returns the subjects that a broker has created after the claim, and that the controller
// reports instead of deleting them on a guess. It adds those written after its last read.
func (k *check) spared(t *term) map[string]bool {
	subjects, waits := maps.Clone(k.late), t.driver.Status().Waiting
	maps.DeleteFunc(subjects, func(subject string, _ bool) bool {
		return !slices.ContainsFunc(waits, func(w migration.Wait) bool { return strings.Contains(w.Text, "/"+subject+" differs") })
	})
	for f := range factsOf(t.image) { // in any order
		delete(subjects, f.subject)
	}
	if len(subjects) > 0 {
		k.c.Stats[lateWriteReported]++
	}
	maps.Copy(subjects, t.unread)
	return subjects
}

// topicsKept checks Z5.
func (k *check) topicsKept(before []*topic) {
	for _, t := range before {
		if stateOf(k.c.zk.topics, t.id, int32(len(t.partitions)-1)) == nil && !k.doomed[t.id] && !k.late["topics/"+t.name] {
			k.fail("Z5", "the topic %s or a partition of it has left ZooKeeper, but nobody has deleted it", t.name)
		}
	}
}

// dropped checks Z6. The newer of the two sides says whether the replica is in sync.
func (k *check) dropped(r *replica, because string) {
	k.c.w.Log("broker %d deletes %v because of %s", r.b.id, r.TopicPartition, because)
	k.c.Stats["replicas deleted because of "+because]++
	s := stateOf(k.c.zk.topics, r.id, r.Partition)
	if q := k.c.quorum; q != nil {
		if logged := stateOf(topicsOf(q.image), r.id, r.Partition); s == nil || (logged != nil && logged.leaderEpoch > s.leaderEpoch) {
			s = logged
		}
	}
	if s != nil && slices.Contains(s.isr, r.b.id) && !k.doomed[r.id] {
		k.fail("Z6", "broker %d deletes its replica because of %s: %s", r.b.id, because, s.describe())
	}
}

// allocated checks Z7.
func (k *check) allocated(first int64) {
	switch {
	case !k.blocks[first]:
		k.blocks[first] = true
	case k.late[producers] || k.byHand:
		k.c.count("gap: producer ids handed out twice")
	default:
		k.fail("Z7", "the producer ids from %d are handed out twice", first)
	}
}

// direct notes a write to ZooKeeper that doesn't depend on /controller_epoch. After a claim, the
// copy may miss it.
func (k *check) direct(subject string) {
	if k.c.zk.claimed() {
		k.late[subject] = true
		if t, ok := k.ruler.(*term); ok && t.unread != nil {
			t.unread[subject] = true
		}
		k.c.count("gap: a broker wrote " + strings.Split(subject, "/")[0] + " to ZooKeeper after the claim")
	}
}

func (k *check) wroteLate() bool { return slices.Contains(slices.Collect(maps.Values(k.late)), true) }

func (k *check) attempt(f fact, value string) *change {
	k.c.w.Log("admin: %v = %.20q", f, value)
	ch := &change{value: value}
	k.changes[f] = append(k.changes[f], ch)
	return ch
}

func (k *check) inZooKeeper(f fact, value string) {
	k.direct(f.subject)
	k.attempt(f, value).acknowledged = true
}

func (k *check) inLog(ch *change) {
	if q := k.c.quorum; q != nil {
		ch.acknowledged, ch.offset = true, q.image.Provenance().Offset
	}
}

// discardLog is called when the controllers' directories are emptied. If the claim was deleted by
// hand, ZooKeeper has never received the last changes.
func (k *check) discardLog() {
	for _, f := range sorted(k.changes) {
		for _, ch := range k.changes[f] {
			if k.byHand && ch.offset > k.mirrored {
				ch.acknowledged = false
				k.c.count("gap: a change may be only in the log after /controller was deleted")
			}
			ch.offset = 0
		}
	}
	k.late[producers] = k.late[producers] || k.byHand
	k.mirrored, k.byHand = 0, k.twoRules
}

// finish checks Z1 and Z8 in a healthy cluster.
func (k *check) finish() {
	c := k.c
	topics, now := c.topics(), c.zk.facts()
	if c.logRules() {
		now = factsOf(c.quorum.image)
	}
	for _, id := range slices.SortedFunc(maps.Keys(k.records), func(a, b partitionID) int {
		return cmp.Or(slices.Compare(a.topic[:], b.topic[:]), cmp.Compare(a.n, b.n))
	}) {
		s, want := stateOf(topics, id.topic, id.n), k.records[id]
		c.Stats["records acknowledged"] += len(want)
		if k.doomed[id.topic] {
			continue
		}
		if s == nil {
			k.fail("Z1", "partition %d of the topic %v is gone with %d records", id.n, id.topic, len(want))
			return
		}
		for _, b := range s.isr {
			if r := c.broker(b).replica(s.TopicPartition); r == nil || len(r.log) < len(want) || !slices.Equal(r.log[:len(want)], want) {
				k.fail("Z1", "broker %d lacks acknowledged records: %s", b, s.describe())
			}
		}
	}
	for _, f := range sorted(k.changes) {
		possible := []string{""}
		for _, ch := range k.changes[f] {
			if ch.acknowledged {
				possible = nil
			}
			possible = append(possible, ch.value)
		}
		if !slices.Contains(possible, now[f]) && !k.late[f.subject] {
			k.fail("Z8", "%v is %q, but should be one of %q", f, now[f], possible)
		}
	}
}
