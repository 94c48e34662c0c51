package controller

// This file guards the copies of acknowledged records. Every step that removes a replica asks it: a
// plan, the end of a reassignment, a cancellation, and the unregistration of a broker.
//
// A replica is complete if it is in the ISR or the ELR. It is intact if it is complete, and its
// broker has reported neither missing nor damaged records. That takes a report from the broker's
// current process to this controller. After a restart, a replica that was damaged counts as damaged
// until a scan finds otherwise. Kafka's brokers report no damage. The rules:
//
//  1. While fewer than min.insync.replicas intact replicas stay, no complete one is removed. That
//     includes a damaged one, because its damage may lie elsewhere.
//  2. While no intact replica stays, no replica is removed. Even one that is out of sync may have
//     the records that the others lack.
//  3. But a step may replace replicas with as many intact ones, because that is no worse.
//  4. The replica of an unregistered broker has been given up, and doesn't count.
//
// A request that breaks a rule is refused. A reassignment that would break one at its end goes on
// with the old replicas and the new, until the repair is done or the missing replicas are in sync.

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// heldInterval is how often held reassignments are checked. The value is a guess.
const heldInterval = time.Second

// guard applies the rules, and ends the reassignments that it has held.
type guard struct {
	c *Controller
	// held has the reassignments that may wait only for the rules or for a handover. The value is
	// the reason that was last logged.
	held map[kafka.TopicIDPartition]string
	due  time.Time // of the next call of review; zero while nothing is held
}

// damagedReplicas is what a broker's last heartbeat has said about its replicas.
type damagedReplicas struct {
	known      bool // there has been such a heartbeat
	field      []byte
	partitions map[kafka.TopicIDPartition]bool
}

func (d *damagedReplicas) take(req *kmsg.BrokerHeartbeatRequest) {
	if req.WantFence { // a starting broker hasn't opened its logs yet
		return
	}
	d.known = true
	if field := extension.DamagedReplicas.Get(&req.UnknownTags); !bytes.Equal(field, d.field) {
		d.field, d.partitions = bytes.Clone(field), extension.ParseDamagedReplicas(field)
	}
}

// begin takes over the reassignments that the previous controller may have held.
func (g *guard) begin(c *Controller, now time.Time) {
	g.c, g.held = c, map[kafka.TopicIDPartition]string{}
	for p := range c.having(reassigning) {
		if len(p.Removing) > 0 {
			g.held[kafka.TopicIDPartition{TopicID: p.Topic.ID, Partition: p.ID}] = ""
			g.due = now.Add(heldInterval)
		}
	}
}

// removal is a step that removes replicas of a partition.
type removal struct {
	topic     *metadata.Topic
	partition int32
	now       *metadata.Partition
	stay      []kafka.BrokerID // the replicas after the step
	complete  []kafka.BrokerID // at the time of the step; may have more than now has
	// later is set if the step is only planned. It is checked again when it is due, so states
	// that usually pass in a moment don't count yet.
	later bool
}

func completeReplicas(p *metadata.Partition) []kafka.BrokerID { return slices.Concat(p.ISR, p.ELR) }

// shortage says why a removal breaks the rules.
type shortage struct {
	intact, need int
	lacking      []kafka.BrokerID // stay, but aren't intact
	needed       []kafka.BrokerID // would be removed
}

func (s *shortage) String() string {
	return fmt.Sprintf("intact copies of acknowledged records would fall to %d of the %d needed, without those on brokers %v", s.intact, s.need, s.needed)
}

// advice names both ways out. Only a plan removes a replica whose broker is gone for good.
func (s *shortage) advice() string {
	if s.intact == 0 {
		return fmt.Sprintf("Start the partition's brokers, and wait until one of %v is in sync and highwater doctor names no damage there. "+
			"Or reassign the partition to other brokers. If one of %v is gone for good, run highwater cluster unregister for it.", s.lacking, s.needed)
	}
	return fmt.Sprintf("Wait until brokers %v are in sync and highwater doctor names no damage there. Or reassign the partition to other brokers that run.", s.lacking)
}

