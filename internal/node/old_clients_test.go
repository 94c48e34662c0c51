package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// askAsOld sends a request on a new connection. It returns nil if the node closes that.
func askAsOld(t *testing.T, n *node.Node, req kmsg.Request) kmsg.Response {
	t.Helper()
	c := frames(t, n.Addr("PLAINTEXT"))
	defer c.Close()
	if _, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("appliance")).AppendRequest(nil, req, 1)); err != nil {
		t.Fatal(err)
	}
	_, body, err := read(c)
	if err != nil {
		return nil
	}
	resp := req.ResponseKind()
	if err := schema.ReadResponse(resp, body); err != nil {
		t.Fatal(err)
	}
	return resp
}

// awaitOldFetch waits for the first message of topic t from an offset on, or for an error.
func awaitOldFetch(t *testing.T, n *node.Node, offset int64, want string) {
	t.Helper()
	req := &kmsg.FetchRequest{Version: 2, ReplicaID: -1, Topics: []kmsg.FetchRequestTopic{
		{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: 1 << 20}}},
	}}
	wait.Equal(t, want, func() string {
		p := askAsOld(t, n, req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if b, _, _ := record.Next(p.RecordBatches); b != nil && b.Check() == nil {
			return fmt.Sprintf("offset %d in magic %d", b.BaseOffset(), b.Magic())
		}
		return fmt.Sprint("error ", p.ErrorCode)
	})
}

var oldCreateTopics = kmsg.CreateTopicsRequest{TimeoutMillis: 600_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}}

func TestOldClientIsServed(t *testing.T) {
	t.Parallel()
	n, log := startWithLogger(t, format(t, withHTTP), "highwater.server")
	defer stop(t, n)
	if resp, ok := askAsOld(t, n, &oldCreateTopics).(*kmsg.CreateTopicsResponse); !ok || resp.Topics[0].ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	produce := &kmsg.ProduceRequest{Acks: 1, TimeoutMillis: 600_000, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{
		{Records: recordtest.Messages(t, 0, recordtest.Batch(t, recordtest.Plain(), 0, "x"))},
	}}}}
	wait.Equal(t, 0, func() int16 { return askAsOld(t, n, produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode })
	awaitOldFetch(t, n, 0, "offset 0 in magic 1")
	for _, metric := range []string{
		`highwater_old_requests_total{request="CreateTopics",version="0"`,
		`_deprecatedrequests_total{request="CreateTopics",version="0",`,
		`_fetchmessageconversions_total`,
	} {
		reaches(t, []*node.Node{n}, metric, "1")
	}
	if log.count("serving an old client") != 1 || log.count("serving an old client", "appliance", "CreateTopics version 0") != 1 {
		t.Error("the client is not logged once")
	}

	cl := client(t, n)
	f := func(kind kmsg.ConfigResourceType, name, change, want string) {
		t.Helper()
		if code := alter(t, cl, kind, name, false, change); code != 0 {
			t.Fatalf("%s: error %d", change, code)
		}
		awaitOldFetch(t, n, 0, want)
	}
	f(kmsg.ConfigResourceTypeBroker, "", "log.message.downconversion.enable=false", "error 35")
	f(kmsg.ConfigResourceTypeTopic, "t", "message.downconversion.enable=true", "offset 0 in magic 1")
	f(kmsg.ConfigResourceTypeTopic, "t", "-message.downconversion.enable", "error 35")
}

func TestOldClientIsRefused(t *testing.T) {
	t.Parallel()
	n, log := startWithLogger(t, format(t, withHTTP, "highwater.old.clients.enable=false"), "highwater.server")
	defer stop(t, n)
	for range 3 {
		if resp := askAsOld(t, n, &oldCreateTopics); resp != nil {
			t.Fatalf("%+v", resp)
		}
	}
	reaches(t, []*node.Node{n}, `highwater_refused_requests_total{request="CreateTopics",version="0"`, "3")
	wait.Equal(t, 1, func() int {
		return log.count("WARN", "appliance", "CreateTopics with version 0", "highwater.old.clients.enable=true")
	})
}

func TestOldClientReadsRemoteRecords(t *testing.T) {
	w := startTiered(t)
	w.set("local.retention.bytes=1")
	w.write(3, time.Now())
	w.awaitOffset(replica.EarliestLocalTimestamp, 2)
	for offset := range int64(3) {
		awaitOldFetch(t, w.node, offset, fmt.Sprintf("offset %d in magic 1", offset))
	}
}
