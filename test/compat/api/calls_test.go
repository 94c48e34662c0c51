//go:build integration

package api

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/api/calls/callstest"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/test/peer"
)

// TestKafkaIgnoresOurCalls sends each of our own requests to each listener of Kafka that would
// serve it in Highwater. Kafka's metadata log must stay as it is.
func TestKafkaIgnoresOurCalls(t *testing.T) {
	t.Parallel()
	n := peer.Started(t, peer.Options{Software: peer.Kafka, Properties: []string{"metadata.max.idle.interval.ms=0"}})
	broker, controller := dialRaw(t, n.Addr()), dialRaw(t, n.Controller())
	defer broker.Close()
	defer controller.Close()
	send := func(c *rawConn, req kmsg.Request) kmsg.Response {
		t.Helper()
		resp, err := c.call(req, req.MaxVersion())
		if err != nil {
			t.Fatalf("%T: %v", req, err)
		}
		return resp
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
	send(broker, create)
	waitForLeaders(t, broker, "t")
	logEnd := func() int64 {
		req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
			{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
		}}
		return send(controller, req).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].CurrentVoters[0].LogEndOffset
	}
	before := logEnd()

	f := func(c calls.Any, to *rawConn) {
		t.Helper()
		_, err := callstest.Ask(c, func(req kmsg.Request) (kmsg.Response, error) {
			resp := send(to, req)
			if moved, ok := resp.(*kmsg.AlterReplicaLogDirsResponse); ok && len(moved.Topics) > 0 {
				t.Errorf("%s has moved %v", c.Describe().Name, moved.Topics)
			}
			return resp, nil
		}, nil)
		want := extension.ErrUnsupported
		if c == calls.KeptOutcome { // its response has never had more than the error code
			want = nil
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", c.Describe().Name, err, want)
		}
	}
	for _, c := range calls.All {
		forwarded := c == calls.Undelete || c == calls.AdoptTiered
		if c.Describe().Broker.Operation != 0 || forwarded {
			f(c, broker)
		}
		if c.Describe().Controller.Operation != 0 {
			f(c, controller)
		}
	}
	if after := logEnd(); after != before || before <= 0 {
		t.Errorf("the metadata log ended at %d, and now ends at %d", before, after)
	}
}
