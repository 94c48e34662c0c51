package node_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// Quotas take effect while the node runs, survive a restart, and end when they are removed. They
// are so small that the speed of the machine doesn't matter.
func TestQuotas(t *testing.T) {
	t.Parallel()
	c := format(t)
	n := start(t, c)
	defer func() { stop(t, n) }()
	set := func(key string, remove bool) {
		t.Helper()
		must(t, exchange(t, n, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("ANONYMOUS")}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: 1e-9, Remove: remove}},
		}}}, new(kmsg.AlterClientQuotasResponse)).Entries[0].ErrorCode)
	}
	create := func(name string, validateOnly bool) string {
		resp := exchange(t, n, &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: validateOnly, Topics: []kmsg.CreateTopicsRequestTopic{
			{Topic: name, NumPartitions: 1, ReplicationFactor: 1},
		}}, new(kmsg.CreateTopicsResponse))
		return fmt.Sprint(resp.Topics[0].ErrorCode, resp.ThrottleMillis > 0)
	}
	grow := func() string {
		resp := exchange(t, n, &kmsg.CreatePartitionsRequest{Version: 3, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 2}}}, new(kmsg.CreatePartitionsResponse))
		return fmt.Sprint(resp.Topics[0].ErrorCode, resp.ThrottleMillis > 0)
	}
	remove := func(version int16) string {
		resp := exchange(t, n, &kmsg.DeleteTopicsRequest{Version: version, TopicNames: []string{"a"}}, new(kmsg.DeleteTopicsResponse))
		return fmt.Sprint(resp.Topics[0].ErrorCode, resp.ThrottleMillis > 0)
	}
	create("a", false)
	set("controller_mutation_rate", false)
	wait.Equal(t, "89 true", func() string { return create("b", true) })
	if got := fmt.Sprint([]string{grow(), remove(5), remove(4), create("__consumer_offsets", true)}); got != "[89 true 89 true 0 true 0 false]" {
		t.Errorf("error codes and throttles: %s", got)
	}

	throttleTime := func() string {
		return fmt.Sprint(exchange(t, n, &kmsg.MetadataRequest{Version: 12}, new(kmsg.MetadataResponse)).ThrottleMillis)
	}
	set("request_percentage", false)
	stop(t, n)
	n = start(t, c)
	wait.Equal(t, "1000", throttleTime)
	set("request_percentage", true)
	wait.Equal(t, "0", throttleTime)
}
