package client

import (
	"context"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Each broker fills each fetch with uncompressed records of one size.
func TestFetchesFollowTheRecords(t *testing.T) {
	consumer, err := kgo.NewClient(kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	f := func(brokers, recordSize int, props ...Property) (heaviest int64, lastFetch int32) {
		t.Helper()
		conf, err := NewConsumerConfig(append(props, Property{"bootstrap.servers", "localhost:1"}))
		if err != nil {
			t.Fatal(err)
		}
		var b pollBudget
		b.configure(conf)
		for range 50 {
			for id := range brokers {
				size := int(b.fetchBytes)
				b.OnFetchBatchRead(kgo.BrokerMetadata{NodeID: int32(id)}, "t", 0, kgo.FetchBatchMetrics{UncompressedBytes: size, NumRecords: size / recordSize})
			}
			heaviest = max(heaviest, b.arrived)
			b.polled(consumer)
		}
		return heaviest, b.fetchBytes
	}
	for _, brokers := range []int{1, 3, 10} {
		if heaviest, _ := f(brokers, 12); heaviest > 5*pollShare {
			t.Errorf("%d brokers with tiny records: a round takes %d bytes", brokers, heaviest)
		}
		if _, last := f(brokers, 100_000); int(last) != pollWireBytes/brokers {
			t.Errorf("%d brokers with large records: a fetch has %d bytes", brokers, last)
		}
	}
	if _, last := f(1, 1000, Property{"fetch.max.bytes", "1000"}); last != 1000 {
		t.Errorf("fetch.max.bytes=1000: a fetch has %d bytes", last)
	}
}
