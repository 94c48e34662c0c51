package cruisecontrol

import (
	"encoding/binary"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
)

func TestReport(t *testing.T) {
	stats := func(c replica.Counts) *replica.Stats {
		return &replica.Stats{Total: c, Topics: []replica.TopicStats{{Name: "a.b", Counts: c}},
			Partitions: []replica.PartitionStats{{TopicPartition: kafka.TopicPartition{Topic: "a.b", Partition: 3}, Size: 1024}}}
	}
	last := &sample{at: time.Unix(10, 0), cpuTime: time.Second, replicas: stats(replica.Counts{replica.BytesIn: 100, replica.BytesOut: 900, replica.Fetches: 5})}
	now := &sample{at: time.Unix(20, 0), cpuTime: 6 * time.Second, cpus: 2, replicas: stats(replica.Counts{replica.BytesIn: 300, replica.BytesOut: 50, replica.ReplicationBytesOut: 70, replica.Fetches: 5})}
	var requests meter.Requests
	requests.API(meter.FetchFollower, "FetchFollower").Answered(1, 30, 0, 4*time.Microsecond, 3*time.Microsecond, 0, 0)
	requests.API(meter.FetchFollower, "FetchFollower").Answered(1, 10, 0, 8*time.Microsecond, 7*time.Microsecond, 0, 0)
	now.addRequests(&requests)

	values := map[byte]float64{0: 20, 1: 5, 2: 20, 3: 5, 4: 1024, 5: 0.25, 7: 7, 18: 4, 19: 0.75,
		32: 0.008, 33: 0.005, 53: 0.004, 54: 0.008, 38: 0.001, 39: 0.001, 59: 0.001, 60: 0.001}
	written := map[byte]string{}
	for _, r := range newReport(7, last, now) {
		id, value := r.Value[2], math.Float64frombits(binary.BigEndian.Uint64(r.Value[len(r.Value)-8:]))
		if !(math.Abs(value-values[id]) < 1e-9) || written[id] != "" || !r.Timestamp.Equal(now.at) {
			t.Errorf("metric %d is %v at %v, want %v once", id, value, r.Timestamp, values[id])
		}
		written[id] = fmt.Sprintf("%s %x", r.Key, r.Value)
	}
	for id := range byte(63) {
		uncounted, flush := id >= 11 && id <= 15 && id != 14, (id >= 40 && id <= 42) || id > 60
		if (written[id] == "") != (uncounted || flush) {
			t.Errorf("metric %d: %q", id, written[id])
		}
	}
	for id, want := range map[byte]string{
		5: "7 0000050000000000004e20000000073fd0000000000000",
		2: "a_b 0100020000000000004e200000000700000003615f624034000000000000",
		4: "7 0200040000000000004e200000000700000003615f62000000034090000000000000",
	} {
		if written[id] != want {
			t.Errorf("got %s, want %s", written[id], want)
		}
	}
}
