package node_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/vfs"
)

// No file can be opened until the node has tried more often than closing idle files explains.
func TestDescriptorsRunOut(t *testing.T) {
	c, fsys := inMemory(t)
	n := startOn(t, c, fsys)
	cl := client(t, n)
	refusals := 0
	fsys.SetFault(func(op vfs.Op) error {
		if op.Kind == vfs.OpOpen || op.Kind == vfs.OpCreate || op.Kind == vfs.OpSyncDir {
			if refusals++; refusals%8 != 0 {
				return vfs.ErrNoDescriptors
			}
		}
		return nil
	})
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
	if a, err := create.RequestWith(t.Context(), cl); err != nil || a.Topics[0].ErrorCode != 0 {
		t.Fatal(a, err)
	}
	done := make(chan error, 1)
	cl.Produce(t.Context(), &kgo.Record{Topic: "t", Value: []byte(strings.Repeat("v", 100))}, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-n.Failed():
		t.Fatalf("the node has failed: %v", err)
	case err := <-done:
		if err != nil {
			t.Fatal(err)
		}
	}
	stop(t, n)
}
