package maintain

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/saved"
	"github.com/highwater/highwater/internal/record"
)

const (
	recoveredSuffix = ".recovered"
	// originHeader has a record's former place, such as orders-0@1300.
	originHeader = "highwater.recovered.from"
	// recordMargin covers a batch's header, and originHeader with the longest name of a topic.
	recordMargin = 512
	// sendBytes is the size of the batches. It is a guess.
	sendBytes = 512 << 10
)

// topicFacts describes a topic. It is zero if the topic doesn't exist.
type topicFacts struct {
	partitions, replicas int
	compacted            bool
	maxBytes             int
	retention            int64 // for the records' own timestamps, in milliseconds; -1 if there is none
}

func (r *recoverer) describe(topic string) (*topicFacts, error) {
	if t := r.topics[topic]; t != nil {
		return t, nil
	}
	partitions, err := r.Admin.DescribeTopic(topic)
	if client.JavaCode(err) == kerr.UnknownTopicOrPartition.Code {
		return new(topicFacts), nil
	} else if err != nil {
		return nil, fmt.Errorf("describe topic %s: %w", topic, err)
	}
	configs, err := r.configsOf(topic)
	if err != nil {
		return nil, fmt.Errorf("describe the configs of topic %s: %w", topic, err)
	}
	t := &topicFacts{partitions: len(partitions), compacted: strings.Contains(configs["cleanup.policy"], "compact"), retention: -1}
	for _, p := range partitions {
		t.replicas = min(cmp.Or(t.replicas, math.MaxInt), len(p.Replicas))
	}
	t.maxBytes, _ = strconv.Atoi(configs["max.message.bytes"]) // the broker has checked the numbers
	if strings.Contains(configs["cleanup.policy"], "delete") && configs["message.timestamp.type"] == "CreateTime" {
		t.retention, _ = strconv.ParseInt(configs["retention.ms"], 10, 64)
	}
	r.topics[topic] = t
	return t, nil
}

// delivery has the chosen records of one topic, and the topic that gets them.
type delivery struct {
	from, to       string
	source, target topicFacts
	partitions     []*savedPartition
	create         bool

	chosen, keyless, largest int
	oldest                   int64
}

func (d *delivery) add(p *savedPartition) {
	d.partitions = append(d.partitions, p)
	d.chosen, d.keyless = d.chosen+p.chosen, d.keyless+p.keyless
	d.largest, d.oldest = max(d.largest, p.largest+recordMargin), min(d.oldest, p.oldest)
	d.source.partitions = max(d.source.partitions, int(p.Partition)+1)
	if d.create {
		d.target = topicFacts{partitions: d.source.partitions, replicas: d.source.replicas, maxBytes: max(d.largest, 2*sendBytes), retention: -1}
	}
}

func (d *delivery) keepsPartitions() bool { return d.source.partitions == d.target.partitions }

// writePlan is what --write would do, in sentences.
type writePlan struct{ steps, notes, risks, obstacles []string }

// add plans a delivery. named is set if the operator has chosen its target.
func (p *writePlan) add(d *delivery, named bool, now time.Time) {
	say := func(to *[]string, format string, args ...any) { *to = append(*to, fmt.Sprintf(format, args...)) }
	switch {
	case isBrokersTopic(d.to):
		say(&p.obstacles, "%s is an internal topic.", d.to)
	case d.create:
		say(&p.steps, "Create the topic %s with %s. It keeps its records until you delete it.", d.to, tool.Many(d.target.partitions, "partition"))
	case named:
		say(&p.notes, "The records go after the newer ones in %s. If you have written them there before, they will be there twice.", d.to)
	default:
		say(&p.obstacles, "The topic %s exists, and may already have these records. Delete it, or name a topic with --topic and --to-topic.", d.to)
	}
	say(&p.steps, "Write %s of %s to %s.", tool.Many(d.chosen, "record"), d.from, d.to)
	if !d.keepsPartitions() {
		say(&p.notes, "%s has another number of partitions, so each record's key chooses its partition, as in Java's producer.", d.to)
	}
	if d.target.compacted {
		say(&p.risks, "%s is compacted. These old records would replace newer values of their keys, and bring deleted keys back.", d.to)
		if d.keyless > 0 {
			say(&p.obstacles, "%s is compacted, and would refuse %s without a key.", d.to, tool.Many(d.keyless, "record"))
		}
	}
	if d.target.retention >= 0 && d.oldest < now.UnixMilli()-d.target.retention {
		say(&p.risks, "Some records are older than the retention.ms of %s, so they may be deleted before anyone reads them.", d.to)
	}
	if d.largest > d.target.maxBytes {
		say(&p.obstacles, "A record may be too large for %s. Raise its max.message.bytes to %d.", d.to, d.largest)
	}
}

// write shows the plan, asks, and writes. target is "" for a new topic next to each source.
func (r *recoverer) write(partitions []*savedPartition, target string) error {
	deliveries, err := r.deliveries(partitions, target)
	if err != nil {
		return err
	}
	var plan writePlan
	for _, d := range deliveries {
		plan.add(d, target != "", time.Now())
	}
	if plan.obstacles != nil {
		r.section("It is not possible to write:", plan.obstacles)
		return tool.Exit(1)
	}
	r.section("Plan:", plan.steps)
	r.section("Notes:", plan.notes)
	r.section("It is not safe to write:", plan.risks)
	if plan.risks != nil && !r.Has(r.force) {
		r.Env.Println("Refused. Write to another topic, or accept the consequences with --force.")
		return tool.Exit(1)
	}
	if err := r.confirm(); err != nil {
		return err
	}
	for _, d := range deliveries {
		if err := r.deliver(d); err != nil {
			return fmt.Errorf("write to %s: %w", d.to, err)
		}
	}
	return nil
}

