package client

import (
	"context"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Fetcher reads the batches of one partition as its leader sends them.
type Fetcher struct {
	a         *Admin
	partition kafka.TopicPartition
	leader    int32 // -1 if it must be looked up
}

// NewFetcher returns a Fetcher.
func (a *Admin) NewFetcher(tp kafka.TopicPartition) *Fetcher { return &Fetcher{a, tp, -1} }

// Fetch reads from an offset below the high watermark, or with readCommitted below the last stable
// offset. It retries while the leader moves, or doesn't know that offset to be committed.
func (f *Fetcher) Fetch(offset kafka.Offset, readCommitted bool) (*kmsg.FetchResponseTopicPartition, error) {
	const (
		maxBytes     = 1 << 20 // as max.partition.fetch.bytes
		lastWithName = 12
		emptyTries   = 10 // a guess
	)
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = f.partition.Partition, offset, maxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: f.partition.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	req.ReplicaID, req.SessionEpoch, req.MaxBytes, req.MinBytes, req.MaxWaitMillis = -1, -1, maxBytes, 1, 500
	if readCommitted {
		req.IsolationLevel = 1
	}
	empty := 0
	var out *kmsg.FetchResponseTopicPartition
	_, err := f.a.try("fetch", f.a.Timeout, func(ctx context.Context) (resp kmsg.Response, err error) {
		if err = f.findLeader(); err == nil {
			resp, err = f.a.send(ctx, f.leader, AtMost{req, lastWithName})
		}
		if err == nil {
			out, err = fetched(ctx, resp.(*kmsg.FetchResponse))
		}
		if err == nil && len(out.RecordBatches) == 0 {
			// A slow read gives an empty response too. Only a repeated one shows a gap at the end.
			behind := out.HighWatermark <= offset || (readCommitted && out.LastStableOffset <= offset)
			empty++
			if behind || empty < emptyTries {
				err = notReady{kerr.OffsetNotAvailable.Code}
			}
		}
		if err != nil {
			f.leader = -1
		}
		return resp, err
	})
	return out, err
}

func (f *Fetcher) findLeader() error {
	if f.leader >= 0 {
		return nil
	}
	all, err := f.a.DescribeTopic(f.partition.Topic)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == f.partition.Partition })
	if i < 0 || all[i].Leader < 0 {
		return notReady{kerr.LeaderNotAvailable.Code}
	}
	f.leader = all[i].Leader
	return nil
}

func fetched(ctx context.Context, resp *kmsg.FetchResponse) (*kmsg.FetchResponseTopicPartition, error) {
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		_ = Sleep(ctx, time.Duration(resp.ThrottleMillis)*time.Millisecond) // try notices the end
		return nil, notReady{kerr.ThrottlingQuotaExceeded.Code}
	}
	p := &resp.Topics[0].Partitions[0]
	if fkerr.IsRetriable(fkerr.ErrorForCode(p.ErrorCode)) {
		return nil, notReady{p.ErrorCode}
	}
	return p, ErrorOf(CodeError(p.ErrorCode, nil))
}
