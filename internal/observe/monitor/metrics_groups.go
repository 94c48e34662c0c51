package monitor

import (
	"context"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordloop"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/peer"
)

// scrapeWait limits each wait of a scrape for shards or other brokers. It is well below Prometheus'
// default timeout of 10 s, so that one hung broker doesn't fail the scrapes of the others.
const scrapeWait = 2 * time.Second

// writeGroups writes the groups that this broker coordinates.
func (m *Monitor) writeGroups(ctx context.Context, w *observe.Writer, b *Broker) {
	groups, complete := askShards(ctx, b.Groups, (*group.Shard).Stats)
	if complete {
		writeGroupCounts(w, groups)
	}
	if w.OnlyBeans() {
		return
	}
	// Two names that aren't UTF-8 could get the same label.
	groups = slices.DeleteFunc(groups, func(g group.Stats) bool { return !utf8.ValidString(g.Name) })
	// Read the ends after the commits. Otherwise a fast consumer would seem to be past the end.
	ends := b.highWatermarks(ctx, m.id, m.node.Image(), groups)

	// Kafka has no metrics for single groups. These names are kafka_exporter's.
	f := w.Gauge("kafka_consumergroup_members", "Members of the group.")
	for _, g := range groups {
		f.Int(int64(g.Members), w.Label("consumergroup", g.Name))
	}
	each := func(name, help string, value func(group.Commit) (int64, bool)) {
		f := w.Gauge(name, help)
		sums := make([]map[string]int64, len(groups))
		for i, g := range groups {
			label := w.Label("consumergroup", g.Name)
			sums[i] = make(map[string]int64)
			for _, c := range g.Commits {
				if v, ok := value(c); ok {
					f.Int(v, label, w.Partition(c.Topic, c.Partition))
					sums[i][c.Topic] += v
				}
			}
		}
		f = w.Gauge(name+"_sum", "Sum of "+name+" over the topic's partitions.")
		for i, g := range groups {
			for topic, sum := range sums[i] {
				f.Int(sum, w.Label("consumergroup", g.Name), w.Label("topic", topic))
			}
		}
	}
	each("kafka_consumergroup_current_offset", "Committed offset.", func(c group.Commit) (int64, bool) { return c.Offset, true })
	each("kafka_consumergroup_lag", "Offsets between the commit and the high watermark.", func(c group.Commit) (int64, bool) {
		end := ends[c.TopicPartition]
		return max(end-c.Offset, 0), end != kafka.NoOffset
	})
}

func writeGroupCounts(w *observe.Writer, groups []group.Stats) {
	count := func(kind, state string) (n int64) {
		for _, g := range groups {
			n += oneIf(g.Kind == kind && (state == "" || g.State == state))
		}
		return n
	}
	var offsets int
	for _, g := range groups {
		offsets += len(g.Commits)
	}
	b := w.Beans("kafka.coordinator.group", "GroupMetadataManager")
	b.Gauge("NumOffsets").Int(int64(offsets))
	for _, state := range []string{"", "Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead"} {
		b.Gauge("NumGroups" + state).Int(count("classic", state))
	}
	b = w.Beans("kafka.server", "group-coordinator-metrics")
	b.Gauge("offset-count").Int(int64(offsets))
	f := b.Gauge("group-count")
	for _, kind := range []string{"classic", "consumer", "share", "streams"} {
		f.Int(count(kind, ""), w.Label("protocol", kind))
	}
	byState := func(kind string, states ...string) {
		f := b.Gauge(kind + "-group-count")
		for _, state := range states {
			f.Int(count(kind, state), w.Label("state", state))
		}
	}
	byState("consumer", "Empty", "Assigning", "Reconciling", "Stable")
	byState("share", "Empty", "Stable")
	byState("classic", "Empty", "PreparingRebalance", "CompletingRebalance", "Stable")
	byState("streams", "Empty", "NotReady", "Assigning", "Reconciling", "Stable")
}

// askShards joins the answers of the loaded shards. complete is false if a shard took too long.
func askShards[S coordinator.Shard, T any](ctx context.Context, shards *coordloop.Loop[S], ask func(S) []T) (_ []T, complete bool) {
	led := shards.Led()
	results := make(chan []T, len(led))
	for _, partition := range led {
		// Don't wait for the reply: it is held back while the shard's records can't be committed.
		var once sync.Once
		shards.Do(partition, func(s S, _ time.Time, call coordinator.Call) coordinator.Result {
			once.Do(func() { results <- ask(s) })
			return coordinator.Answer(call, nil)
		}, func(kmsg.Response, error) { once.Do(func() { results <- nil }) })
	}
	return gather(ctx, results)
}

// gather joins as many results as the channel has room for, or those that arrive within scrapeWait.
func gather[T any](ctx context.Context, results chan []T) (all []T, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, scrapeWait)
	defer cancel()
	for range cap(results) {
		select {
		case more := <-results:
			all = append(all, more...)
		case <-ctx.Done():
			return all, false
		}
	}
	return all, true
}

// highWatermarks returns the high watermark of each partition with a commit, or -1 if its leader
// doesn't report it. It sends at most one request to each other broker.
func (b *Broker) highWatermarks(ctx context.Context, self kafka.BrokerID, image *metadata.Image, groups []group.Stats) map[kafka.TopicPartition]kafka.Offset {
	var most int
	for _, g := range groups {
		most = max(most, len(g.Commits))
	}
	ends := make(map[kafka.TopicPartition]kafka.Offset, most)
	for _, g := range groups {
		for _, c := range g.Commits {
			ends[c.TopicPartition] = kafka.NoOffset
		}
	}
	remote := map[kafka.BrokerID]map[string][]int32{}
	for tp := range ends {
		t := image.Topic(tp.Topic)
		if t == nil {
			continue
		}
		switch p, ok := t.Partition(tp.Partition); {
		case !ok:
		case p.Leader != self:
			if remote[p.Leader] == nil {
				remote[p.Leader] = map[string][]int32{}
			}
			remote[p.Leader][tp.Topic] = append(remote[p.Leader][tp.Topic], tp.Partition)
		default:
			if r, err := b.Replicas.Lookup(tp.Topic, tp.Partition); err == nil {
				ends[tp] = r.HighWatermark()
			}
		}
	}
	results := make(chan []kmsg.ListOffsetsResponseTopic, len(remote))
	for leader, topics := range remote {
		b.listOffsets(leader, topics, results)
	}
	topics, _ := gather(ctx, results)
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				ends[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
			}
		}
	}
	return ends
}

// listOffsets asks a leader for high watermarks. It sends one result, which is nil after an error.
func (b *Broker) listOffsets(leader kafka.BrokerID, topics map[string][]int32, results chan<- []kmsg.ListOffsetsResponseTopic) {
	to, ok := b.Endpoint(leader)
	if !ok {
		results <- nil
		return
	}
	req := kmsg.NewPtrListOffsetsRequest()
	for name, partitions := range topics {
		t := kmsg.ListOffsetsRequestTopic{Topic: name}
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: replica.LatestTimestamp})
		}
		req.Topics = append(req.Topics, t)
	}
	b.Client.SendVersion(to, req, peer.Range{Min: 1, Max: req.MaxVersion()}, scrapeWait, func(resp kmsg.Response, err error) {
		if r, ok := resp.(*kmsg.ListOffsetsResponse); ok && err == nil {
			results <- r.Topics
		} else {
			results <- nil
		}
	})
}
