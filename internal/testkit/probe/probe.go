// Package probe asks running nodes about their state, without the caches and retries of a client.
// Its Settle is how tests wait for the metadata: a controller responds to a change before the
// brokers have applied it, so a test that looks at once may see the old state.
package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// Node is a running node, in this process or in another.
type Node struct {
	// Addr is a listener without TLS or a login.
	Addr string
	// Applied returns the offset of the last metadata record that the node has applied. If it is
	// nil, Addr must be a broker's listener.
	Applied func() int64
}

// Settle waits until the nodes have applied all changes that are committed so far. It writes
// nothing. At least one of the nodes must be a broker or the quorum's leader.
func Settle(t testing.TB, nodes ...Node) {
	t.Helper()
	var end int64
	wait.For(t, "the quorum's high watermark", func() (err error) {
		err = wait.Final(errors.New("there is no node to ask"))
		for _, n := range nodes {
			if end, err = n.committedEnd(); err == nil {
				break
			}
		}
		return err
	})
	for _, n := range nodes {
		wait.For(t, "the metadata on "+n.Addr, func() error {
			last, err := n.lastApplied()
			if err == nil && last < end-1 {
				err = fmt.Errorf("it has applied offset %d, and the high watermark is %d", last, end)
			}
			return err
		})
	}
}

// committedEnd returns the metadata log's high watermark. A broker asks the quorum's leader.
func (n Node) committedEnd() (int64, error) {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	var resp kmsg.DescribeQuorumResponse
	if err := Call(n.Addr, req, &resp); err != nil {
		return 0, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode == 0 && p.HighWatermark <= 0 {
		return 0, errors.New("the leader has committed nothing yet")
	}
	return p.HighWatermark, kerr.ErrorForCode(p.ErrorCode)
}

func (n Node) lastApplied() (int64, error) {
	if n.Applied != nil {
		return n.Applied(), nil
	}
	// Kafka's brokers and ours report the offset as the epoch of their features.
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "probe", ClientSoftwareVersion: "1"}
	var resp kmsg.ApiVersionsResponse
	if err := Call(n.Addr, req, &resp); err != nil {
		return 0, err
	}
	return resp.FinalizedFeaturesEpoch, kerr.ErrorForCode(resp.ErrorCode)
}

// Call sends one request on a connection of its own.
func Call(addr string, req kmsg.Request, resp kmsg.Response) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return err
	}
	header := 4 // the correlation ID
	if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		header++ // no tagged fields
	}
	if size < uint32(header) || size > 1<<20 {
		return fmt.Errorf("%s sent a response of %d bytes", addr, size)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	return resp.ReadFrom(body[header:])
}
