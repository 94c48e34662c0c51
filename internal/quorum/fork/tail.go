package fork

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Tail collects the changes that matter in the part of a node's log that the leader lacks.
//
//  1. No-ops and elections of the quorum change no metadata.
//  2. Registrations, fencing and directories describe processes. The new ones report them again.
//  3. A change of the ISR matters if it leaves this node's replica eligible, and another one not.
//     The quorum may still trust that stale replica, and elect it.
//  4. A partition's new leader matters on its replicas, if it has several. The quorum can give the
//     same leader epoch to another one. Replicas compare only epochs and offsets, so they would
//     keep different records at the same offsets.
//  5. Producer ids matter. The quorum hands them out again, and a partition can take a new
//     producer's batch for a duplicate.
//  6. Everything else matters: somebody has asked for it, and nothing would repeat it.
type Tail struct {
	node kafka.BrokerID
	// replicated has the newest state of the partitions with one replica on this node and more on
	// others.
	replicated map[partition]*members
	topicNames map[kafka.UUID]string

	changes []string // at most maxChanges
	hasMore bool
}

type partition struct {
	topic  kafka.UUID
	number int32
}

type members struct{ replicas, isr, elr []int32 }

func (m *members) isStale(id int32) bool {
	return !slices.Contains(m.isr, id) && !slices.Contains(m.elr, id)
}

// maxChanges keeps a message readable.
const maxChanges = 10

// NewTail returns an empty tail of a node's log.
func NewTail(node kafka.BrokerID) *Tail {
	return &Tail{node: node, replicated: make(map[partition]*members), topicNames: make(map[kafka.UUID]string)}
}

// Learn must be called with all of the node's metadata records, before the first Add.
func (t *Tail) Learn(value []byte) {
	switch r := decode(value).(type) {
	case *schema.TopicRecord:
		t.topicNames[r.TopicID] = strings.Clone(r.Name)
	case *schema.PartitionRecord:
		t.update(partition{r.TopicID, r.PartitionID}, members{r.Replicas, r.ISR, r.EligibleLeaderReplicas})
	case *schema.PartitionChangeRecord:
		t.update(partition{r.TopicID, r.PartitionID}, members{r.Replicas, r.ISR, r.EligibleLeaderReplicas})
	}
}

// update replaces the lists that are not nil.
func (t *Tail) update(p partition, next members) {
	if old := t.replicated[p]; old != nil {
		if len(next.replicas) == 0 {
			next.replicas = old.replicas
		}
		if next.isr == nil {
			next.isr = old.isr
		}
		if next.elr == nil {
			next.elr = old.elr
		}
	}
	if len(next.replicas) > 1 && slices.Contains(next.replicas, int32(t.node)) {
		t.replicated[p] = &next
	} else {
		delete(t.replicated, p)
	}
}

// Add adds a metadata record of the tail.
func (t *Tail) Add(value []byte) {
	switch r := decode(value).(type) {
	case *schema.NoOpRecord, *schema.BeginTransactionRecord, *schema.EndTransactionRecord, *schema.AbortTransactionRecord:
	case *schema.RegisterBrokerRecord, *schema.RegisterControllerRecord, *schema.BrokerRegistrationChangeRecord:
	case *schema.FenceBrokerRecord, *schema.UnfenceBrokerRecord, *schema.ClearElrRecord:
	case *schema.PartitionChangeRecord:
		t.addPartitionChange(r)
	case *schema.TopicRecord:
		t.note("new partitions of " + t.topic(r.TopicID))
	case *schema.PartitionRecord:
		t.note("new partitions of " + t.topic(r.TopicID))
	case *schema.RemoveTopicRecord:
		t.note("the deletion of " + t.topic(r.TopicID))
	case *schema.ConfigRecord:
		t.note(fmt.Sprintf("config %s of '%s'", r.Name, r.ResourceName)) // the value may be a secret
	case *schema.ProducerIdsRecord:
		t.note("new producer ids")
	case nil:
		t.note("a record that this version can't read")
	default:
		t.note(r.Info().Name)
	}
}

func (t *Tail) addPartitionChange(r *schema.PartitionChangeRecord) {
	reassigns := len(r.Replicas)+len(r.AddingReplicas)+len(r.RemovingReplicas) > 0
	electsLeader := r.Leader >= 0
	m := t.replicated[partition{r.TopicID, r.PartitionID}]
	switch {
	case reassigns:
		t.note("a reassignment in " + t.topic(r.TopicID))
	case m == nil:
	case electsLeader:
		t.note("new leaders in " + t.topic(r.TopicID))
	case r.ISR != nil && !m.isStale(int32(t.node)) && slices.ContainsFunc(m.replicas, m.isStale):
		t.note("a replica out of sync in " + t.topic(r.TopicID))
	}
}

// AddVoters adds a control record of the tail that changes the voters.
func (t *Tail) AddVoters() { t.note("a change of the voters") }

// Changes describes the changes that matter. If it is empty, the node may give the tail up.
func (t *Tail) Changes() string {
	text := strings.Join(t.changes, ", ")
	if t.hasMore {
		text += ", and more"
	}
	return text
}

func (t *Tail) note(change string) {
	switch {
	case slices.Contains(t.changes, change):
	case len(t.changes) == maxChanges:
		t.hasMore = true
	default:
		t.changes = append(t.changes, change)
	}
}

func (t *Tail) topic(id kafka.UUID) string {
	if name, ok := t.topicNames[id]; ok {
		return "topic " + name
	}
	return "topic " + id.String()
}

// decode returns nil for a record that can't be read.
func decode(value []byte) schema.Record {
	r, _, err := schema.ReadFramed(schema.LogMetadata, value)
	if err != nil {
		return nil
	}
	return r
}