// check returns nil if a removal keeps the rules.
func (g *guard) check(r removal) *shortage {
	after := metadata.Partition{Replicas: r.stay}
	intact := func(id kafka.BrokerID) bool { return g.intact(&r, id) }
	registered := func(id kafka.BrokerID) bool { return g.c.registration(id) != nil }
	return r.check(max(g.c.minISR(r.topic.Name, &after), 1), intact, registered)
}

// check applies the rules to what its caller knows about the brokers.
func (r *removal) check(need int, intact, registered func(kafka.BrokerID) bool) *shortage {
	s := &shortage{need: need}
	before, replacements := completeReplicas(r.now), 0
	for _, id := range r.stay {
		if !intact(id) {
			s.lacking = append(s.lacking, id)
			continue
		}
		s.intact++
		if !slices.Contains(before, id) {
			replacements++
		}
	}
	for _, id := range withoutAll(r.now.Replicas, r.stay) {
		mayHaveRecords := slices.Contains(r.complete, id) || s.intact == 0
		if mayHaveRecords && registered(id) {
			s.needed = append(s.needed, id)
		}
	}
	if s.intact >= s.need || len(s.needed) <= replacements {
		return nil
	}
	return s
}

func (g *guard) intact(r *removal, id kafka.BrokerID) bool {
	h := g.c.heart.get(id)
	if h == nil || !slices.Contains(r.complete, id) || h.damaged.partitions[kafka.TopicIDPartition{TopicID: r.topic.ID, Partition: r.partition}] {
		return false
	}
	return r.later || (h.damaged.known && !r.now.Incomplete(id))
}

// checkPlan refuses a target that has too few intact replicas even when all of it is in sync.
func (g *guard) checkPlan(t *metadata.Topic, id int32, p *metadata.Partition, target []kafka.BrokerID) error {
	s := g.check(removal{topic: t, partition: id, now: p, stay: target, complete: append(completeReplicas(p), target...), later: true})
	return s.refusePlan(kafka.TopicPartition{Topic: t.Name, Partition: id})
}

// CheckKeptReplicas applies rule 2 to a plan, for a tool that has asked the brokers about damage.
// Other controllers lack the rules, and other brokers don't tell the controller. The tool needn't
// know which ones run, because the guard refuses at least the same plans.
func CheckKeptReplicas(p kafka.TopicPartition, replicas, target []kafka.BrokerID, damaged, running func(kafka.BrokerID) bool) error {
	r := removal{now: &metadata.Partition{Replicas: replicas}, stay: target}
	return r.check(1, func(id kafka.BrokerID) bool { return !damaged(id) }, running).refusePlan(p)
}

// refusePlan returns the error for a plan, or nil without a shortage.
func (s *shortage) refusePlan(p kafka.TopicPartition) error {
	if s == nil {
		return nil
	}
	return kerr.InvalidReplicaAssignment.With("Unable to reassign %s:%d, because replicas that it would keep are damaged: %v. %s", p.Topic, p.Partition, s, s.advice())
}

// checkCancel refuses to go back to replicas that lack what the new ones have.
func (g *guard) checkCancel(t *metadata.Topic, id int32, p *metadata.Partition) error {
	s := g.check(removal{topic: t, partition: id, now: p, stay: withoutAll(p.Replicas, p.Adding), complete: completeReplicas(p)})
	if s == nil {
		return nil
	}
	return kerr.InvalidReplicaAssignment.With("Unable to revert partition assignment for %s:%d: %v. %s", t.Name, id, s, s.advice())
}

// maxNamedPartitions limits the length of an error message.
const maxNamedPartitions = 10

