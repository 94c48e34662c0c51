package traffic

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// RunMessageCopier implements Kafka's TransactionalMessageCopier, which system tests use. It copies
// records to another topic, either from one partition or from those that a group assigns. Each
// transaction contains both the copied records and the offsets that follow them, so every record is
// copied exactly once despite failures.
func RunMessageCopier(e *tool.Env) int {
	return tool.Run(func() error {
		n, err := messageCopierArgs().Parse(e, e.Args)
		if errors.Is(err, tool.ErrHelp) {
			return tool.Exit(1) // like Kafka's tool
		}
		if err != nil {
			return err
		}
		return copyMessages(e, n)
	}, func(err error) {
		var a *tool.ArgError
		if errors.As(err, &a) {
			tool.HandleError(e.Stderr, err)
			return
		}
		log := e.Log()
		log.Line("ERROR", "org.apache.kafka.tools.TransactionalMessageCopier", "Shutting down after unexpected error in event loop", client.JavaLine(err))
		class := "KafkaException"
		var j *client.JavaError
		if errors.As(err, &j) {
			class = j.Class[strings.LastIndexByte(j.Class, '.')+1:]
		}
		e.Errorf("Shutting down after unexpected error %s: %s (see the log for additional detail)", class, err.Error())
	})
}

func messageCopierArgs() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "transactional-message-copier", Description: "Copies records to another topic in transactions, together with the offsets of the group that reads them."}
	p.Add(tool.Arg{Names: []string{"--transactional-id"}, Meta: "TRANSACTIONAL-ID", Required: true, Help: "The producer's transactional id."})
	p.Add(tool.Arg{Names: []string{"--input-topic"}, Meta: "INPUT-TOPIC", Required: true, Help: "The topic to read."})
	p.Add(tool.Arg{Names: []string{"--input-partition"}, Meta: "INPUT-PARTITION", Type: "Integer", Required: true, Help: "The partition to read; not used with --group-mode."})
	p.Add(tool.Arg{Names: []string{"--output-topic"}, Meta: "OUTPUT-TOPIC", Required: true, Help: "The topic to write to. Records keep their partition numbers."})
	p.Add(tool.Arg{Names: []string{"--broker-list"}, Is: tool.Servers, Meta: "HOST1:PORT1[,HOST2:PORT2[...]]", Required: true, Help: "The servers to connect to."})
	p.Add(tool.Arg{Names: []string{"--max-messages"}, Meta: "MAX-MESSAGES", Type: "Integer", Default: "-1", Help: "The maximum number of records to copy. The tool stops at the log end offset that the partition had at the start."})
	p.Add(tool.Arg{Names: []string{"--consumer-group"}, Meta: "CONSUMER-GROUP", Default: "-1", Help: "The group whose offsets are committed."})
	p.Add(tool.Arg{Names: []string{"--transaction-size"}, Meta: "TRANSACTION-SIZE", Type: "Integer", Default: "200", Help: "The maximum number of records per transaction."})
	p.Add(tool.Arg{Names: []string{"--transaction-timeout"}, Meta: "TRANSACTION-TIMEOUT", Type: "Integer", Default: "60000", Help: "The transaction timeout in milliseconds."})
	p.Add(tool.Arg{Names: []string{"--enable-random-aborts"}, Help: "Randomly abort one third of the transactions, and copy their records again."})
	p.Add(tool.Arg{Names: []string{"--group-mode"}, Help: "Read the partitions that the group assigns."})
	p.Add(tool.Arg{Names: []string{"--use-group-metadata"}, Help: "Include the group metadata in offset commits, so that a member that no longer owns the partition is fenced."})
	return p
}

// messageCopier copies records in transactions.
type messageCopier struct {
	e                      *tool.Env
	id, group, input       string
	output                 string
	randomAborts, asMember bool
	consumer               *client.Consumer
	producer               *perfClient

	mu        sync.Mutex
	admin     *client.Admin                  // guarded by mu, as all fields below
	positions map[kafka.TopicPartition]int64 // the next offset to copy, by partition
	remaining int64
	copied    int64
	since     int64 // number of records copied since the last rebalance
}

