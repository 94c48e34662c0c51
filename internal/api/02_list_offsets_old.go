package api

// ListOffsets version 0 is older than the timestamps of records. It lists the offsets at which
// segments begin, and the end of the log, newest first. Nearly all clients ask for a single one:
// the earliest or the latest.

import (
	"slices"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func (b *Broker) listSegments(r *rpc.Request, req *kmsg.ListOffsetsRequest, reader replica.Reader) {
	resp := kmsg.NewPtrListOffsetsResponse()
	var repeated repeats
	for _, t := range req.Topics {
		rt := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		denied := b.Authorize.topic(r, kmsg.ACLOperationDescribe, t.Topic)
		for _, p := range t.Partitions {
			if repeated.is(entry{topic: t.Topic, number: p.Partition}) {
				continue
			}
			rp, err := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition}, denied
			if err == nil {
				rp.OldStyleOffsets, err = b.segmentOffsets(r.Now, reader, t.Topic, &p)
			}
			causesOf(r).logPartition(t.Topic, p.Partition, err)
			rp.ErrorCode = kerr.Code(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	respond(r, resp)
}

func (b *Broker) segmentOffsets(now time.Time, reader replica.Reader, topic string, p *kmsg.ListOffsetsRequestTopicPartition) ([]kafka.Offset, error) {
	if p.Timestamp < replica.EarliestTimestamp {
		return nil, kerr.UnsupportedVersion
	}
	rep, err := b.Replicas().Lookup(topic, p.Partition)
	if err != nil {
		return nil, err
	}
	earliest, _, err := rep.Offset(reader, kafka.NoLeaderEpoch, replica.EarliestTimestamp)
	if err != nil {
		return nil, err
	}
	if p.MaxNumOffsets < 0 {
		return nil, kerr.UnknownServerError.With("the client asks for %d offsets", p.MaxNumOffsets)
	}
	offsets := []kafka.Offset{earliest.Offset}
	if p.Timestamp == replica.LatestTimestamp && p.MaxNumOffsets == 1 { // monitors ask this all the time
		offsets[0] = rep.Log().EndOffset()
	} else if p.Timestamp != replica.EarliestTimestamp {
		offsets = appendSegmentEnds(offsets, rep.Log())
	}
	if p.Timestamp >= 0 && p.Timestamp < now.UnixMilli() {
		if refusesReads(rep, reader) {
			return nil, kerr.NotLeaderOrFollower
		}
		if offsets, err = writtenUntil(rep.Log(), offsets, p.Timestamp); err != nil {
			return nil, kerr.KafkaStorageError.With("search by time: %v", err)
		}
	}
	slices.Reverse(offsets)
	offsets = offsets[:min(len(offsets), int(p.MaxNumOffsets))]
	if hw := rep.HighWatermark(); reader.Follower < 0 && len(offsets) > 0 && offsets[0] > hw {
		offsets = slices.Insert(slices.DeleteFunc(offsets, func(o kafka.Offset) bool { return o > hw }), 0, hw)
	}
	return offsets, nil
}

// appendSegmentEnds appends the end of each local segment that has records.
func appendSegmentEnds(offsets []kafka.Offset, log *storage.Log) []kafka.Offset {
	at, end := log.LocalStartOffset(), log.EndOffset()
	if at > offsets[0] {
		offsets = append(offsets, at) // the remote records count as one segment
	}
	for at < end {
		at += int64(sort.Search(int(end-at), func(n int) bool { return log.OlderSegment(at, at+int64(n)) }))
		offsets = append(offsets, at)
	}
	return offsets
}

// writtenUntil returns the starts of the segments that were complete at a time (ms). bounds has the
// starts of all segments, and the end of the last one. As in Kafka, the times of the files count.
func writtenUntil(log *storage.Log, bounds []kafka.Offset, timestamp int64) ([]kafka.Offset, error) {
	base, found, err := log.Health().LastSegmentWrittenBy(timestamp)
	if !found {
		return nil, err
	}
	n, _ := slices.BinarySearch(bounds, base+1)
	return bounds[:max(n, 1)], nil // the log may start within its first segment
}
