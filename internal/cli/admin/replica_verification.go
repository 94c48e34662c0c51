package admin

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// replicaVerifier implements kafka-replica-verification. In each round it fetches the same offsets
// from all replicas, and compares the batches that all of them have committed.
type replicaVerifier struct {
	*client.Links
	e          *tool.Env
	size, wait int // of a fetch, in bytes and milliseconds
	brokers    map[int32]*kgo.Broker
	partitions []*verifiedPartition
	// first is the index of the partition that this round asks for first. It varies, because a
	// response has a limited size, and busy partitions would crowd out the later ones.
	first int
}

type verifiedPartition struct {
	kafka.TopicPartition
	topicID  [16]byte
	replicas []int32                            // ascending
	fetched  []kmsg.FetchResponseTopicPartition // in this round, parallel to replicas
	next     int64                              // the first offset that is not verified yet
	end      int64                              // the highest high watermark seen
}

const verifierLogger = "org.apache.kafka.tools.ReplicaVerificationTool"

// RunReplicaVerification implements kafka-replica-verification.
func RunReplicaVerification(e *tool.Env) int {
	return tool.Run(func() error { return verifyReplicas(e) }, func(err error) { exitStatus(e, err) })
}

func verifyReplicas(e *tool.Env) error {
	t := tool.NewCommandLine(e)
	t.Is(tool.Reads | tool.NeedsNoArgs)
	brokers := t.Value("broker-list", "host:port,…", "REQUIRED: Brokers of the cluster.").Is(tool.Servers)
	config := t.Value("command-config", "file", "Properties of the client, for example for TLS and SASL. Kafka's tool lacks this option.")
	size := t.Value("fetch-size", "bytes", "How much of a partition one request reads.").Default("1048576")
	wait := t.Value("max-wait-ms", "ms", "How long a request waits for new records.").Default("1000")
	include := t.Value("topics-include", "regex", "The topics to verify.").Default(".*")
	from := t.Value("time", "timestamp", "Where to begin: at a time in milliseconds, at the end (-1) or at the start (-2).").Default("-1")
	every := t.Value("report-interval-ms", "ms", "How often to print the largest lag.").Default("30000")
	if err := t.ParseOrHelp("Validate that all replicas for a set of topics have the same data.", brokers); err != nil {
		return err
	}
	servers, badServers := t.Get(brokers)
	pattern, badPattern := t.Get(include)
	bytes, _, badSize := t.Int(size)
	millis, _, badWait := t.Int(wait)
	timestamp, _, badTime := t.Long(from)
	interval, _, badInterval := t.Long(every)
	topics, badFilter := tool.TopicFilter(pattern)
	props, badConfig := t.BootstrapProps(config, "bootstrap.servers", servers)
	if err := cmp.Or(badServers, badPattern, badSize, badWait, badTime, badInterval, badFilter, badConfig); err != nil {
		return err
	}
	if _, err := clientconf.Addresses("bootstrap.servers", strings.Split(servers, ",")); err != nil {
		return t.Usage("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	if bytes < 1 || millis < 0 || timestamp < -2 {
		return t.Usage("--fetch-size must be at least 1, --max-wait-ms at least 0, and --time at least -2.")
	}
	// With the id of the other tools, it would count as the reader of a group that they have reset.
	a, err := e.NewAdmin(append([]client.Property{{Key: "client.id", Value: "replica-verification"}}, props...))
	if err != nil {
		return err
	}
	v := &replicaVerifier{Links: client.NewLinks(a), e: e, size: bytes, wait: millis, brokers: map[int32]*kgo.Broker{}}
	defer v.Close()
	if err := v.findReplicas(topics); err != nil {
		return err
	}
	if err := v.seek(v.partitions, timestamp); err != nil {
		return err
	}
	return v.run(duration.Millis(interval))
}

func (v *replicaVerifier) findReplicas(topics *regexp.Regexp) error {
	r, err := v.Admin.Any("listTopics", client.LookUpAllTopics())
	if err != nil {
		return client.ExecutionError(err)
	}
	resp := r.(*kmsg.MetadataResponse)
	for _, b := range resp.Brokers {
		if v.brokers[b.NodeID], err = v.LinkTo(client.JoinAddress(b.Host, b.Port)); err != nil {
			return err
		}
	}
	for _, t := range resp.Topics {
		if t.Topic == nil || !topics.MatchString(*t.Topic) {
			continue
		}
		for _, p := range t.Partitions {
			k := kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			for _, id := range p.Replicas {
				if v.brokers[id] == nil {
					return tool.Tersef("Broker %d has a replica of %s, but is down. Start it, or leave the topic out with --topics-include.", id, k)
				}
			}
			if p.Leader < 0 {
				return tool.Tersef("%s has no leader; highwater doctor says why. Bring it back, or leave the topic out with --topics-include.", k)
			}
			v.partitions = append(v.partitions, &verifiedPartition{TopicPartition: k, topicID: t.TopicID, replicas: slices.Sorted(slices.Values(p.Replicas))})
		}
	}
	if len(v.partitions) == 0 {
		v.Admin.Log.Line("ERROR", verifierLogger, "No topics found. [topics-include] if specified, is either filtering out all topics or there is no topic.")
		return tool.Exit(1)
	}
	return nil
}

// seek moves partitions forward to a timestamp, or to their end if they have no such record.
func (v *replicaVerifier) seek(partitions []*verifiedPartition, timestamp int64) error {
	if len(partitions) == 0 {
		return nil
	}
	var keys []kafka.TopicPartition
	for _, p := range partitions {
		keys = append(keys, p.TopicPartition)
	}
	var older []*verifiedPartition
	offsets := v.Admin.ListOffsets(keys, timestamp)
	for _, p := range partitions {
		r := offsets[p.TopicPartition]
		if r.Err != nil {
			return r.Err
		}
		p.next = max(p.next, r.Offset)
		if r.Offset < 0 && timestamp >= 0 {
			older = append(older, p)
		}
	}
	return v.seek(older, -1)
}

func (v *replicaVerifier) run(interval time.Duration) error {
	v.e.Stoppable()
	v.print("verification process is started")
	warned := map[replicaKey]int16{}
	for reported := time.Now(); ; {
		v.first = rand.IntN(len(v.partitions))
		var wg sync.WaitGroup
		for _, p := range v.partitions {
			p.fetched = slices.Repeat([]kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.NetworkException.Code}}, len(p.replicas))
		}
		for id := range v.brokers {
			wg.Go(func() { v.fetch(id) })
		}
		wg.Wait()
		if v.e.Context.Err() != nil {
			return v.e.Stopped()
		}
		pause := 100 * time.Millisecond // if one replica is stuck, the others answer at once
		var expired []*verifiedPartition
		for _, p := range v.partitions {
			before := p.next
			if err := v.compare(p); err != nil {
				return err
			}
			if p.next > before {
				pause = 0
			}
			for i, f := range p.fetched {
				k := replicaKey{p.TopicPartition, p.replicas[i]}
				if f.ErrorCode != 0 && f.ErrorCode != warned[k] && f.ErrorCode != kerr.OffsetNotAvailable.Code {
					v.Admin.Log.Line("WARN", verifierLogger, fmt.Sprintf("Replica %d of %s can't be read at offset %d: %v", k.broker, p.TopicPartition, p.next, client.CodeError(f.ErrorCode, nil)))
				}
				warned[k], p.end = f.ErrorCode, max(p.end, p.next, f.HighWatermark)
			}
			if slices.ContainsFunc(p.fetched, func(f kmsg.FetchResponseTopicPartition) bool { return f.ErrorCode == kerr.OffsetOutOfRange.Code }) {
				expired = append(expired, p)
			}
		}
		if time.Since(reported) > interval {
			p := slices.MaxFunc(v.partitions, func(p, q *verifiedPartition) int { return cmp.Compare(p.end-p.next, q.end-q.next) })
			v.print("max lag is %d for partition %s at offset %d among %d partitions", p.end-p.next, p.TopicPartition, p.next, len(v.partitions))
			if n := countUnreadable(warned); n > 0 {
				v.Admin.Log.Line("WARN", verifierLogger, fmt.Sprintf("This report leaves out %s that can't be read.", tool.Many(n, "replica")))
			}
			reported = time.Now()
		}
		err := v.seek(expired, -2)
		if client.Sleep(v.e.Context, pause) != nil {
			return v.e.Stopped()
		} else if err != nil {
			return err
		}
	}
}

