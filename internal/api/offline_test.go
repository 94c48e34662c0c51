package api

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// TestOfflineInEveryVersion makes the log directory fail. For each API using a log, in every
// version, the response should be well-formed, contain each requested partition in order, and
// return the disk error for it.
func TestOfflineInEveryVersion(t *testing.T) {
	w := newWorld(t)
	w.configure()
	w.topic(1, "a", 2, 1)
	w.topic(2, "b", 1, 1)
	for _, part := range []to{{1, "a", 0, nil}, {1, "a", 1, nil}, {2, "b", 0, nil}} {
		w.fill(part, "x")
	}
	rep, err := w.set.Lookup("a", 0)
	if err != nil {
		t.Fatal(err)
	}
	w.set.DirFailed(rep.Log().Dir(), errors.New("input/output error"))

	type result struct {
		partition int32
		code      int16
	}
	f := func(h rpc.Handler, req kmsg.Request, results func(kmsg.Response) []result) {
		t.Helper()
		api := schema.LookupAPI(req.Key())
		for v := api.Oldest(); v <= api.Max; v++ {
			storage := kerr.KafkaStorageError.Code
			if api.Key == int16(kmsg.Fetch) && v <= 5 {
				storage = kerr.NotLeaderOrFollower.Code // such clients don't support the other code
			}
			req.SetVersion(v)
			got := results(call(w, h, req, req.ResponseKind()))
			if !slices.Equal(got, []result{{0, storage}, {1, storage}, {0, storage}}) {
				t.Errorf("%s version %d: %v", api.Name, v, got)
			}
		}
	}
	parts := []to{{1, "a", 0, batchOf(t, "x")}, {1, "a", 1, batchOf(t, "x")}, {2, "b", 0, batchOf(t, "x")}}
	for _, acks := range []int16{1, -1} {
		f(w.Broker.Produce, produceOf(0, acks, parts...), func(r kmsg.Response) (out []result) {
			for _, topic := range r.(*kmsg.ProduceResponse).Topics {
				for _, p := range topic.Partitions {
					out = append(out, result{p.Partition, p.ErrorCode})
				}
			}
			return out
		})
	}
	f(w.Broker.Fetch, fetchReq(0, from{1, "a", 0, 0, 0}, from{1, "a", 1, 0, 0}, from{2, "b", 0, 0, 0}), func(r kmsg.Response) (out []result) {
		for _, topic := range r.(*kmsg.FetchResponse).Topics {
			for _, p := range topic.Partitions {
				out = append(out, result{p.Partition, p.ErrorCode})
			}
		}
		return out
	})
	offsets := kmsg.NewPtrListOffsetsRequest()
	epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
	producers := kmsg.NewPtrDescribeProducersRequest()
	offsets.ReplicaID, epochs.ReplicaID = -1, -1
	for _, p := range parts {
		if p.partition == 0 {
			offsets.Topics = append(offsets.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.name})
			epochs.Topics = append(epochs.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: p.name})
			producers.Topics = append(producers.Topics, kmsg.DescribeProducersRequestTopic{Topic: p.name})
		}
		last := len(offsets.Topics) - 1
		o, e := kmsg.NewListOffsetsRequestTopicPartition(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		o.Partition, o.Timestamp, e.Partition = p.partition, -1, p.partition
		offsets.Topics[last].Partitions = append(offsets.Topics[last].Partitions, o)
		epochs.Topics[last].Partitions = append(epochs.Topics[last].Partitions, e)
		producers.Topics[last].Partitions = append(producers.Topics[last].Partitions, p.partition)
	}
	f(w.ListOffsets, offsets, func(r kmsg.Response) (out []result) {
		for _, topic := range r.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				out = append(out, result{p.Partition, p.ErrorCode})
			}
		}
		return out
	})
	f(w.OffsetForLeaderEpoch, epochs, func(r kmsg.Response) (out []result) {
		for _, topic := range r.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, p := range topic.Partitions {
				out = append(out, result{p.Partition, p.ErrorCode})
			}
		}
		return out
	})
	f((&Transactions{Broker: w.Broker}).DescribeProducers, producers, func(r kmsg.Response) (out []result) {
		for _, topic := range r.(*kmsg.DescribeProducersResponse).Topics {
			for _, p := range topic.Partitions {
				out = append(out, result{p.Partition, p.ErrorCode})
			}
		}
		return out
	})
	f(w.DeleteRecords, deleteRequest(0, 0, "a", 0, 1, "a", 1, 1, "b", 0, 1), func(r kmsg.Response) (out []result) {
		for _, topic := range r.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range topic.Partitions {
				out = append(out, result{p.Partition, p.ErrorCode})
			}
		}
		return out
	})
}
