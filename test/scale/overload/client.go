package overload

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// client has one connection, with one request under way. It never retries, and costs little CPU.
type client struct {
	bed    *Bed
	broker int32
	conn   net.Conn
	buffer []byte // the last response points into it
}

func (b *Bed) client() *client { return &client{bed: b} }

var be = binary.BigEndian

func frameOf(request kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("scale")).AppendRequest(nil, request, 1)
}

func (c *client) call(broker int32, request kmsg.Request, response kmsg.Response) error {
	response.SetVersion(request.GetVersion())
	return c.exchange(broker, frameOf(request), response)
}

func (c *client) exchange(broker int32, frame []byte, response kmsg.Response) (err error) {
	if err := c.connect(broker); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	c.conn.SetDeadline(time.Now().Add(wait.Patience))
	if _, err := c.conn.Write(frame); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(c.conn, be, &size); err != nil {
		return err
	}
	c.buffer = slices.Grow(c.buffer[:0], int(size))[:size]
	if _, err := io.ReadFull(c.conn, c.buffer); err != nil {
		return err
	}
	header := 4
	if response.IsFlexible() {
		header++ // no tagged fields
	}
	return response.ReadFrom(c.buffer[header:])
}

func (c *client) connect(broker int32) error {
	if broker < 0 {
		return kerr.LeaderNotAvailable
	}
	if c.conn != nil && c.broker == broker {
		return nil
	}
	c.close()
	conn, err := new(net.Dialer).DialContext(c.bed.ctx, "tcp", c.bed.nodes[broker-1].Addr())
	if err != nil {
		return err
	}
	context.AfterFunc(c.bed.ctx, func() { conn.Close() })
	c.broker, c.conn = broker, conn
	return nil
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

const (
	produceVersion = 7
	acksAll        = -1
	acksLeader     = 1
)

func produceFrame(t *topic, partition int, acks int16, batch []byte) []byte {
	return frameOf(&kmsg.ProduceRequest{Version: produceVersion, Acks: acks, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: t.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(partition), Records: batch}}},
	}})
}

func (c *client) produce(broker int32, frame []byte) error {
	response := kmsg.ProduceResponse{Version: produceVersion}
	if err := c.exchange(broker, frame, &response); err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// cursor is a consumer's position in a partition.
type cursor struct {
	topic     *topic
	partition int
	offset    int64
	maxBytes  int32
	committed bool // isolation.level=read_committed
}

// fetch advances a cursor, and returns the size of the whole batches that it got.
func (c *client) fetch(at *cursor) (size int, _ error) {
	wish := kmsg.NewFetchRequestTopicPartition()
	wish.Partition, wish.FetchOffset, wish.PartitionMaxBytes = int32(at.partition), at.offset, at.maxBytes
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.ReplicaID, request.MaxWaitMillis, request.MinBytes = 11, -1, 500, 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: at.topic.name, Partitions: []kmsg.FetchRequestTopicPartition{wish}}}
	if at.committed {
		request.IsolationLevel = 1
	}
	var response kmsg.FetchResponse
	if err := c.call(at.topic.leader(at.partition), request, &response); err != nil {
		return 0, err
	}
	if len(response.Topics) == 0 {
		return 0, kerr.ErrorForCode(response.ErrorCode)
	}
	got := response.Topics[0].Partitions[0]
	for {
		var batch kmsg.RecordBatch
		if batch.ReadFrom(got.RecordBatches[size:]) != nil { // the end, or a partial batch
			return size, kerr.ErrorForCode(got.ErrorCode)
		}
		at.offset = batch.FirstOffset + int64(batch.LastOffsetDelta) + 1
		size += batchPrefixSize + int(batch.Length)
	}
}

// listOffsets returns each partition's offset for a timestamp.
func (c *client) listOffsets(t *topic, timestamp int64) ([]int64, error) {
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
	for p := range t.partitions {
		leader := t.leader(p)
		byLeader[leader] = append(byLeader[leader], kmsg.ListOffsetsRequestTopicPartition{Partition: int32(p), CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	offsets := make([]int64, t.partitions)
	for leader, partitions := range byLeader {
		request := &kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: t.name, Partitions: partitions}}}
		var response kmsg.ListOffsetsResponse
		if err := c.call(leader, request, &response); err != nil {
			return nil, err
		}
		for _, p := range response.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return nil, kerr.ErrorForCode(p.ErrorCode)
			}
			offsets[p.Partition] = p.Offset
		}
	}
	return offsets, nil
}
