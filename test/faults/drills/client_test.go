//go:build integration

package drills

// The drills send single requests, because a client's own retries and back-offs would be measured
// as the cluster's time.

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// partition is a topic with one partition. Its records are numbered from 0, and each is a batch.
type partition struct {
	c         *cluster
	topic     string
	timestamp time.Time // of the next record
	valueSize int
	written   []string // the keys of the acknowledged records
	end       int64    // the offset after the last of them
	givenUp   []string
}

// create creates a topic. replicas is a list like 2:1, whose first running broker leads.
func (c *cluster) create(topic, replicas string, configs ...string) *partition {
	c.t.Helper()
	args := []string{"--create", "--topic", topic, "--replica-assignment", replicas}
	for _, config := range configs {
		args = append(args, "--config", config)
	}
	c.run(c.tool("topics", args...))
	p := &partition{c: c, topic: topic, timestamp: time.Now().AddDate(-1, 0, 0), valueSize: 1000}
	c.partitions = append(c.partitions, p)
	wait.For(c.t, "the new topic", p.checkInSync)
	return p
}

// write appends n records with acks=all.
func (p *partition) write(n int) {
	p.c.t.Helper()
	for range n {
		key := p.nextKey()
		wait.For(p.c.t, "the write of "+key, func() error { return p.produce(key) })
		p.written = append(p.written, key)
	}
}

func (p *partition) nextKey() string { return fmt.Sprintf("%s/%03d", p.topic, len(p.written)) }

// roll makes the next record begin a segment, because it is more than segment.ms younger.
func (p *partition) roll() { p.timestamp = p.timestamp.AddDate(0, 0, 8) }

// writeSegments appends n segments of ten records.
func (p *partition) writeSegments(n int) {
	for range n {
		p.roll()
		p.write(10)
	}
}

// giveUp says that Kafka may lose the records from first up to end. Highwater must still serve
// those that Kafka does serve in the same run.
func (p *partition) giveUp(first, end int) { p.givenUp = append(p.givenUp, p.written[first:end]...) }

func (p *partition) produce(key string) error {
	req := &kmsg.ProduceRequest{Version: 7, Acks: -1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: p.batch(key)}}},
	}}
	var resp kmsg.ProduceResponse
	if err := p.askLeader(req, &resp); err != nil {
		return err
	}
	answer := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		return fmt.Errorf("write to %s: %w", p.topic, err)
	}
	p.end = answer.BaseOffset + 1
	return nil
}

func (p *partition) batch(key string) []byte {
	r := kmsg.Record{Key: []byte(key), Value: []byte(strings.Repeat("v", p.valueSize))}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	ms := p.timestamp.UnixMilli()
	b := (&kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: ms, MaxTimestamp: ms,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: r.AppendTo(nil),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// read returns the keys that a consumer with read_committed gets from the log's start to the last
// write, or up to the first error.
func (p *partition) read() (keys []string, err error) {
	offset, err := p.startOffset()
	if err != nil {
		return nil, err
	}
	for offset < p.end {
		req, from := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		from.FetchOffset, from.PartitionMaxBytes = offset, 512<<10
		req.Version, req.Topics = 11, []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
		req.IsolationLevel = 1
		var resp kmsg.FetchResponse
		if err := p.askLeader(req, &resp); err != nil {
			return keys, err
		}
		fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		for _, r := range fetched.Records {
			keys = append(keys, string(r.Key))
		}
		if fetched.Err != nil || next <= offset {
			return keys, fmt.Errorf("a consumer of %s stops at offset %d of %d: %v", p.topic, next, p.end, fetched.Err)
		}
		offset = next
	}
	return keys, nil
}

func (p *partition) startOffset() (int64, error) {
	const earliest = -2
	req := &kmsg.ListOffsetsRequest{Version: 2, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: earliest}}},
	}}
	var resp kmsg.ListOffsetsResponse
	if err := p.askLeader(req, &resp); err != nil {
		return 0, err
	}
	answer := resp.Topics[0].Partitions[0]
	return answer.Offset, kerr.ErrorForCode(answer.ErrorCode)
}

func (p *partition) askLeader(req kmsg.Request, resp kmsg.Response) error {
	state, err := p.state()
	if err != nil {
		return err
	}
	return probe.Call(p.c.nodes.Node(int(state.Leader)).Addr(), req, resp)
}

// state describes the partition. It is an error if there is no leader.
func (p *partition) state() (state kmsg.MetadataResponseTopicPartition, err error) {
	var resp kmsg.MetadataResponse
	if err := probe.Call(p.c.bootstrap(), &kmsg.MetadataRequest{Version: 7, Topics: []kmsg.MetadataRequestTopic{{Topic: &p.topic}}}, &resp); err != nil {
		return state, err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return state, fmt.Errorf("describe %s: %w", p.topic, err)
	}
	state = resp.Topics[0].Partitions[0]
	if state.Leader < 0 {
		return state, fmt.Errorf("%s has no leader", p.topic)
	}
	return state, nil
}

func (p *partition) leader() int {
	state, err := p.state()
	p.c.must(err)
	return int(state.Leader)
}

// checkInSync returns an error unless the ISR consists of the replicas that run.
func (p *partition) checkInSync() error {
	state, err := p.state()
	if err != nil {
		return err
	}
	for _, id := range state.Replicas {
		if runs := p.c.nodes.Node(int(id)).PID() != 0; runs != slices.Contains(state.ISR, id) {
			return fmt.Errorf("the ISR of %s is %v", p.topic, state.ISR)
		}
	}
	return nil
}

func (c *cluster) awaitBrokers() {
	c.t.Helper()
	wait.Until(c.t, "the brokers to be unfenced", func() bool {
		var resp kmsg.MetadataResponse
		return probe.Call(c.bootstrap(), &kmsg.MetadataRequest{Version: 7}, &resp) == nil && len(resp.Brokers) >= len(c.liveBrokers())
	})
}

// addGroups creates a group in each partition of __consumer_offsets. From then on, the cluster is
// writable only if they all can commit.
func (c *cluster) addGroups() {
	c.groups = []string{"a", "b", "c", "d"}
	for _, group := range c.groups {
		wait.For(c.t, "a commit", func() error { return c.commit(group) })
	}
}

func (c *cluster) commit(group string) error {
	var found kmsg.FindCoordinatorResponse
	if err := probe.Call(c.bootstrap(), &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: group}, &found); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return fmt.Errorf("group %s: %w", group, err)
	}
	req := &kmsg.OffsetCommitRequest{Version: 5, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: c.partitions[0].topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}},
	}}
	var resp kmsg.OffsetCommitResponse
	if err := probe.Call(c.nodes.Node(int(found.NodeID)).Addr(), req, &resp); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
