package api

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestDropRepeats(t *testing.T) {
	decoded := func(sent kmsg.Request) kmsg.Request {
		t.Helper()
		got := kmsg.RequestForKey(sent.Key())
		if !decode(&rpc.Request{Version: sent.GetVersion(), Body: sent.AppendTo(nil)}, got) {
			t.Fatalf("%T can't be decoded", sent)
		}
		return got
	}
	names := func(repeats int) []string {
		sent := &kmsg.DescribeGroupsRequest{Groups: append(slices.Repeat([]string{"a"}, repeats), "b")}
		return decoded(sent).(*kmsg.DescribeGroupsRequest).Groups
	}
	if got := names(2); !slices.Equal(got, []string{"a", "a", "b"}) {
		t.Errorf("a short request names %v", got)
	}
	if got := names(10_000); len(got) > answeredRepeats+2 || got[len(got)-1] != "b" {
		t.Errorf("a long request names %d groups, and %s last", len(got), got[len(got)-1])
	}

	// Each list is short, but together they name a partition 8,000 times.
	topic := kmsg.OffsetFetchRequestGroupTopic{Topic: "t", Partitions: make([]int32, 20)}
	group := kmsg.OffsetFetchRequestGroup{Group: "g", Topics: slices.Repeat([]kmsg.OffsetFetchRequestGroupTopic{topic}, 20)}
	n := 0
	for _, g := range decoded(&kmsg.OffsetFetchRequest{Version: 8, Groups: slices.Repeat([]kmsg.OffsetFetchRequestGroup{group}, 20)}).(*kmsg.OffsetFetchRequest).Groups {
		for _, t := range g.Topics {
			n += len(t.Partitions)
		}
	}
	if n != answeredRepeats+1 {
		t.Errorf("the partition is named %d times", n)
	}
}

func TestOtherConfigNamesAreNoRepeat(t *testing.T) {
	w := newConfiguredWorld(t)
	keys := []string{"num.io.threads", "num.partitions", "log.dirs", "node.id", "process.roles", "listeners"}
	q := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, key := range slices.Concat(keys, slices.Repeat(keys[:1], 50)) {
		q.Resources = append(q.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(w.ID), ConfigNames: []string{key},
		})
	}
	var got []string
	for _, r := range call(w, w.DescribeConfigs, q, kmsg.NewPtrDescribeConfigsResponse()).Resources {
		for _, c := range r.Configs {
			got = append(got, c.Name)
		}
	}
	if want := slices.Concat(keys, slices.Repeat(keys[:1], answeredRepeats)); !slices.Equal(got, want) {
		t.Errorf("described %v, want %v", got, want)
	}
}
