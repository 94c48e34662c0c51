package client

import (
	"io"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// The broker's versions carry only one group. Its first answer says that the group has moved.
func TestOldCoordinatorIsAskedForEachGroup(t *testing.T) {
	var port atomic.Int32
	var fetches atomic.Int64
	addr := answeringBroker(t, func(key int16) kmsg.Response {
		switch kmsg.Key(key) {
		case kmsg.Metadata:
			return &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: port.Load()}}}
		case kmsg.FindCoordinator:
			return &kmsg.FindCoordinatorResponse{}
		}
		p := kmsg.OffsetFetchResponseTopicPartition{Offset: fetches.Add(1)}
		if p.Offset == 1 {
			p.ErrorCode = kerr.NotCoordinator.Code
		}
		return &kmsg.OffsetFetchResponse{Topics: []kmsg.OffsetFetchResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetFetchResponseTopicPartition{p}}}}
	}, kmsg.Metadata.Int16(), kmsg.FindCoordinator.Int16(), kmsg.OffsetFetch.Int16())
	port.Store(int32(netip.MustParseAddrPort(addr).Port()))
	a, err := NewAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	answers := a.OffsetsOfGroups(false, "c", "a", "b", "a")
	for id, want := range map[string]int64{"a": 2, "b": 3, "c": 4} {
		got := answers[id]
		if keys := SortedPartitions(got.Value); got.Err != nil || len(keys) != 1 || got.Value[keys[0]].Offset != want {
			t.Errorf("group %s: got %+v, want offset %d", id, got, want)
		}
	}
}
