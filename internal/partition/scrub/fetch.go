package scrub

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
)

const fetchBytes = 1 << 20 // as replica.fetch.max.bytes

// replicasOf returns the way to the other replicas of a partition.
func (o *Options) replicasOf(tp kafka.TopicPartition, topic kafka.TopicID) (*repair.Replicas, error) {
	image := o.Replicas.Image()
	t := image.Topic(tp.Topic)
	if t == nil || t.ID != topic || !t.Has(tp.Partition) {
		return nil, errors.New("the metadata has no such partition")
	}
	p, _ := t.Partition(tp.Partition)
	r := &repair.Replicas{Self: o.ID, Leader: p.Leader, ISR: p.ISR, EpochAt: func(kafka.Offset) (kafka.LeaderEpoch, bool) { return kafka.NoLeaderEpoch, false }}
	for _, id := range slices.Concat([]kafka.BrokerID{p.Leader}, p.ISR, p.Replicas) {
		if id != o.ID && id != kafka.NoBroker && !o.Replicas.Retired(image, id, &p) && !slices.Contains(r.Others, id) {
			r.Others = append(r.Others, id)
		}
	}
	silent := map[kafka.BrokerID]error{} // one timeout is enough for an attempt
	ask := func(to kafka.BrokerID, req kmsg.Request) (resp kmsg.Response, _ error) {
		switch b := image.Broker(to); {
		case silent[to] != nil:
		case to == repair.Primary:
			resp, silent[to] = o.Primary.AskLeader(kafka.TopicIDPartition{TopicID: topic, Partition: tp.Partition}, req)
		case b == nil || b.Fenced:
			return nil, repair.ErrNotRunning
		default:
			resp, silent[to] = o.Ask(to, req)
		}
		return resp, silent[to]
	}
	r.Fetch = func(from kafka.BrokerID, offset kafka.Offset) repair.Answer {
		req := fetchRequest(tp, t.ID, offset)
		if r.TakesUncommitted() {
			req.Rack = extension.UncommittedRack
		}
		resp, err := ask(from, req)
		if err != nil {
			return repair.Answer{Err: err}
		}
		return answerOf(resp.(*kmsg.FetchResponse))
	}
	list := func(id kafka.BrokerID, req *kmsg.ListOffsetsRequest) (kmsg.ListOffsetsResponseTopicPartition, error) {
		resp, err := ask(id, req)
		if err != nil {
			return noOffset, err
		}
		return listedPartition(resp.(*kmsg.ListOffsetsResponse))
	}
	r.StartOf = func(id kafka.BrokerID) (kafka.Offset, error) {
		p, err := list(id, startRequest(tp))
		return p.Offset, err
	}
	r.WasCompacted = func(id kafka.BrokerID) (bool, error) {
		p, err := list(id, startRequest(tp))
		return extension.CompactedLog.IsSet(&p.UnknownTags), err
	}
	r.DoubtsOffsets = func(id kafka.BrokerID) bool {
		p, err := list(id, startRequest(tp))
		return err == nil && extension.DoubtedOffsets.IsSet(&p.UnknownTags)
	}
	r.NextAborts = func(id kafka.BrokerID, s repair.Span) (aborts []repair.ListedAbort, _ error) {
		req := startRequest(tp)
		extension.ListedAborts.SetJSON(&req.Topics[0].Partitions[0].UnknownTags, s)
		p, err := list(id, req)
		if extension.ListedAborts.IsSet(&p.UnknownTags) && !extension.ListedAborts.GetJSON(&p.UnknownTags, &aborts) {
			return nil, errors.New("its list of aborted transactions is malformed")
		}
		return aborts, err
	}
	return r, nil
}

func startRequest(tp kafka.TopicPartition) *kmsg.ListOffsetsRequest {
	req, p := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	req.ReplicaID, p.Partition, p.Timestamp = extension.RepairReplicaID, tp.Partition, replica.EarliestTimestamp
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	return req
}

var noOffset = kmsg.ListOffsetsResponseTopicPartition{Offset: kafka.NoOffset}

