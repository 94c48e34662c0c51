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
//  3. ISRs and ELRs say which replicas were complete. Among copies of different ages, the newer
//     state is no more true than the older one.
//  4. A partition's new leader matters on its replicas, if it has several. The quorum can give the
//     same leader epoch to another one. Replicas compare only epochs and offsets, so they would
//     keep different records at the same offsets.
//  5. Producer ids matter. The quorum hands them out again, and a partition can take a new
//     producer's batch for a duplicate.
//  6. Everything else matters: somebody has asked for it, and nothing would repeat it.
type Tail struct {
	node kafka.BrokerID
	// replicated is true for the partitions with one replica on this node and more on others.
	replicated map[partition]bool
	topicNames map[kafka.UUID]string

	changes []string // at most maxChanges
	hasMore bool
}

type partition struct {
	topic  kafka.UUID
	number int32
}

// maxChanges keeps a message readable.
const maxChanges = 10

// NewTail returns an empty tail of a node's log.
func NewTail(node kafka.BrokerID) *Tail {
	return &Tail{node: node, replicated: make(map[partition]bool), topicNames: make(map[kafka.UUID]string)}
}

// Learn must be called with all of the node's metadata records, before the first Add.
func (t *Tail) Learn(value []byte) {
	switch r := decode(value).(type) {
	case *schema.TopicRecord:
		t.topicNames[r.TopicID] = strings.Clone(r.Name)
	case *schema.PartitionRecord:
		t.setReplicas(partition{r.TopicID, r.PartitionID}, r.Replicas)
	case *schema.PartitionChangeRecord:
		if len(r.Replicas) > 0 {
			t.setReplicas(partition{r.TopicID, r.PartitionID}, r.Replicas)
		}
	}
}

func (t *Tail) setReplicas(p partition, replicas []int32) {
	t.replicated[p] = len(replicas) > 1 && slices.Contains(replicas, int32(t.node))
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
	switch {
	case reassigns:
		t.note("a reassignment in " + t.topic(r.TopicID))
	case electsLeader && t.replicated[partition{r.TopicID, r.PartitionID}]:
		t.note("new leaders in " + t.topic(r.TopicID))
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