func copyMessages(e *tool.Env, n *tool.Namespace) error {
	m := &messageCopier{
		e: e, id: n.Get("transactional-id"), group: n.Get("consumer-group"), input: n.Get("input-topic"), output: n.Get("output-topic"),
		randomAborts: n.Has("enable-random-aborts"), asMember: n.Has("use-group-metadata"),
		positions: map[kafka.TopicPartition]int64{}, remaining: n.Int64("max-messages"),
	}
	if m.remaining == -1 {
		m.remaining = 1<<63 - 1
	}
	servers := client.Property{Key: "bootstrap.servers", Value: n.Get("broker-list")}
	producerProps := []client.Property{servers, {Key: "transactional.id", Value: m.id}, {Key: "transaction.timeout.ms", Value: n.Get("transaction-timeout")}}
	var err error
	if m.producer, err = newPerfClient(e, producerProps, 1<<20, kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		return err
	}
	defer m.producer.client.Close()
	if m.admin, err = e.NewAdmin([]client.Property{servers}); err != nil {
		return err
	}
	defer m.admin.Close()
	m.admin.ReadCommitted = true
	e.Stoppable()
	sub := client.Subscription{Topics: []string{m.input}, Serial: true}
	if !n.Has("group-mode") {
		k := kafka.TopicPartition{Topic: m.input, Partition: int32(n.Int64("input-partition"))}
		left, err := m.assign([]kafka.TopicPartition{k})
		if err != nil {
			return err
		}
		m.remaining = min(left, m.remaining)
		sub.Assigned = map[int32]int64{k.Partition: m.positions[k]}
	}
	consumerProps := []client.Property{servers, {Key: "group.id", Value: m.group}, {Key: "isolation.level", Value: "read_committed"}, {Key: "enable.auto.commit", Value: "false"}, {Key: "session.timeout.ms", Value: "10000"},
		{Key: "max.poll.interval.ms", Value: "180000"}, {Key: "heartbeat.interval.ms", Value: "3000"}, {Key: "auto.offset.reset", Value: "earliest"}, {Key: "max.poll.records", Value: n.Get("transaction-size")}}
	if m.consumer, err = client.NewConsumer(e.Context, e.Stderr, consumerProps, sub); err != nil {
		return err
	}
	defer m.consumer.Close()
	m.consumer.MaxRecords = int(m.consumer.Config.Int("max.poll.records"))
	m.consumer.OnAssigned, m.consumer.OnRevoked = m.assigned, m.revoked
	if _, _, err := m.producer.client.ProducerID(e.Context); err != nil { // Kafka's initTransactions
		return m.producer.javaError(&kgo.Record{}, err)
	}
	err = m.run()
	m.report("ShutdownComplete")
	if e.Context.Err() != nil {
		return e.Stopped()
	}
	return err
}

// report prints a line about the progress.
func (m *messageCopier) report(stage string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reportLocked(stage)
}

func (m *messageCopier) reportLocked(stage string) {
	now := time.Now()
	printEvent(m.e, struct {
		ID        string `json:"transactionalId"`
		Stage     string `json:"stage"`
		Time      string `json:"time"`
		Copied    int64  `json:"totalProcessed"`
		Since     int64  `json:"consumed"`
		Remaining int64  `json:"remaining"`
	}{m.id, stage, now.Format("2006/01/02 15:04:05:") + fmt.Sprintf("%03d", now.Nanosecond()/1e6), m.copied, m.since, m.remaining})
}

// assign sets the positions of partitions to the committed offsets or to the log start offsets if
// there are none. It returns the number of records that remain to be copied.
func (m *messageCopier) assign(keys []kafka.TopicPartition) (int64, error) {
	if len(keys) == 0 {
		return 0, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.resetLocked(keys); err != nil {
		return 0, err
	}
	var left int64
	for k, r := range m.admin.ListOffsets(keys, -1) {
		if r.Err != nil {
			return 0, r.Err
		}
		left += r.Offset - m.positions[k]
	}
	return left, nil
}

func (m *messageCopier) resetLocked(keys []kafka.TopicPartition) error {
	committed, err := m.admin.GroupOffsets(m.group, true)
	if err != nil {
		return err
	}
	var none []kafka.TopicPartition
	for _, k := range keys {
		if c, ok := committed[k]; ok {
			m.positions[k] = c.Offset
		} else {
			none = append(none, k)
		}
	}
	if len(none) == 0 {
		return nil
	}
	for k, r := range m.admin.ListOffsets(none, -2) {
		if r.Err != nil {
			return r.Err
		}
		m.positions[k] = r.Offset
	}
	return nil
}

// assigned is called after a rebalance, before the consumer reads the new partitions.
func (m *messageCopier) assigned(partitions map[string][]int32) {
	var keys []kafka.TopicPartition
	for _, f := range partitionFields(partitions) {
		keys = append(keys, kafka.TopicPartition{Topic: f.Topic, Partition: f.Partition})
	}
	left, err := m.assign(keys)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.consumer.Log.Line("ERROR", "org.apache.kafka.tools.TransactionalMessageCopier", "The number of remaining records is not known", client.JavaLine(err))
	}
	m.remaining, m.since = left, 0
	m.reportLocked("RebalanceComplete")
}

func (m *messageCopier) revoked(partitions map[string][]int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range partitionFields(partitions) {
		delete(m.positions, kafka.TopicPartition{Topic: f.Topic, Partition: f.Partition})
	}
}

func (m *messageCopier) left() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.remaining
}

