//go:build integration || system

package chaos

import (
	"context"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// command runs argv in its own process group because Kafka's script starts as a shell and then
// becomes a JVM.
func command(ctx context.Context, argv []string) *exec.Cmd {
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	c.WaitDelay = 5 * time.Second
	return c
}

// probeEnd returns the log end offset of the topic probe.
func probeEnd(t *testing.T, addr string) int64 {
	t.Helper()
	q := kmsg.NewPtrListOffsetsRequest()
	q.ReplicaID = -1
	qt := kmsg.NewListOffsetsRequestTopic()
	qt.Topic = "probe"
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = -1
	qt.Partitions = append(qt.Partitions, p)
	q.Topics = append(q.Topics, qt)
	a, err := call(addr, q, 4)
	if err != nil {
		t.Fatal(err)
	}
	return a.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
}
