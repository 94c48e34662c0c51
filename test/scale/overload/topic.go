package overload

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// topic has the metadata that all clients of a topic share. It comes from the last node.
type topic struct {
	name       string
	partitions int
	bed        *Bed
	state      atomic.Pointer[kmsg.MetadataResponseTopic] // with the partitions in order
}

// times repeats lists of replicas.
func times(n int, replicas ...[]int32) [][]int32 { return slices.Repeat(replicas, n) }

var (
	onFirst = []int32{1}
	spread  = [][]int32{{1, 2, 3}, {2, 3, 1}, {3, 1, 2}}
)

// topic creates a partition for each list of replicas, and waits until all are served.
func (b *Bed) topic(name string, replicas [][]int32, configs ...string) *topic {
	wish := peer.NewTopic(name, -1, -1, configs...)
	for p, ids := range replicas {
		wish.ReplicaAssignment = append(wish.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: ids})
	}
	request, c := peer.CreateTopics(wish), b.client()
	request.Version = 4
	var response kmsg.CreateTopicsResponse
	b.check(c.call(b.lastNode(), request, &response))
	b.check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	t := &topic{name: name, partitions: len(replicas), bed: b}
	t.awaitServed()
	return t
}

func (b *Bed) lastNode() int32 { return int32(len(b.nodes)) }

func (t *topic) leader(partition int) int32 { return t.state.Load().Partitions[partition].Leader }

func (t *topic) refresh(c *client) error {
	request := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}}
	var response kmsg.MetadataResponse
	if err := c.call(t.bed.lastNode(), request, &response); err != nil {
		return err
	}
	state := &response.Topics[0]
	if len(state.Partitions) != t.partitions {
		return fmt.Errorf("%s has %d partitions", t.name, len(state.Partitions))
	}
	slices.SortFunc(state.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
	t.state.Store(state)
	return nil
}

// follow keeps the metadata fresh, so that clients follow the leaders.
func (t *topic) follow() *topic {
	t.bed.running.Go(func() {
		for c := t.bed.client(); ; t.bed.pass(100 * time.Millisecond) {
			t.refresh(c) // after an error, the old state stays
		}
	})
	return t
}

// ends returns each partition's high watermark, or an error unless all have a leader that serves.
func (t *topic) ends(c *client) ([]int64, error) {
	if err := t.refresh(c); err != nil {
		return nil, err
	}
	const latest = -1
	return c.listOffsets(t, latest)
}

func (t *topic) awaitServed() {
	c := t.bed.client()
	t.bed.await("the leaders of "+t.name, func() error { _, err := t.ends(c); return err })
}

// fill writes a batch to each partition n times, with acks=all.
func (t *topic) fill(n int, batch []byte) {
	c := t.bed.client()
	for p := range t.partitions {
		frame := produceFrame(t, p, acksAll, batch)
		for range n {
			t.bed.await("a write to "+t.name, func() error { return c.produce(t.leader(p), frame) })
		}
	}
}

// reassign gives all partitions the same replicas, without a throttle.
func (t *topic) reassign(replicas ...int32) error {
	wish := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: t.name}
	for p := range t.partitions {
		wish.Partitions = append(wish.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(p), Replicas: replicas})
	}
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.Topics = append(request.Topics, wish)
	var response kmsg.AlterPartitionAssignmentsResponse
	if err := t.bed.client().call(t.bed.lastNode(), request, &response); err != nil {
		return err
	}
	if response.ErrorCode != 0 {
		return kerr.ErrorForCode(response.ErrorCode)
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// inSync returns the number of partitions that have a broker in their ISR.
func (t *topic) inSync(broker int32) (n int) {
	for _, p := range t.state.Load().Partitions {
		if slices.Contains(p.ISR, broker) {
			n++
		}
	}
	return n
}
