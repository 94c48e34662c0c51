//go:build integration

package growth

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	soakTime  = flag.Duration("soak", 0, "how long TestSoak runs; some state takes an hour to expire")
	visitRate = flag.Int("visits", 15, "the applications that come and go in each second of TestSoak")
)

// quickDays makes things expire in a minute that otherwise stay for days.
var quickDays = []string{
	"min.insync.replicas=2", "offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5", "share.coordinator.state.topic.num.partitions=5",
	"log.segment.bytes=1048576", "log.roll.ms=20000", "log.retention.ms=60000", "log.retention.check.interval.ms=2000", "log.segment.delete.delay.ms=1000",
	"log.cleaner.backoff.ms=2000", "log.cleaner.delete.retention.ms=20000", "remote.log.manager.task.interval.ms=1000", "highwater.scrub.interval.ms=60000",
	"offsets.retention.minutes=1", "offsets.retention.check.interval.ms=5000", "share.coordinator.state.topic.prune.interval.ms=10000",
	"transactional.id.expiration.ms=60000", "transaction.remove.expired.transaction.cleanup.interval.ms=5000",
	"producer.id.expiration.ms=60000", "producer.id.expiration.check.interval.ms=5000",
	"metadata.log.max.record.bytes.between.snapshots=500000", "metadata.log.segment.ms=30000", "metadata.max.retention.ms=60000",
	"group.share.min.session.timeout.ms=15000", "group.share.session.timeout.ms=20000", "leader.imbalance.check.interval.seconds=5",
	"group.share.initialize.retry.interval.ms=5000", // it begins again with each move of the coordinator
}

// steadyTopics get a constant load.
var steadyTopics = map[string][]string{
	"plain":     nil,
	"compacted": {"cleanup.policy=compact"},
	"tiered":    {"remote.storage.enable=true", "local.retention.ms=5000"},
}

const steadyPartitions = 3

// soak is a cluster under load.
type soak struct {
	*cluster
	store               string
	visits, read, moves atomic.Int64
	failures            atomic.Int64

	mu        sync.Mutex
	latencies []float64 // of the writes since the last sample, in ms
}

// TestSoak lets applications come and go, and leaders move, while no node restarts. What the nodes
// use must level off.
func TestSoak(t *testing.T) {
	if *soakTime == 0 {
		t.Skip("needs -soak")
	}
	s := &soak{store: t.TempDir()}
	s.cluster = start(t, 3, append(peer.TieredInDir(s.store, 3), quickDays...)...)
	s.prepare()
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for _, run := range []func(context.Context){s.write, s.consume, s.admit, s.move} {
		load.Go(func() { run(ctx) })
	}
	var samples []figures
	for tick := time.Tick(*soakTime / 120); len(samples) < 120 && s.failures.Load() < maxFailures; {
		<-tick
		samples = append(samples, s.sample())
		if len(samples)%10 == 0 {
			t.Logf("after %d visits: %s", s.visits.Load(), samples[len(samples)-1])
			s.saveProfiles(fmt.Sprint("soak-", len(samples)))
		}
	}
	t.Logf("%d visits, %d records read, %d moves", s.visits.Load(), s.read.Load(), s.moves.Load())
	if len(samples) < 120 || s.visits.Load() == 0 || s.read.Load() == 0 || s.moves.Load() == 0 {
		t.Fatal("the load has failed")
	}
	for _, name := range slices.Sorted(maps.Keys(samples[0])) {
		before, after := median(samples[60:90], name), median(samples[90:], name)
		t.Logf("%s: %.1f in the third quarter, %.1f in the last", name, before, after)
		// A leak from zero would give 1.4. The p99 depends on the machine's other work.
		limit := 1.1
		if strings.HasPrefix(name, "p99") {
			limit = 2
		}
		if before == 0 || after > limit*before {
			t.Errorf("%s did not level off", name)
		}
	}
}

// maxFailures ends a run early. After fewer errors of the load, its figures are still of use.
const maxFailures = 100

func (s *soak) fail(format string, args ...any) {
	s.failures.Add(1)
	s.t.Errorf("%s: %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (f figures) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		parts = append(parts, fmt.Sprintf("%s %.0f", name, f[name]))
	}
	return strings.Join(parts, ", ")
}

func median(samples []figures, name string) float64 {
	var values []float64
	for _, s := range samples {
		values = append(values, s[name])
	}
	return quantile(values, 0.5)
}

func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[int(q*float64(len(values)))]
}

func (s *soak) prepare() {
	for name, configs := range steadyTopics {
		must.Succeed(s.t, s.create(peer.NewTopic(name, steadyPartitions, 3, configs...)))
	}
	must.Succeed(s.t, s.create(peer.NewTopic("quiet", 1, 3, "retention.ms=-1")))
	must.Succeed(s.t, s.admin.ProduceSync(s.t.Context(), &kgo.Record{Topic: "quiet"}).FirstErr())
	// With a default quota, a node measures each client id.
	s.configure("producer_byte_rate=100000000,consumer_byte_rate=100000000", "--client-defaults")
	// The catalogue of tiered storage keeps all its segments, so it must not roll like the others.
	s.configure("segment.ms=604800000,segment.bytes=1073741824", "--topic", "__remote_log_metadata")
}

