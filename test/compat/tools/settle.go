package tools

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// A change is acknowledged when it is committed, and each broker applies it a little later. Kafka's
// tools need a second to start, so the recorded cases always saw the changes before them. Ours
// start in milliseconds and would sometimes ask a broker too early.
//
// To prevent that, the runner commits a marker and waits until every running broker shows it. The
// marker is a growing number in the config of a topic that no case uses.
//
// One marker is not enough, and neither is peer.Cluster.Settle. Kafka's brokers update their
// metadata cache before their logs, ACLs and quotas. But they finish one update before they begin
// the next, so a second marker shows that the first one's update is complete.
const (
	markerTopic = "warm"
	markerKey   = "retention.ms"
	firstMarker = 1 << 40 // far above the key's default
)

// marker writes and reads the markers of one cluster.
type marker struct {
	client *kgo.Client // its seeds are the brokers, ordered by ID

	mu   sync.Mutex // held during a write, so that the number never decreases
	last int64
}

// newMarker returns a marker for the brokers at some addresses, ordered by ID.
func newMarker(t testing.TB, brokers []string) *marker {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return &marker{client: client}
}

// settle waits until the running brokers have applied the changes that were committed so far.
func (m *marker) settle(ctx context.Context, runs func(index int) bool) error {
	var running []*kgo.Broker
	for i, b := range m.client.SeedBrokers() {
		if runs(i) {
			running = append(running, b)
		}
	}
	if err := m.pass(ctx, running); err != nil {
		return err
	}
	return m.pass(ctx, running)
}

// pass writes a marker, and waits until the brokers show it.
func (m *marker) pass(ctx context.Context, running []*kgo.Broker) error {
	ctx, cancel := context.WithTimeout(ctx, wait.Patience)
	defer cancel()
	var written int64
	if err := wait.Poll(func() (err error) {
		written, err = m.write(ctx, running[0])
		return err
	}); err != nil {
		return fmt.Errorf("write a marker: %w", err)
	}
	for _, b := range running {
		if err := wait.Poll(func() error { return checkMarker(ctx, b, written) }); err != nil {
			return fmt.Errorf("wait for a marker: %w", err)
		}
	}
	return nil
}

func (m *marker) write(ctx context.Context, b *kgo.Broker) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = max(m.last+1, firstMarker)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: markerTopic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: markerKey, Value: new(fmt.Sprint(m.last))}},
	}}
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return 0, err
	}
	return m.last, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// checkMarker returns an error unless the broker shows the marker or a later one.
func checkMarker(ctx context.Context, b *kgo.Broker, want int64) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: markerTopic, ConfigNames: []string{markerKey},
	}}
	resp, err := req.RequestWith(ctx, b)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Resources[0].ErrorCode); err != nil {
		return err
	}
	got, err := strconv.ParseInt(*resp.Resources[0].Configs[0].Value, 10, 64)
	if err == nil && got < want {
		return fmt.Errorf("a broker shows marker %d instead of %d", got, want)
	}
	return err
}
