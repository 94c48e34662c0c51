package node_test

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/tiered/tieredtest"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// openRecording starts the nodes of a directory that Kafka has written.
func openRecording(t *testing.T, name string, count int) *kgo.Client {
	dir := fixture.Unpack(t, name)
	ports, err := freeport.Find(3)
	if err != nil {
		t.Fatal(err)
	}
	here := strings.NewReplacer("{DIR}", dir, "32601", fmt.Sprint(ports[0]), "32501", fmt.Sprint(ports[1]), "32502", fmt.Sprint(ports[2]))
	var nodes []*node.Node
	for id := 1; id <= count; id++ {
		o := node.Options{FS: osfs.New(""), Log: slog.New(slog.NewTextHandler(testWriter{t}, nil))}
		text, _ := os.ReadFile(fmt.Sprintf("%s/%d/server.properties", dir, id))
		p, err := config.ParseProperties([]byte(here.Replace(string(text)) + longSilence + "\nlog.retention.ms=-1\nremote.fetch.max.wait.ms=60000\ncontrolled.shutdown.enable=false"))
		if err == nil {
			o.Config, err = config.NewBroker(p)
		}
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(name, "local") {
			o.RemoteStore = tieredtest.Local(dir + "/remote")
		}
		n, err := node.Start(patient(t), o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { stop(t, n) })
		nodes = append(nodes, n)
	}
	return client(t, nodes[0], kgo.MetadataMinAge(20*time.Millisecond))
}

// fetched is a line of fetches.jsonl.
type fetched struct {
	T         string
	Offset    int64
	MaxBytes  int32
	Isolation int8

	Error                          string
	HW, LSO, LogStart, First, Last int64
	Bytes, CutBytes                int
	Aborted                        [][2]int64
}

// fetchOnce sends the request of a line to a broker. It also returns the whole batches.
func fetchOnce(t *testing.T, cl *kgo.Client, broker int, q fetched) (_ fetched, batches []record.Batch) {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes, req.ReplicaID, req.IsolationLevel = q.Offset, q.MaxBytes, -1, q.Isolation
	topic := ask[*kmsg.MetadataResponse](t, cl, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &q.T}}}).Topics[0]
	req.Topics = []kmsg.FetchRequestTopic{{Topic: q.T, TopicID: topic.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	resp, err := req.RequestWith(t.Context(), cl.Broker(broker))
	if err != nil {
		return fetched{Error: err.Error()}, nil
	}
	p := resp.Topics[0].Partitions[0]
	q.Error, q.HW, q.LSO, q.LogStart, q.First, q.Last = "NONE", p.HighWatermark, p.LastStableOffset, p.LogStartOffset, -1, -1
	q.Bytes, q.CutBytes, q.Aborted = len(p.RecordBatches), len(p.RecordBatches), nil
	if e, ok := kerr.ForCode(p.ErrorCode).(*kerr.Error); ok {
		q.Error = e.Name
	}
	for b, rest, _ := record.Next(p.RecordBatches); b != nil; b, rest, _ = record.Next(rest) {
		batches = append(batches, b)
		q.First, q.Last, q.CutBytes = batches[0].BaseOffset(), b.LastOffset(), len(rest)
	}
	for _, a := range p.AbortedTransactions {
		q.Aborted = append(q.Aborted, [2]int64{a.ProducerID, a.FirstOffset})
	}
	return q, batches
}

// offsetAt returns the offset, timestamp and epoch that a broker's replica has for a time.
func offsetAt(t *testing.T, cl *kgo.Client, broker int, topic string, at int64) [3]int64 {
	req, q := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	req.ReplicaID, q.Timestamp = extension.RepairReplicaID, at
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}}}
	resp, err := req.RequestWith(t.Context(), cl.Broker(broker))
	if err != nil {
		return [3]int64{-9}
	}
	p := resp.Topics[0].Partitions[0]
	return [3]int64{p.Offset - int64(p.ErrorCode), p.Timestamp, int64(p.LeaderEpoch)}
}

func TestTieredRecordings(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]int{"tiered-local-4.4": 2, "tiered-aiven-4.3": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cl, expect := openRecording(t, name, nodes), "data/"+name+".expect/"
			compareOffsets(t, cl, expect+"offsets.jsonl")
			compareFetches(t, cl, expect+"fetches.jsonl.gz")
			compareRecords(t, cl, expect+"records.jsonl.gz")
		})
	}
}

// recordedBy returns the broker that has given Kafka's answers.
func recordedBy(topic string) int {
	if topic == "moved" {
		return 2
	}
	return 1
}

func compareOffsets(t *testing.T, cl *kgo.Client, file string) {
	for _, l := range fixture.Lines[struct {
		T                                                                                  string
		At                                                                                 map[int64][3]int64
		Earliest, MaxTimestamp, EarliestLocal, LatestTiered, EarliestPendingUpload, Latest [3]int64
	}](t, file) {
		wait.Until(t, l.T+" is loaded", func() bool {
			got, _ := fetchOnce(t, cl, recordedBy(l.T), fetched{T: l.T, Offset: l.Earliest[0]})
			return got.HW == l.Latest[0] && got.Bytes > 0
		})
		if l.T == "plain" { // Kafka searches only the local segments
			l.MaxTimestamp = [3]int64{75, 1798276268062, 0}
		}
		l.At[-2], l.At[-3], l.At[-4], l.At[-5], l.At[-6] = l.Earliest, l.MaxTimestamp, l.EarliestLocal, l.LatestTiered, l.EarliestPendingUpload
		for at, want := range l.At {
			if got := offsetAt(t, cl, recordedBy(l.T), l.T, at); got != want {
				t.Errorf("%s at %d: %v, want %v", l.T, at, got, want)
			}
		}
	}
}

func compareFetches(t *testing.T, cl *kgo.Client, file string) {
	for _, want := range fixture.Lines[fetched](t, file) {
		got, batches := fetchOnce(t, cl, recordedBy(want.T), want)
		// Kafka estimates where a response ends, and may list transactions without a batch in it.
		for _, f := range []*fetched{&got, &want} {
			slices.SortFunc(f.Aborted, func(a, b [2]int64) int { return slices.Compare(a[:], b[:]) })
			f.Aborted = slices.DeleteFunc(f.Aborted, func(a [2]int64) bool {
				return !slices.ContainsFunc(batches, func(b record.Batch) bool { return b.ProducerID() == a[0] && b.LastOffset() >= a[1] })
			})
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("\n got %+v\nwant %+v", got, want)
		}
	}
}

func compareRecords(t *testing.T, cl *kgo.Client, file string) {
	type line struct {
		T, K, V string
		O, TS   int64
	}
	read := map[line]bool{}
	for _, want := range fixture.Lines[line](t, file) {
		if read[want] {
			continue
		}
		_, batches := fetchOnce(t, cl, recordedBy(want.T), fetched{T: want.T, Offset: want.O, MaxBytes: 1 << 20})
		for _, b := range batches {
			for r := range b.All() {
				read[line{want.T, string(r.Key), string(r.Value), r.Offset, r.Timestamp}] = true
			}
		}
		if !read[want] {
			t.Fatalf("missing: %+v", want)
		}
	}
}