func (s *soak) configure(configs string, entity ...string) {
	wait.For(s.t, configs, func() error {
		args := append([]string{"--bootstrap-server", s.Nodes[0].Addr(), "--alter", "--add-config", configs}, entity...)
		if out, err := peer.Tool(peer.Highwater, "configs", args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// sample returns the sums over all nodes.
func (s *soak) sample() figures {
	f, dirs := figures{}, []string{s.store}
	for _, n := range s.Nodes {
		metrics, series := s.scrape(n)
		f["series"] += series
		f["memory MB"] += metrics["process_resident_memory_bytes"] / 1e6
		f["heap MB"] += metrics["go_memstats_heap_alloc_bytes"] / 1e6
		f["goroutines"] += metrics["go_goroutines"]
		f["descriptors"] += metrics["process_open_fds"]
		dirs = append(dirs, n.Data())
	}
	for _, dir := range dirs {
		must.Succeed(s.t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			// Files vanish meanwhile. The catalogue of tiered storage grows for ever, as in Kafka.
			if err == nil && !strings.Contains(path, "__remote_log_metadata") {
				f["files"]++
				f["disk MB"] += float64(info.Size()) / 1e6
			}
			return nil
		}))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f["p99 ms"], s.latencies = quantile(s.latencies, 0.99), nil
	return f
}

// every calls do at an interval, until the context ends.
func every(ctx context.Context, interval time.Duration, do func()) {
	for tick := time.Tick(interval); ctx.Err() == nil; do() {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// write numbers the records of each partition of the steady topics.
func (s *soak) write(ctx context.Context) {
	cl, err := s.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		s.t.Error(err)
		return
	}
	defer cl.Close()
	var turn uint64
	every(ctx, 20*time.Millisecond, func() {
		value, begun := make([]byte, 2000), time.Now()
		binary.BigEndian.PutUint64(value, turn/steadyPartitions)
		for topic := range steadyTopics {
			r := &kgo.Record{Topic: topic, Partition: int32(turn % steadyPartitions), Key: []byte{byte(turn)}, Value: value}
			cl.Produce(ctx, r, func(_ *kgo.Record, err error) {
				if err != nil && ctx.Err() == nil {
					s.fail("write to %s: %v", topic, err)
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				s.latencies = append(s.latencies, time.Since(begun).Seconds()*1000)
			})
		}
		turn++
	})
}

// consume verifies that each numbered record arrives once, and in order.
func (s *soak) consume(ctx context.Context) {
	cl, err := s.NewClient(kgo.ConsumeTopics("plain", "tiered"), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		s.t.Error(err)
		return
	}
	defer cl.Close()
	next := map[string]*[steadyPartitions]uint64{"plain": {}, "tiered": {}}
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if r.Value == nil {
				return // from a visit
			}
			got, want := binary.BigEndian.Uint64(r.Value), &next[r.Topic][r.Partition]
			if got != *want {
				s.fail("%s-%d has record %d at offset %d, want %d", r.Topic, r.Partition, got, r.Offset, *want)
			}
			*want = got + 1
			s.read.Add(1)
		})
	}
}

// admit starts visits. On a machine that can't keep up, there are fewer of them.
func (s *soak) admit(ctx context.Context) {
	var visits sync.WaitGroup
	defer visits.Wait()
	seats := make(chan struct{}, 8**visitRate)
	every(ctx, time.Second/time.Duration(*visitRate), func() {
		seats <- struct{}{}
		visits.Go(func() {
			defer func() { <-seats }()
			number := int(s.visits.Add(1))
			if err := s.visit(number); err != nil && ctx.Err() == nil {
				s.fail("visit %d: %v", number, err)
			}
		})
	})
}

// move gives partitions other replicas and preferred leaders, those of coordinators too.
func (s *soak) move(ctx context.Context) {
	topics := append(slices.Sorted(maps.Keys(steadyTopics)), "__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata")
	every(ctx, 3*time.Second, func() {
		replicas := []int32{1, 2, 3}
		rand.Shuffle(3, func(i, j int) { replicas[i], replicas[j] = replicas[j], replicas[i] })
		topic, partition := topics[rand.IntN(len(topics))], rand.Int32N(steadyPartitions)
		for _, to := range [][]int32{replicas[:2], replicas} {
			var req kadm.AlterPartitionAssignmentsReq
			req.Assign(topic, partition, to)
			if resp, err := kadm.NewClient(s.admin).AlterPartitionAssignments(ctx, req); err == nil && resp.Error() == nil {
				s.moves.Add(1)
			}
		}
	})
}
