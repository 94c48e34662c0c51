//go:build integration

package chaos

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

// BenchmarkScrub compares the p99 of a produce with and without a scrub that runs all
// the time at its default rate. The ratio should be at most 1.05. It needs an idle machine:
//
//	go test -tags integration ./test/faults/chaos -run '^$' -bench Scrub -benchtime 10x
func BenchmarkScrub(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	nodes, err := peer.CreateCluster(1, peer.Options{Software: peer.Highwater, Home: b.TempDir(), Properties: []string{"log.segment.bytes=67108864"}})
	must(err)
	n := nodes[0]
	b.Cleanup(func() { must(n.Kill()) })
	config, err := os.ReadFile(n.Config())
	must(err)
	// produce starts the node, and returns the times of single records of a size.
	produce := func(interval string, size int, more func(count int, took time.Duration) bool) (times []time.Duration) {
		must(os.WriteFile(n.Config(), []byte(string(config)+"\nhighwater.scrub.interval.ms="+interval+"\n"), 0o600))
		_, err := n.Start()
		must(err)
		client, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()), kgo.DefaultProduceTopic(topic), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		must(err)
		value := make([]byte, size)
		for began := time.Now(); err == nil && more(len(times), time.Since(began)); {
			sent := time.Now()
			err = client.ProduceSync(b.Context(), kgo.SliceRecord(value)).FirstErr()
			times = append(times, time.Since(sent))
		}
		client.Close()
		must(errors.Join(err, n.Stop()))
		return times
	}
	produce("0", 500_000, func(count int, _ time.Duration) bool { return count < 1000 }) // something to check
	var times [2][]time.Duration
	for b.Loop() {
		for i, interval := range []string{"0", "1"} {
			times[i] = append(times[i], produce(interval, 1000, func(_ int, took time.Duration) bool { return took < 5*time.Second })...)
		}
	}
	var p99 [2]float64
	for i := range times {
		slices.Sort(times[i])
		p99[i] = float64(times[i][len(times[i])*99/100].Microseconds())
	}
	b.ReportMetric(p99[0], "p99-µs-without")
	b.ReportMetric(p99[1], "p99-µs-with")
	b.ReportMetric(p99[1]/p99[0], "ratio")
}