// countUnreadable counts the replicas whose last fetch has failed.
func countUnreadable(codes map[replicaKey]int16) (n int) {
	for _, code := range codes {
		if code != 0 && code != kerr.OffsetNotAvailable.Code {
			n++
		}
	}
	return n
}

// fetch reads from one broker, and writes only that broker's elements of fetched.
func (v *replicaVerifier) fetch(id int32) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.ReplicaState.ID, req.SessionEpoch = client.DebuggingReplica, client.DebuggingReplica, -1
	req.MaxWaitMillis, req.MinBytes = int32(v.wait), 1
	type key struct {
		topic     [16]byte
		partition int32
	}
	results := map[key]*kmsg.FetchResponseTopicPartition{}
	for _, p := range slices.Concat(v.partitions[v.first:], v.partitions[:v.first]) {
		i := slices.Index(p.replicas, id)
		if i < 0 {
			continue
		}
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: p.topicID})
		}
		t, q := &req.Topics[len(req.Topics)-1], kmsg.NewFetchRequestTopicPartition()
		q.Partition, q.FetchOffset, q.PartitionMaxBytes = p.Partition, p.next, int32(v.size)
		t.Partitions, results[key{p.topicID, p.Partition}] = append(t.Partitions, q), &p.fetched[i]
	}
	if len(results) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(v.e.Context, duration.Sum(v.Admin.Timeout, duration.Millis(v.wait)))
	defer cancel()
	r, err := v.brokers[id].Request(ctx, req)
	if err != nil {
		return // the results keep their error code
	}
	for _, t := range r.(*kmsg.FetchResponse).Topics {
		for _, p := range t.Partitions {
			if result := results[key{t.TopicID, p.Partition}]; result != nil {
				*result = p
			}
		}
	}
}