func listedPartition(resp *kmsg.ListOffsetsResponse) (kmsg.ListOffsetsResponseTopicPartition, error) {
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return noOffset, errors.New("its response lacks the partition")
	}
	p := resp.Topics[0].Partitions[0]
	return p, kerr.ForCode(p.ErrorCode)
}

func fetchRequest(tp kafka.TopicPartition, id kafka.TopicID, offset kafka.Offset) *kmsg.FetchRequest {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.ReplicaID, req.ReplicaState.ID, req.SessionEpoch, req.MaxBytes = extension.RepairReplicaID, extension.RepairReplicaID, -1, fetchBytes
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = tp.Partition, offset, fetchBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: tp.Topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func answerOf(resp *kmsg.FetchResponse) repair.Answer {
	if err := kerr.ForCode(resp.ErrorCode); err != nil {
		return repair.Answer{Err: err}
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return repair.Answer{Err: errors.New("its response lacks the partition, perhaps because of a quota")}
	}
	p := &resp.Topics[0].Partitions[0]
	a := repair.Answer{Err: kerr.ForCode(p.ErrorCode), HighWatermark: p.HighWatermark, Next: kafka.NoOffset}
	if errors.Is(a.Err, kerr.CorruptMessage) {
		a.Resume = p.LastStableOffset
	} else if errors.Is(a.Err, kerr.OffsetOutOfRange) {
		a.GapEnd = p.LastStableOffset
	}
	for rest := p.RecordBatches; len(rest) > 0; {
		b, after, err := record.Next(rest)
		if err == nil && b == nil {
			// A broker cuts a response anywhere, but not within its first batch.
			a.Damaged = len(a.Batches) == 0
			if len(rest) >= record.LogOverhead {
				a.Next = int64(binary.BigEndian.Uint64(rest))
			}
			break
		}
		var first kafka.Offset
		if err == nil {
			err = b.Check()
		}
		if err == nil {
			first, err = b.FirstOffset()
		}
		a.Damaged = err != nil
		if a.Damaged {
			break
		}
		body, _ := b.Checksummed()
		a.Batches = append(a.Batches, repair.Batch{
			First: first, Last: b.LastOffset(), Epoch: b.PartitionLeaderEpoch(), Records: b.Count(), Bytes: b, Body: body,
			Full: b.Magic() < 2 || b.Count() == b.LastOffsetDelta()+1, Transactional: b.Transactional(), Digest: b.Digest(),
			Marker: b.Control(), Producer: b.ProducerID(),
		})
		rest = after
	}
	return a
}

// keysOf implements repair.Replicas.Keys. It leaves out records that can't be decoded.
func keysOf(batch []byte) (keys []repair.Key) {
	b := record.Batch(batch)
	if b.Check() != nil || b.Control() {
		return nil
	}
	r := record.NewReader(b)
	defer r.Close()
	for r.Next() {
		if rec := r.Record(); rec.Key != nil {
			h := fnv.New64a()
			h.Write(rec.Key)
			keys = append(keys, repair.Key{Hash: h.Sum64(), Tombstone: rec.Value == nil})
		}
	}
	return keys
}

// intactBatch implements repair.Replicas.OwnBatch.
func intactBatch(l *storage.Log, from kafka.Offset) (*repair.Batch, error) {
	for from < l.EndOffset() {
		s, err := l.Read(from, 1, true, l.EndOffset())
		if e, ok := errors.AsType[*logfile.CorruptError](err); ok && e.End > from {
			from = e.End
			continue
		}
		if err != nil || s.Len() == 0 {
			s.Release()
			return nil, err
		}
		b := make(record.Batch, s.Len())
		_, err = s.ReadAt(b, 0)
		s.Release()
		if err != nil {
			return nil, err
		}
		if b.Count() != 0 { // -1 for an old message
			return &repair.Batch{
				First: b.BaseOffset(), Last: b.LastOffset(), Records: b.Count(), Bytes: b,
				Marker: b.Control(), Producer: b.ProducerID(),
			}, nil
		}
		from = max(b.NextOffset(), from+1)
	}
	return nil, nil
}
