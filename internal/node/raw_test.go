package node_test

// These tests write requests to a socket directly, to check every byte that the node returns.

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// frames sends requests over one connection. All have a null client ID.
func frames(t *testing.T, address string, requests ...kmsg.Request) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(wait.Patience)); err != nil {
		t.Fatal(err)
	}
	var all []byte
	for i, r := range requests {
		all = append(all, kmsg.NewRequestFormatter().AppendRequest(nil, r, int32(i+1))...)
	}
	if _, err := c.Write(all); err != nil {
		t.Fatal(err)
	}
	return c
}

// read returns the correlation ID and the rest of the next response, or an error if the node closed
// the connection.
func read(c net.Conn) (correlation int32, body []byte, err error) {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return 0, nil, err
	}
	body = make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, body); err != nil {
		return 0, nil, err
	}
	return int32(binary.BigEndian.Uint32(body)), body[4:], nil
}

// TestProduceWithoutAcks verifies that a Produce request with acks=0 gets no response. If a
// partition rejects the records, the node closes the connection instead. Otherwise the client would
// not notice that the leader has moved.
func TestProduceWithoutAcks(t *testing.T) {
	t.Parallel()
	n := start(t, format(t))
	defer stop(t, n)
	topic, err := kadm.NewClient(client(t, n)).CreateTopic(t.Context(), 1, 1, nil, "t")
	if err != nil {
		t.Fatal(err)
	}
	address := n.Addr("PLAINTEXT")
	produce := func(version, acks int16, partition int32) kmsg.Request {
		q := kmsg.NewPtrProduceRequest()
		q.Version, q.Acks, q.TimeoutMillis = version, acks, 10_000
		rt := kmsg.NewProduceRequestTopic()
		rt.Topic, rt.TopicID = "t", topic.ID
		rp := kmsg.NewProduceRequestTopicPartition()
		rp.Partition, rp.Records = partition, recordtest.Batch(t, recordtest.Plain(), time.Now().UnixMilli(), "x")
		rt.Partitions = append(rt.Partitions, rp)
		q.Topics = append(q.Topics, rt)
		return q
	}
	wait.Equal(t, "written", func() string {
		if _, _, err := read(frames(t, address, produce(9, 0, 0), kmsg.NewPtrApiVersionsRequest())); err != nil {
			return err.Error() // the broker isn't the leader of the new partition yet
		}
		return "written"
	})
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 7
	api := schema.LookupAPI(int16(kmsg.Produce))
	for v := api.Oldest(); v <= api.Max; v++ {
		c := frames(t, address, produce(v, 0, 0), metadata, produce(v, 0, 0), produce(v, 1, 0), produce(v, 0, 7))
		for _, want := range []int32{2, 4} {
			got, body, err := read(c)
			if err != nil || got != want {
				t.Fatalf("version %d: the response to request %d, want %d: %v", v, got, want, err)
			}
			if want != 4 {
				continue
			}
			resp := kmsg.NewPtrProduceResponse()
			resp.Version = v
			if resp.IsFlexible() {
				body = body[1:] // the header's tagged fields
			}
			if err := schema.ReadResponse(resp, body); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("version %d with acks=1: %v, %+v", v, err, resp)
			}
		}
		if got, _, err := read(c); !errors.Is(err, io.EOF) {
			t.Errorf("version %d, a partition that isn't there: response %d, %v", v, got, err)
		}
	}
}

// TestIncompleteHeaders sends frames that end within the request header. The node should close the
// connection and continue to serve other clients.
func TestIncompleteHeaders(t *testing.T) {
	t.Parallel()
	n := start(t, format(t))
	defer stop(t, n)
	header := kmsg.NewRequestFormatter(kmsg.FormatterClientID("client")).AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1)[4:]
	for size := range 15 {
		c := frames(t, n.Addr("PLAINTEXT"))
		if _, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(size)), header[:size]...)); err != nil {
			t.Fatal(err)
		}
		if got, _, err := read(c); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%d bytes of a header: response %d, %v", size, got, err)
		}
	}
	if got := metadataOf(t, client(t, n), 12, false, "t"); got.ErrorCode != fkerr.UnknownTopicOrPartition.Code {
		t.Errorf("code %d", got.ErrorCode)
	}
}
