package traffic

import (
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/record"
)

// perfMetrics collects the values that --print-metrics prints, under the names of the Java client's
// metrics. It has those that franz-go's hooks can measure. Rates, averages and maxima cover the
// whole run.
type perfMetrics struct {
	began time.Time
	added chan struct{} // capacity 1: a batch was added

	mu             sync.Mutex // guards the fields below
	network        traffic
	nodes          map[int32]*traffic
	data           batchStats
	topics         map[string]*batchStats
	opened, closed float64 // connections
	errors         float64 // records that could not be sent
	latency        series  // of Produce and Fetch, in milliseconds
	throttle       series  // in milliseconds
}

// series summarizes a sequence of values that aren't negative.
type series struct{ count, sum, max float64 }

func (s *series) add(v float64) { s.count, s.sum, s.max = s.count+1, s.sum+v, max(s.max, v) }

// traffic contains the sizes of requests and responses, and the milliseconds between them.
type traffic struct{ requests, responses, latency series }

// batchStats describes the batches that were sent or received.
type batchStats struct{ records, bytes, compression series }

func newPerfMetrics() *perfMetrics {
	return &perfMetrics{began: time.Now(), added: make(chan struct{}, 1), nodes: map[int32]*traffic{}, topics: map[string]*batchStats{}}
}

// options returns the client options that collect the metrics, or none unless they are wanted.
func (m *perfMetrics) options(wanted bool) []kgo.Opt {
	if !wanted {
		return nil
	}
	return []kgo.Opt{kgo.WithHooks(m)}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (m *perfMetrics) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.opened++
	}
}