// compare advances over the batches that all replicas have returned. It computes the checksums from
// the bytes. The stored ones would still be equal after a disk has damaged a record.
func (v *replicaVerifier) compare(p *verifiedPartition) error {
	for batches := make([]record.Batch, len(p.replicas)); len(batches) > 0; p.next = batches[0].NextOffset() {
		for i := range p.fetched {
			f := &p.fetched[i]
			var err error
			if batches[i], f.RecordBatches, err = record.Next(f.RecordBatches); err != nil {
				return tool.Tersef("Replica %d of %s is damaged at offset %d: %v", p.replicas[i], p.TopicPartition, p.next, err)
			}
			if batches[i] == nil || batches[i].NextOffset() > f.HighWatermark {
				return nil
			}
		}
		first, offset, checksum := p.replicas[0], batches[0].LastOffset(), batches[0].ComputeCRC()
		for i, b := range batches[1:] {
			if b.LastOffset() != offset {
				v.print("partition %s: replica %d's offset %d doesn't match replica %d's offset %d", p.TopicPartition, first, offset, p.replicas[i+1], b.LastOffset())
				return tool.Exit(1)
			}
			if other := b.ComputeCRC(); other != checksum {
				v.print("partition %s has unmatched checksum at offset %d; replica %d's checksum %d; replica %d's checksum %d", p.TopicPartition, offset, first, checksum, p.replicas[i+1], other)
			}
		}
	}
	return nil
}

func (v *replicaVerifier) print(format string, args ...any) {
	v.e.Printf("%s: %s\n", time.Now().Format("2006-01-02 15:04:05,000"), fmt.Sprintf(format, args...))
	v.e.Flush()
}
