package mirrorloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/record"
)

// read passes the records in some spans to each, which returns false to skip the rest of a span
// after the current response. It moves the starts of the spans past what it has read.
//
// It fetches by itself, because a consumer can't tell that it has reached an offset if the log ends
// with aborted records or with batches that compaction has emptied.
func (c *cluster) read(ctx context.Context, spans map[kafka.TopicPartition]span, committed bool, each func(kafka.TopicPartition, *kgo.Record) bool) error {
	r := reader{c, spans, maps.Clone(spans), committed, each, -1, client.Decompressor}
	var topics map[string]topicInfo
	for {
		maps.DeleteFunc(r.open, func(tp kafka.TopicPartition, _ span) bool { return spans[tp].start >= spans[tp].end })
		if len(r.open) == 0 {
			return nil
		}
		var err error
		if topics == nil {
			var names []string
			client.ByTopic(client.SortedPartitions(r.open), func(topic string, _ []int32) { names = append(names, topic) })
			if topics, err = c.topics(ctx, names...); err != nil {
				return err
			}
		}
		if err = r.fetchAll(ctx, topics); err == nil {
			continue
		}
		code, refused := errors.AsType[*fkerr.Error](err)
		if (refused && !code.Retriable) || errors.Is(err, mirror.ErrDamaged) || client.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("read from %s: %w", c.alias, err)
		}
		topics = nil
	}
}

// reader has the state of one call of read.
type reader struct {
	*cluster
	spans, open  map[kafka.TopicPartition]span // open has the keys that are still wanted
	committed    bool
	each         func(kafka.TopicPartition, *kgo.Record) bool
	epoch        int32 // that the leader must have, or -1
	decompressor kgo.Decompressor
}

// fetchAll sends one request to each leader.
func (r *reader) fetchAll(ctx context.Context, topics map[string]topicInfo) error {
	byLeader := make(map[int32][]kafka.TopicPartition)
	for tp := range r.open {
		leaders := topics[tp.Topic].leaders
		if int(tp.Partition) >= len(leaders) || leaders[tp.Partition] < 0 {
			return fmt.Errorf("%s: %w", tp, fkerr.LeaderNotAvailable)
		}
		byLeader[leaders[tp.Partition]] = append(byLeader[leaders[tp.Partition]], tp)
	}
	for leader, partitions := range byLeader {
		if err := r.fetch(ctx, leader, partitions, topics); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) fetch(ctx context.Context, leader int32, partitions []kafka.TopicPartition, topics map[string]topicInfo) error {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 200, 1, 1<<20
	opts := kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadUncommitted()}
	if r.committed {
		req.IsolationLevel, opts.IsolationLevel = 1, kgo.ReadCommitted()
	}
	names := make(map[kafka.TopicID]string)
	client.ByTopic(partitions, func(topic string, ids []int32) {
		rt := kmsg.FetchRequestTopic{Topic: topic, TopicID: topics[topic].id}
		for _, id := range ids {
			rp := kmsg.NewFetchRequestTopicPartition()
			rp.Partition, rp.PartitionMaxBytes, rp.CurrentLeaderEpoch = id, req.MaxBytes, r.epoch
			rp.FetchOffset = r.spans[kafka.TopicPartition{Topic: topic, Partition: id}].start
			rt.Partitions = append(rt.Partitions, rp)
		}
		req.Topics, names[rt.TopicID] = append(req.Topics, rt), topic
	})
	resp, err := req.RequestWith(ctx, r.Broker(int(leader)))
	if err == nil {
		err = refusal(resp.ErrorCode, nil)
	}
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		opts.Topic = t.Topic
		if t.Topic == "" {
			opts.Topic = names[t.TopicID]
		}
		for i, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: opts.Topic, Partition: p.Partition}
			s := r.spans[tp]
			opts.Partition, opts.Offset = p.Partition, s.start
			got, next := kgo.ProcessFetchPartition(opts, &t.Partitions[i], r.decompressor, nil)
			if failed := got.Err != nil && !errors.Is(got.Err, client.ErrOverBudget); failed && len(got.Records) > 0 {
				next = got.Records[len(got.Records)-1].Offset + 1 // the next fetch reports the error
			} else if failed {
				if (p.ErrorCode == 0 || p.ErrorCode == fkerr.CorruptMessage.Code) && !record.ExceedsMemory(got.Err) {
					got.Err = fmt.Errorf("%w: %w", mirror.ErrDamaged, got.Err)
				}
				return fmt.Errorf("%s at offset %d: %w", tp, s.start, got.Err)
			}
			for _, record := range got.Records {
				if record.Offset < s.end && !r.each(tp, record) {
					delete(r.open, tp)
				}
			}
			r.spans[tp] = span{min(next, s.end), s.end}
		}
	}
	return nil
}

// tail follows an internal topic. It is not safe for concurrent use.
type tail struct {
	*cluster
	topic string
	apply func(r mirror.Record, written time.Time)
	reset func() // forgets all records

	id     kafka.TopicID
	next   map[kafka.TopicPartition]origin // with the leader epoch in which it was reached
	resets int64                           // how often it has begun again
}

// errNoTopic means that an internal topic doesn't exist.
var errNoTopic = errors.New("the topic doesn't exist")

