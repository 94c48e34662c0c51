package node_test

import (
	"context"
	"flag"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// These tests mostly wait for elections and heartbeats, so more run at a time than there are cores.
// Those that look for leaked goroutines run alone, before the others.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "6"); err != nil { // the command line wins
		panic(err)
	}
	m.Run()
}

// longSilence keeps a busy machine from looking like a failed node.
const longSilence = "highwater.failure.detection.silence.ms=8000\n"

// patient returns a context that only ends a test that hangs.
func patient(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	t.Cleanup(cancel)
	return ctx
}

// settle waits until the nodes have applied all metadata that is committed now. The first must be
// a broker with the listener PLAINTEXT.
func settle(t *testing.T, nodes ...*node.Node) {
	t.Helper()
	cl := client(t, nodes[0])
	defer cl.Close()
	req := kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}}
	var committed kafka.Offset
	wait.For(t, "the quorum's high watermark", func() error {
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		if err != nil || len(resp.Topics) == 0 {
			return fmt.Errorf("%+v (%w)", resp, err)
		}
		p := resp.Topics[0].Partitions[0]
		if committed = p.HighWatermark; committed < 0 {
			return kerr.LeaderNotAvailable
		}
		return kerr.ErrorForCode(p.ErrorCode)
	})
	for _, n := range nodes {
		wait.Until(t, "the committed metadata", func() bool { return n.Applied() >= committed-1 })
	}
}
