package clusterview

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/quota/admission"
)

// View is a cluster as its brokers and its active controller describe it.
//
// The obvious way to get it is to ask one broker. But that broker may be behind, and a broker that
// has just died remains in every ISR until its session ends. Both would lead to a wrong yes. So all
// brokers are asked, and a view is used only if each one answers or is fenced. Those that agree are
// read only once.
type View struct {
	safety.Cluster
	Index   map[kafka.TopicPartition]int // into Partitions
	Reports map[kafka.BrokerID]*Report
	Quorum  *client.QuorumState
	Ongoing map[kafka.TopicPartition]client.Reassignment // nil if the moves are unknown
	Configs map[string]map[string]string                 // by topic; some keys, in maps that topics share
	// Tiers has the tiered partitions whose leaders have answered. Only Diagnose sets it.
	Tiers map[kafka.TopicPartition]*Tier
	// Safeguards is the word of the broker that asks for the most racks.
	Safeguards  safeguard.Status
	LeaderRacks safeguard.LeaderRacks
	// Incomplete is the reason why no decision may be based on this view, or nil.
	Incomplete error
	topicIDs   map[string][16]byte
	// hidden is a topic that a broker stores but doesn't describe, or "".
	hidden string
	// unelectable has the members of each ISR that Partitions leaves out: they lack records.
	unelectable map[kafka.TopicPartition][]kafka.BrokerID
	// Changing is true if the brokers differ about topics, leaders or ISRs. For each partition, the
	// view then has the word of its newest leader.
	Changing bool
}

// Report contains the answers of one broker.
type Report struct {
	Addr     string
	Link     *kgo.Broker
	Err      error
	Answered bool // false if the broker is fenced or silent
	// Dirs may lack the logs about which the broker has nothing to say but their size.
	Dirs     []kmsg.DescribeLogDirsResponseDir
	Volumes  []balance.Volume
	DirBytes map[string]int64 // of all logs in a directory
	Sizes    map[kafka.TopicPartition]int64

	alive         []kafka.BrokerID // the brokers that it lists, sorted
	digest        string           // see extension.TopicsDigest; Kafka sends none
	safeguards    safeguard.Status
	durability    durability
	served        rates.Report // nil if it reports none, as Kafka does
	losses        []loss.Loss
	overloads     []admission.Overload
	memory        admission.MemoryShortage // zero unless the broker reports one
	ignoredMinISR safeguard.IgnoredMinISR
	converting    admission.MemoryShortage                    // likewise, for the conversions for old consumers
	backlogs      map[kafka.TopicPartition]balance.Backlog    // Kafka reports none
	remote        map[kafka.TopicPartition]tieredmsg.Findings // only those with a finding

	controllerRacks map[kafka.BrokerID]string
}

// Partition returns the state of a partition, if it exists.
func (v *View) Partition(id kafka.TopicPartition) (safety.Partition, bool) {
	if i, ok := v.Index[KeyOf(id)]; ok {
		return v.Partitions[i], true
	}
	return safety.Partition{}, false
}

// Size returns the bytes of one replica, or 0 if they are unknown.
func (v *View) Size(p kafka.TopicPartition, broker kafka.BrokerID) int64 {
	if r := v.Reports[broker]; r != nil {
		return r.Sizes[KeyOf(p)]
	}
	return 0
}

// CopyTargets returns the brokers that must copy a partition for a move.
func CopyTargets(p safety.Partition, move safety.Move) []kafka.BrokerID {
	return slices.DeleteFunc(slices.Clone(move.Replicas), func(id kafka.BrokerID) bool {
		return slices.Contains(p.Replicas, id) && !slices.Contains(p.Adding, id)
	})
}

// BytesLeft returns how much remains to be copied for these moves.
func (v *View) BytesLeft(moves ...safety.Move) (n int64) {
	for _, move := range moves {
		p, _ := v.Partition(move.Partition)
		for _, id := range CopyTargets(p, move) {
			n += max(p.Size-p.Skipped-v.Size(p.ID, id), 0)
		}
	}
	return n
}

// OutOfSync returns the replicas that can't serve a partition.
func (v *View) OutOfSync(p safety.Partition) []kafka.BrokerID {
	isr := v.InSync(p)
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id kafka.BrokerID) bool { return slices.Contains(isr, id) })
}

// forWrites returns a partition with all members of its ISR. Those that can't be elected still
// confirm writes.
func (v *View) forWrites(p safety.Partition) safety.Partition {
	p.ISR = slices.Concat(p.ISR, v.unelectable[KeyOf(p.ID)])
	return p
}

// LacksRack reports whether a partition refuses writes because its ISR is in too few racks.
func (v *View) LacksRack(p safety.Partition) bool { return v.Cluster.LacksRack(v.forWrites(p)) }

// ConvertIDs changes the type of node ids.
func ConvertIDs[To, From ~int32](ids []From) []To {
	out := make([]To, len(ids))
	for i, id := range ids {
		out[i] = To(id)
	}
	return out
}

// KeyOf returns a partition without the id of its topic, as the maps of a view have it.
func KeyOf(p kafka.TopicPartition) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}
}