// catchUp applies the committed records that are new. With wait, it also waits for the outcome of
// the transactions that are open.
func (t *tail) catchUp(ctx context.Context, wait bool) error {
	topics, err := t.topics(ctx, t.topic)
	if err != nil {
		return err
	}
	info, exists := topics[t.topic]
	if !exists {
		info.err = errNoTopic
	}
	if info.err != nil {
		return fmt.Errorf("read %s on %s: %w", t.topic, t.alias, info.err)
	}
	found, err := (&viewer{admin: t.cluster, committed: !wait}).look(ctx, info.partitions(t.topic))
	if err != nil || len(found) < len(info.leaders) {
		return fmt.Errorf("read %s on %s: %w", t.topic, t.alias, cmp.Or(err, errNoTopic))
	}
	intact := t.next != nil && info.id == t.id
	for tp, l := range found {
		if at, ok := t.next[tp]; ok && intact {
			left, err := l.Survives(at.offset, at.epoch)
			intact = left == at.offset
			if err != nil {
				return err
			}
		}
	}
	if !intact {
		t.id, t.next = info.id, make(map[kafka.TopicPartition]origin)
		t.resets++
		t.reset()
	}
	spans := make(map[kafka.TopicPartition]span)
	for tp, l := range found {
		spans[tp] = span{max(l.Start, t.next[tp].offset), l.Stable}
	}
	err = t.read(ctx, spans, true, func(_ kafka.TopicPartition, r *kgo.Record) bool {
		record := mirror.Record{Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			if h.Key == mirror.HeaderKey {
				record.Extra = h.Value
			}
		}
		t.apply(record, r.Timestamp)
		return true
	})
	for tp, s := range spans {
		t.next[tp] = origin{s.start, found[tp].Epoch}
	}
	return err
}

// positions follows the saved positions of a flow.
type positions struct {
	tail
	// byKey has the latest record of each key. A key may have millions, so only the last one is
	// decoded.
	byKey map[string]*savedPosition
	flow  *mirror.Flow
}

type savedPosition struct {
	mirror.Record
	written time.Time
}

func newPositions(f *flow) *positions {
	p := &positions{flow: f.Flow}
	p.tail = tail{cluster: f.worker, topic: f.Topics.Positions.Name, apply: p.add, reset: func() { p.byKey = make(map[string]*savedPosition) }}
	return p
}

func (p *positions) add(r mirror.Record, written time.Time) {
	s := p.byKey[string(r.Key)]
	if s == nil {
		s = new(savedPosition)
		p.byKey[string(r.Key)] = s
	}
	// The record points into a response, which should not stay in memory.
	s.Value, s.Extra, s.written = append(s.Value[:0], r.Value...), append(s.Extra[:0], r.Extra...), written
}

// record returns the latest record for a source partition, or nil.
func (p *positions) record(tp kafka.TopicPartition) *savedPosition {
	for _, key := range p.flow.PositionKeys(tp) {
		if s := p.byKey[string(key)]; s != nil {
			return s
		}
	}
	return nil
}

// of returns the position of a source partition, and when it was saved.
func (p *positions) of(tp kafka.TopicPartition) (mirror.Position, time.Time, error) {
	s := p.record(tp)
	if s == nil {
		return mirror.NoPosition, time.Time{}, nil
	}
	position, err := mirror.ParsePosition(s.Record)
	if err != nil {
		err = fmt.Errorf("%s in %s: %w", tp, p.topic, err)
	}
	return position, s.written, err
}

// linker is Flow.Link, Flow.VerifiedLink or Flow.AuditedLink.
type linker func(kafka.TopicPartition, mirror.Position, *mirror.Syncs, *mirror.Log, *mirror.Log) (*mirror.Link, error)

// link joins a source partition and its copy.
func (p *positions) link(tp kafka.TopicPartition, syncs *mirror.Syncs, both logPairs, link linker) (*mirror.Link, error) {
	position, _, parseErr := p.of(tp)
	source, target, err := both.of(tp)
	if err = cmp.Or(parseErr, err); err != nil {
		return nil, err
	}
	return link(tp, position, syncs, source, target)
}

// partitions returns the source partitions that have a position.
func (p *positions) partitions() (out []kafka.TopicPartition) {
	for key, s := range p.byKey {
		if tp, ok := p.flow.ParsePositionKey([]byte(key)); ok && len(s.Value) > 0 {
			out = append(out, tp)
		}
	}
	client.SortPartitions(out)
	return out
}

// followSyncs returns a tail that keeps syncs up to date.
func (f *flow) followSyncs(syncs *mirror.Syncs) *tail {
	return &tail{cluster: f.syncReader, topic: f.Topics.Syncs.Name, reset: func() { *syncs = mirror.Syncs{} },
		apply: func(r mirror.Record, _ time.Time) {
			if tp, sync, ok := mirror.ParseSync(r); ok {
				syncs.Add(tp, sync)
			}
		}}
}

// followCheckpoints returns a tail that keeps checkpoints up to date.
func (f *flow) followCheckpoints(checkpoints mirror.Checkpoints) *tail {
	return &tail{cluster: f.worker, topic: f.Topics.Checkpoints.Name, reset: func() { clear(checkpoints) },
		apply: func(r mirror.Record, written time.Time) {
			if c, ok := mirror.ParseCheckpoint(r); ok {
				c.Written = written
				checkpoints[c.CheckpointKey] = c
			}
		}}
}
