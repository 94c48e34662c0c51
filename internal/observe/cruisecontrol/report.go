package cruisecontrol

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
)

// The classes of records.
const (
	ofBroker = iota
	ofTopic
	ofPartition
)

// The IDs of metrics, from Cruise Control's RawMetricType. Those of log flushes are optional, and
// are not written.
const (
	partitionSize = 4
	cpuUse        = 5
	requestRates  = 16 // one for each of requestNames
	handlersIdle  = 19
	requestQueue  = 20
	responseQueue = 21
	// Each of these begins nine pairs: the queue, total and local time of each of requestNames.
	maxAndMean    = 22
	medianAndTail = 43
)

var requestNames = [...]string{"Produce", "FetchConsumer", "FetchFollower"}

// traffic contains the IDs of each counter's rate. As in Kafka, replication has none by topic.
// Cruise Control derives it from the incoming bytes.
var traffic = []struct {
	counter       replica.Counter
	broker, topic int
}{
	{replica.BytesIn, 0, 2}, {replica.BytesOut, 1, 3}, {replica.ReplicationBytesIn, 6, -1}, {replica.ReplicationBytesOut, 7, -1},
	{replica.Produces, 8, 13}, {replica.Fetches, 9, 14}, {replica.MessagesIn, 10, 15},
}

// sample contains a broker's counters at one time.
type sample struct {
	at       time.Time
	replicas *replica.Stats
	cpuTime  time.Duration
	cpus     float64
	// total and local are the times of requestNames.
	queue, total, local [len(requestNames)]meter.Snapshot
}

func (s *sample) addRequests(requests *meter.Requests) {
	for _, a := range requests.Used() {
		if i := slices.Index(requestNames[:], a.Name); i >= 0 {
			s.queue[i], s.total[i], s.local[i] = *a.Queue.Read(s.at), *a.Total.Read(s.at), *a.Local.Read(s.at)
		}
	}
}

// report collects the records about the time between two samples.
type report struct {
	broker    kafka.BrokerID
	last, now *sample
	records   []*kgo.Record
}

func newReport(broker kafka.BrokerID, last, now *sample) []*kgo.Record {
	r := &report{broker: broker, last: last, now: now}
	r.addBroker()
	r.addTopics()
	for _, p := range now.replicas.Partitions {
		r.add(ofPartition, partitionSize, p.TopicPartition, float64(p.Size))
	}
	return r.records
}

// addBroker also writes the values that are zero. Cruise Control ignores a broker that lacks one.
func (r *report) addBroker() {
	last, now := r.last, r.now
	add := func(id int, values ...float64) {
		for i, value := range values {
			r.add(ofBroker, id+i, kafka.TopicPartition{}, value)
		}
	}
	cpu := min(float64(now.cpuTime-last.cpuTime)/float64(now.at.Sub(last.at))/now.cpus, 1)
	add(cpuUse, cpu)
	add(handlersIdle, 1-cpu)
	add(requestQueue, 0)
	add(responseQueue, 0)
	for _, t := range traffic {
		add(t.broker, r.rate(last.replicas.Total[t.counter], now.replicas.Total[t.counter]))
	}
	for i := range requestNames {
		add(requestRates+i, r.rate(last.total[i].Count, now.total[i].Count))
		for stage, times := range []*meter.Snapshot{&now.queue[i], &now.total[i], &now.local[i]} {
			pair := 2 * (stage*len(requestNames) + i)
			mean, _ := times.Moments()
			add(maxAndMean+pair, times.Quantile(1), mean)
			add(medianAndTail+pair, times.Quantile(0.5), times.Quantile(0.999))
		}
	}
}

// addTopics leaves out the counters that have never counted, which Cruise Control takes for zero.
// The others need their zeros, because it averages several reports.
func (r *report) addTopics() {
	before := map[string]replica.Counts{}
	for _, topic := range r.last.replicas.Topics {
		before[topic.Name] = topic.Counts
	}
	for _, topic := range r.now.replicas.Topics {
		for _, t := range traffic {
			if count := topic.Counts[t.counter]; count > 0 && t.topic >= 0 {
				r.add(ofTopic, t.topic, kafka.TopicPartition{Topic: topic.Name}, r.rate(before[topic.Name][t.counter], count))
			}
		}
	}
}

func (r *report) rate(last, now int64) float64 {
	if now < last { // the topic was created again, or has come back to this broker
		last = 0
	}
	return float64(now-last) / r.now.at.Sub(r.last.at).Seconds()
}

// add appends a record. Its value is big-endian:
//
//	class int8, version int8, ID int8, time int64, broker int32,
//	[topic length int32, topic, [partition int32,]] value float64
func (r *report) add(class, id int, tp kafka.TopicPartition, value float64) {
	if math.IsNaN(value) { // a time without requests
		value = 0
	}
	// Kafka's metrics replace the dots, so Cruise Control looks topics up that way.
	key, topic := strconv.Itoa(int(r.broker)), strings.ReplaceAll(tp.Topic, ".", "_")
	b := binary.BigEndian.AppendUint64([]byte{byte(class), 0, byte(id)}, uint64(r.now.at.UnixMilli()))
	b = binary.BigEndian.AppendUint32(b, uint32(r.broker))
	if class != ofBroker {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(topic))), topic...)
	}
	switch class {
	case ofTopic:
		key = topic
	case ofPartition:
		b = binary.BigEndian.AppendUint32(b, uint32(tp.Partition))
	}
	r.records = append(r.records, &kgo.Record{Key: []byte(key), Value: binary.BigEndian.AppendUint64(b, math.Float64bits(value)), Timestamp: r.now.at})
}