func (m *messageCopier) run() error {
	for m.e.Context.Err() == nil && m.left() > 0 {
		m.report("ProcessLoop")
		err := m.consumer.Poll(m.e.Context, 200*time.Millisecond)
		if errors.Is(err, client.ErrTimeout) {
			continue
		}
		if err != nil {
			return err
		}
		records := m.consumer.Ready
		m.consumer.Ready = nil
		if err := m.transact(records); err != nil {
			return err
		}
	}
	return nil
}

// transact copies records in one transaction. If that fails, it aborts the transaction and rewinds
// the consumer to read the records again. It only returns errors that should end the tool.
func (m *messageCopier) transact(records []*kgo.Record) error {
	producer := m.producer.client
	// A signal must not prevent the requests that end the transaction.
	ctx, release := outlive(m.e.Context, finishTimeout)
	defer release()
	if err := producer.BeginTransaction(); err != nil {
		return m.fatal(err)
	}
	next := map[kafka.TopicPartition]int64{}
	for _, r := range records {
		next[kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r.Offset + 1
	}
	err := m.send(ctx, records)
	if err == nil {
		err = m.sendOffsets(ctx, next)
	}
	if err == nil && !(m.randomAborts && rand.IntN(3) == 0) {
		if err = producer.EndTransaction(ctx, kgo.TryCommit); err == nil {
			m.mu.Lock()
			defer m.mu.Unlock()
			n := int64(len(records))
			m.remaining, m.copied, m.since = m.remaining-n, m.copied+n, m.since+n
			return nil
		}
	}
	if client.JavaCode(m.fatal(err)) == kerr.ProducerFenced.Code {
		return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("The transactional.id %s has been claimed by another process", m.id)}
	}
	if err := producer.EndTransaction(ctx, kgo.TryAbort); err != nil {
		return m.fatal(err)
	}
	return m.rewind()
}

func (m *messageCopier) fatal(err error) error {
	if err == nil {
		return nil
	}
	return m.producer.javaError(&kgo.Record{Topic: m.output}, err)
}

// send sends copies of records and waits until all of them are acknowledged.
func (m *messageCopier) send(ctx context.Context, records []*kgo.Record) error {
	var mu sync.Mutex
	var failed error
	for _, r := range records {
		m.producer.send(&kgo.Record{Topic: m.output, Partition: r.Partition, Key: r.Key, Value: r.Value}, func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if failed == nil {
				failed = err
			}
		})
	}
	if err := m.producer.client.Flush(ctx); err != nil {
		return err
	}
	mu.Lock()
	defer mu.Unlock()
	return failed
}

// sendOffsets adds the positions of all partitions to the transaction.
func (m *messageCopier) sendOffsets(ctx context.Context, next map[kafka.TopicPartition]int64) error {
	producer, epoch, err := m.producer.client.ProducerID(ctx)
	if err != nil {
		return err
	}
	member, generation := "", int32(-1)
	if m.asMember && m.consumer.InGroup {
		member, generation = m.consumer.Client.GroupMetadata()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for k, offset := range next {
		m.positions[k] = offset
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = m.id, producer, epoch, m.group
	if err := m.admin.InTransaction("addOffsetsToTxn", 1, m.id, add, func(r kmsg.Response) int16 { return r.(*kmsg.AddOffsetsToTxnResponse).ErrorCode }); err != nil {
		return err
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group, req.MemberID, req.Generation = m.id, producer, epoch, m.group, member, generation
	var keys []kafka.TopicPartition
	for k := range m.positions {
		keys = append(keys, k)
	}
	client.ByTopic(keys, func(topic string, partitions []int32) {
		t := kmsg.NewTxnOffsetCommitRequestTopic()
		t.Topic = topic
		for _, id := range partitions {
			p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
			p.Partition, p.Offset, p.Metadata = id, m.positions[kafka.TopicPartition{Topic: topic, Partition: id}], kmsg.StringPtr("")
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	// Since version 5, the broker adds the offsets to the transaction itself, but only with
	// transactions version 2.
	return m.admin.InTransaction("txnOffsetCommit", 0, m.group, client.AtMost{Request: req, Version: 4}, func(r kmsg.Response) int16 {
		for _, t := range r.(*kmsg.TxnOffsetCommitResponse).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					return p.ErrorCode
				}
			}
		}
		return 0
	})
}

// rewind makes the consumer continue from the committed offsets.
func (m *messageCopier) rewind() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var keys []kafka.TopicPartition
	for k := range m.positions {
		keys = append(keys, k)
	}
	if err := m.resetLocked(keys); err != nil {
		return err
	}
	to := map[string]map[int32]kgo.EpochOffset{}
	for k, offset := range m.positions {
		if to[k.Topic] == nil {
			to[k.Topic] = map[int32]kgo.EpochOffset{}
		}
		to[k.Topic][k.Partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
	}
	m.consumer.Client.SetOffsets(to)
	return nil
}