func (r *recoverer) deliveries(partitions []*savedPartition, target string) (all []*delivery, _ error) {
	for _, p := range partitions {
		if p.chosen == 0 {
			continue
		}
		if len(all) == 0 || all[len(all)-1].from != p.Topic {
			to := cmp.Or(target, p.Topic+recoveredSuffix)
			source, sourceErr := r.describe(p.Topic)
			existing, err := r.describe(to)
			if err := cmp.Or(sourceErr, err); err != nil {
				return nil, err
			}
			all = append(all, &delivery{from: p.Topic, to: to, source: *source, target: *existing, create: existing.partitions == 0, oldest: math.MaxInt64})
		}
		all[len(all)-1].add(p)
	}
	return all, nil
}

func (r *recoverer) create(d *delivery) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: d.to, NumPartitions: int32(d.target.partitions), ReplicationFactor: int16(cmp.Or(d.target.replicas, -1)),
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("delete")},
			{Name: "retention.ms", Value: new("-1")},
			{Name: "retention.bytes", Value: new("-1")},
			{Name: "message.timestamp.type", Value: new("CreateTime")},
			{Name: "message.timestamp.before.max.ms", Value: new(fmt.Sprint(int64(math.MaxInt64)))},
			{Name: "message.timestamp.after.max.ms", Value: new(fmt.Sprint(int64(math.MaxInt64)))},
			{Name: "max.message.bytes", Value: new(strconv.Itoa(d.target.maxBytes))},
		},
	}}
	extension.CreatesRestored.SetIf(&req.UnknownTags, true)
	resp, err := r.Admin.Controller("createTopics", req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if err := client.CodeError(t.ErrorCode, t.ErrorMessage); err != nil {
			return fmt.Errorf("create it: %w", err)
		}
	}
	return nil
}

func (r *recoverer) deliver(d *delivery) error {
	if d.create {
		if err := r.create(d); err != nil {
			return err
		}
	}
	producer, err := r.newProducer(d)
	if err != nil {
		return err
	}
	defer producer.Close()
	for _, p := range d.partitions {
		if err := r.deliverPartition(producer, d, p); err != nil {
			return err
		}
	}
	return nil
}

func (r *recoverer) newProducer(d *delivery) (*kgo.Client, error) {
	const largestBatch = 1<<30 - 1<<10 // that franz-go accepts
	options, err := r.Admin.Config.ConnectionOptions()
	if err != nil {
		return nil, err
	}
	partitioner := kgo.StickyKeyPartitioner(nil)
	if d.keepsPartitions() {
		partitioner = kgo.ManualPartitioner()
	}
	options = append(options, client.PlainOptions(r.Admin.Config, io.Discard)...)
	return kgo.NewClient(append(options, kgo.DefaultProduceTopic(d.to), kgo.RecordPartitioner(partitioner),
		kgo.ProducerBatchMaxBytes(int32(min(d.target.maxBytes, largestBatch))), kgo.BrokerMaxWriteBytes(1<<30),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.AllowIdempotentProduceCancellation())...)
}

func (r *recoverer) deliverPartition(producer *kgo.Client, d *delivery, p *savedPartition) error {
	var unsent []*kgo.Record
	size, written := 0, 0
	send := func() error {
		ctx, cancel := context.WithTimeout(r.Env.Context, r.Admin.Timeout)
		defer cancel()
		err := producer.ProduceSync(ctx, unsent...).FirstErr()
		written, unsent, size = written+len(unsent), nil, 0
		return err
	}
	err := r.each(p, func(rec *record.Record, v saved.Verdict) error {
		if !r.choice.verdicts[v] {
			return nil
		}
		if unsent == nil {
			r.resume = fmt.Sprintf("To go on, add --topic %s --partition %d --offsets %d-%d --to-topic %s, and then write each later partition of the table. "+
				"The first of those records may have arrived; their header %s shows that.", p.Topic, p.Partition, rec.Offset, p.last, d.to, originHeader)
		}
		unsent = append(unsent, recovered(p.TopicPartition, rec))
		size += client.RecordSize(unsent[len(unsent)-1])
		if size < sendBytes {
			return nil
		}
		return send()
	})
	if err == nil {
		err = send()
	}
	if err == nil {
		r.resume = ""
		r.Env.Printf("Wrote %s of %v to %s.\n", tool.Many(written, "record"), p.TopicPartition, d.to)
		r.Env.Flush()
	}
	return err
}

func recovered(from kafka.TopicPartition, rec *record.Record) *kgo.Record {
	out := &kgo.Record{Partition: from.Partition, Key: bytes.Clone(rec.Key), Value: bytes.Clone(rec.Value)}
	if rec.Timestamp >= 0 {
		out.Timestamp = time.UnixMilli(rec.Timestamp)
	}
	for key, value := range rec.Headers.All() {
		out.Headers = append(out.Headers, kgo.RecordHeader{Key: string(key), Value: bytes.Clone(value)})
	}
	out.Headers = append(out.Headers, kgo.RecordHeader{Key: originHeader, Value: fmt.Appendf(nil, "%v@%d", from, rec.Offset)})
	return out
}
