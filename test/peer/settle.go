package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// Settle waits until every live node answers from metadata that has all changes committed so far.
// The nodes must be brokers. Settle writes nothing: the quorum's leader reports its high watermark,
// and a broker of either software reports its metadata's offset as the epoch of its features.
func (c *Cluster) Settle() {
	c.t.Helper()
	var end int64
	wait.For(c.t, "the quorum's high watermark", func() (err error) {
		err = errors.New("no node is live")
		for _, n := range c.Live() {
			if end, err = committedEnd(n); err == nil {
				break
			}
		}
		return err
	})
	for _, n := range c.Live() {
		wait.For(c.t, fmt.Sprint("the metadata on node ", n.ID()), func() error {
			last, err := lastApplied(n)
			if err == nil && last < end-1 {
				err = fmt.Errorf("it has applied offset %d, and the high watermark is %d", last, end)
			}
			return err
		})
	}
}

// committedEnd returns the metadata log's high watermark. The broker asks the quorum's leader.
func committedEnd(n Node) (int64, error) {
	req := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	var resp kmsg.DescribeQuorumResponse
	if err := call(n.Addr(), req, &resp); err != nil {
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

// lastApplied returns the offset of the last metadata record that a broker has applied.
func lastApplied(n Node) (int64, error) {
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "peer", ClientSoftwareVersion: "1"}
	var resp kmsg.ApiVersionsResponse
	if err := call(n.Addr(), req, &resp); err != nil {
		return 0, err
	}
	return resp.FinalizedFeaturesEpoch, kerr.ErrorForCode(resp.ErrorCode)
}

// call sends one request on a connection of its own.
func call(addr string, req kmsg.Request, resp kmsg.Response) error {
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
