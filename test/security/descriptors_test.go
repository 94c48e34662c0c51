//go:build integration

package security

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestFewDescriptors runs a node that has fewer file descriptors than connections, and fewer than
// partitions. Clients must not take those that the logs need.
func TestFewDescriptors(t *testing.T) {
	const limit, more = "--nofile=200:200", 220
	n := peer.Started(t, peer.Options{Software: peer.Highwater, Home: t.TempDir(), Properties: []string{"socket.listen.backlog.size=4096"},
		Places: []peer.Place{{Host: "127.0.0.1", Exec: []string{"prlimit", limit}}}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(1000), kgo.MetadataMinAge(50*time.Millisecond))
	must.Succeed(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, more, 1, nil, "wide")
	must.Succeed(t, err)
	produce := func(partitions int32) {
		t.Helper()
		var records []*kgo.Record
		for p := range partitions {
			records = append(records, &kgo.Record{Topic: "wide", Partition: p})
		}
		must.Succeed(t, client.ProduceSync(ctx, records...).FirstErr())
	}
	produce(more)

	// A response holds the file of each partition until it is sent.
	client.AddConsumeTopics("wide")
	for left := more; left > 0; {
		fetches := client.PollFetches(ctx)
		must.Succeed(t, fetches.Err())
		left -= fetches.NumRecords()
	}

	for range more {
		c, err := net.Dial("tcp", n.Addr())
		must.Succeed(t, err)
		defer c.Close()
	}
	wait.Until(t, "the warning", func() bool { return strings.Contains(n.Output(), "raise the limit of open files") })
	produce(more)
	if out := n.Output(); strings.Contains(out, "too many open files") {
		t.Error("the node ran out of descriptors")
	}
}