// OnBrokerDisconnect implements kgo.HookBrokerDisconnect.
func (m *perfMetrics) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed++
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (m *perfMetrics) OnBrokerThrottle(_ kgo.BrokerMetadata, d time.Duration, _ bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.throttle.add(d.Seconds() * 1000)
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *perfMetrics) OnBrokerE2E(b kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if e.Err() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := max(b.NodeID, -1) // bootstrap servers have negative ids
	if m.nodes[id] == nil {
		m.nodes[id] = new(traffic)
	}
	ms := e.DurationE2E().Seconds() * 1000
	for _, t := range []*traffic{&m.network, m.nodes[id]} {
		t.requests.add(float64(e.BytesWritten))
		if e.BytesRead > 0 { // acks=0 has no response
			t.responses.add(float64(e.BytesRead))
		}
	}
	if k := kmsg.Key(key); k == kmsg.Produce || k == kmsg.Fetch || k == kmsg.ShareFetch {
		m.latency.add(ms)
		m.nodes[id].latency.add(ms)
	}
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (m *perfMetrics) OnProduceBatchWritten(_ kgo.BrokerMetadata, topic string, _ int32, b kgo.ProduceBatchMetrics) {
	m.addBatch(topic, b.NumRecords, record.HeaderSize+b.CompressedBytes, record.HeaderSize+b.UncompressedBytes)
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead. Java's consumer counts uncompressed bytes.
func (m *perfMetrics) OnFetchBatchRead(_ kgo.BrokerMetadata, topic string, _ int32, b kgo.FetchBatchMetrics) {
	m.addBatch(topic, b.NumRecords, b.UncompressedBytes, b.UncompressedBytes)
}

func (m *perfMetrics) addBatch(topic string, records, bytes, uncompressed int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.topics[topic] == nil {
		m.topics[topic] = new(batchStats)
	}
	for _, s := range []*batchStats{&m.data, m.topics[topic]} {
		s.records.add(float64(records))
		s.bytes.add(float64(bytes))
		s.compression.add(float64(bytes) / float64(uncompressed))
	}
	select {
	case m.added <- struct{}{}:
	default:
	}
}

// failed counts a record that could not be sent.
func (m *perfMetrics) failed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.errors++
}

// awaitRecords waits until n records have been counted, or until no more arrive. franz-go may
// report its last batches after Flush has returned.
func (m *perfMetrics) awaitRecords(n int64) {
	for {
		m.mu.Lock()
		done := m.data.records.sum >= float64(n)
		m.mu.Unlock()
		if done {
			return
		}
		select {
		case <-m.added:
		case <-time.After(5 * time.Second):
			return
		}
	}
}

// printProducer prints the metrics of a producer that has written to one topic.
func (m *perfMetrics) printProducer(e *tool.Env, client, topic string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.networkLocked("producer", client)
	g.meter("record-send", m.data.records.sum)
	g.meter("record-error", m.errors)
	g.spread("batch-size", m.data.bytes)
	g.spread("request-latency", m.latency)
	g.spread("produce-throttle-time", series{m.latency.count, m.throttle.sum, m.throttle.max})
	g.set("compression-rate-avg", m.data.compression.sum/m.data.compression.count)
	g.set("records-per-request-avg", m.data.records.sum/m.latency.count)
	t := g.sub("producer-topic-metrics", ", topic="+topic)
	t.meter("record-send", m.data.records.sum)
	t.meter("record-error", m.errors)
	t.meter("byte", m.data.bytes.sum)
	t.set("compression-rate", m.data.compression.sum/m.data.compression.count)
	g.print(e)
}

// printConsumer prints the metrics of a consumer.
func (m *perfMetrics) printConsumer(e *tool.Env, client string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.fetchesLocked("consumer-fetch-manager-metrics", client)
	for topic, s := range m.topics {
		g.sub(g.name, ", topic="+topic).consumed(s, m.latency.count)
	}
	g.print(e)
}

// printShareConsumer prints the metrics of a share group's member.
func (m *perfMetrics) printShareConsumer(e *tool.Env, client string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fetchesLocked("consumer-share-fetch-manager-metrics", client).print(e)
}

// fetchesLocked returns the metrics that both kinds of consumers have.
func (m *perfMetrics) fetchesLocked(group, client string) metricGroup {
	g := m.networkLocked("consumer", client).sub(group, "")
	g.meter("fetch", m.latency.count)
	g.spread("fetch-latency", m.latency)
	g.spread("fetch-throttle-time", series{m.latency.count, m.throttle.sum, m.throttle.max})
	g.consumed(&m.data, m.latency.count)
	return g
}

// networkLocked returns the metrics that producers and consumers have in common.
func (m *perfMetrics) networkLocked(kind, client string) metricGroup {
	g := metricGroup{kind + "-metrics", "client-id=" + client, time.Since(m.began).Seconds(), map[string]float64{}}
	g.meter("connection-creation", m.opened)
	g.meter("connection-close", m.closed)
	g.set("connection-count", max(m.opened-m.closed, 0))
	g.traffic(&m.network)
	for id, t := range m.nodes {
		n := g.sub(kind+"-node-metrics", fmt.Sprintf(", node-id=node-%d", id))
		n.traffic(t)
		n.spread("request-latency", t.latency)
	}
	return g
}

// metricGroup adds rows with the same group name and tags to a table.
type metricGroup struct {
	name, tags string
	seconds    float64
	table      map[string]float64
}

// sub returns another group of the same table, with more tags.
func (g metricGroup) sub(name, tags string) metricGroup {
	return metricGroup{name, g.tags + tags, g.seconds, g.table}
}

func (g metricGroup) set(name string, v float64) {
	g.table[fmt.Sprintf("%s:%s:{%s}", g.name, name, g.tags)] = v
}

func (g metricGroup) meter(name string, total float64) {
	g.set(name+"-total", total)
	g.set(name+"-rate", total/g.seconds)
}

// spread adds the average and the maximum. As in Java, they are NaN if there are no values.
func (g metricGroup) spread(name string, s series) {
	if s.count == 0 {
		s.sum, s.max = math.NaN(), math.NaN()
	}
	g.set(name+"-avg", s.sum/s.count)
	g.set(name+"-max", s.max)
}

func (g metricGroup) traffic(t *traffic) {
	g.meter("request", t.requests.count)
	g.meter("response", t.responses.count)
	g.meter("outgoing-byte", t.requests.sum)
	g.meter("incoming-byte", t.responses.sum)
	g.spread("request-size", t.requests)
}

func (g metricGroup) consumed(s *batchStats, fetches float64) {
	g.meter("records-consumed", s.records.sum)
	g.meter("bytes-consumed", s.bytes.sum)
	g.set("records-per-request-avg", s.records.sum/fetches)
	g.set("fetch-size-avg", s.bytes.sum/fetches)
}

// print prints the whole table.
func (g metricGroup) print(e *tool.Env) {
	width := 0
	for name := range g.table {
		width = max(width, len(name))
	}
	e.Printf("\n%-*s   %s\n", width, "Metric Name", "Value")
	for _, name := range slices.Sorted(maps.Keys(g.table)) {
		e.Printf("%-*s : %.3f\n", width, name, g.table[name])
	}
}