// checkUnregister refuses to give up a broker that may have the only copy of a record. The step
// deletes no replica, but elections and repairs stop waiting for it. So only rule 2 applies.
func (g *guard) checkUnregister(b kafka.BrokerID) error {
	var names []string
	for p := range g.c.involving(b) {
		if !p.HasReplica(b) {
			continue
		}
		r := removal{topic: p.Topic, partition: p.ID, now: &p.Partition, stay: without(p.Replicas, b), complete: completeReplicas(&p.Partition)}
		if s := g.check(r); s != nil && s.intact == 0 {
			names = append(names, fmt.Sprintf("%s:%d", p.Topic.Name, p.ID))
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	if more := len(names) - maxNamedPartitions; more > 0 {
		names = append(names[:maxNamedPartitions], fmt.Sprintf("and %d more", more))
	}
	return kerr.PolicyViolation.With("Broker %[1]d may have the only intact copy of records of %[2]s. Start the brokers of these partitions, and run highwater drain %[1]d. "+
		"If it is gone for good, give those records up with highwater cluster unregister --id %[1]d --accept-loss.", b, strings.Join(names, ", "))
}

// holds reports whether a reassignment must not end yet. It then is reviewed until it does.
func (g *guard) holds(ch *change, stay []kafka.BrokerID) bool {
	t, complete := g.c.Image().TopicByID(ch.topic), ch.isr
	if ch.elr {
		complete = slices.Concat(complete, without(completeReplicas(ch.now), ch.unclean))
	}
	ch.shortage = g.check(removal{topic: t, partition: ch.partition, now: ch.now, stay: stay, complete: complete})
	if ch.shortage == nil {
		return false
	}
	g.watch(kafka.TopicIDPartition{TopicID: t.ID, Partition: ch.partition})
	return true
}

// takesOver reports whether review must end a reassignment, because its leader has to prepare.
func (g *guard) takesOver(ch *change) bool {
	leader := ch.now.Leader
	if ch.mayWait || !slices.Contains(ch.removing, leader) || !ch.valid(leader) || !g.c.handovers.canPrepare(ch.now) {
		return false
	}
	g.watch(kafka.TopicIDPartition{TopicID: ch.topic, Partition: ch.partition})
	return true
}

// watch lets review end a reassignment.
func (g *guard) watch(key kafka.TopicIDPartition) {
	if _, known := g.held[key]; !known {
		g.held[key] = ""
	}
	g.due = cmp.Or(g.due, overdue)
}

// review ends the held reassignments that keep the rules now. A repair changes no metadata, so
// nothing else would.
func (g *guard) review(now time.Time) (res Result) {
	order := func(a, b kafka.TopicIDPartition) int {
		return cmp.Or(a.TopicID.Compare(b.TopicID), cmp.Compare(a.Partition, b.Partition))
	}
	var ending []kafka.TopicIDPartition
	var ends []Record
	for _, key := range slices.SortedFunc(maps.Keys(g.held), order) {
		logged, t := g.held[key], g.c.Image().TopicByID(key.TopicID)
		delete(g.held, key)
		if t == nil {
			continue
		}
		p, _ := t.Partition(key.Partition)
		ch := g.c.change(t, key.Partition, &p)
		ch.mayWait = true
		switch r := ch.build(); {
		case ch.shortage != nil:
			reason := ch.shortage.String()
			g.held[key] = reason
			if reason != logged {
				res.Notices = append(res.Notices, Notice{"a reassignment keeps its old replicas for now",
					[]any{"partition", kafka.TopicPartition{Topic: t.Name, Partition: key.Partition}, "reason", reason, "fix", ch.shortage.advice()}})
			}
		case r != nil && r.RemovingReplicas != nil:
			g.held[key] = logged
			ending, ends = append(ending, key), append(ends, g.c.version(r))
		}
	}
	h := &g.c.handovers
	res.Records = h.ask(now, h.ending(ends)) // the partitions share their notes, but no wait
	for i, key := range ending {
		if !h.hold(now, Result{Records: ends[i : i+1]}).Postponed {
			delete(g.held, key)
			res.Records = append(res.Records, ends[i])
		}
	}
	g.due = time.Time{}
	if len(g.held) > 0 {
		g.due = now.Add(heldInterval)
	}
	return res
}
