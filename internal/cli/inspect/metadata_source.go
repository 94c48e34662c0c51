package inspect

import (
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
)

// fileSource is the path of a snapshot, of a segment, or of the directory containing them.
type fileSource string

func (f fileSource) load() (*metadata.Image, error) { return tool.ReadMetadata(string(f)) }

// liveSource reads a running cluster's metadata log from its active controller, as a broker does.
type liveSource struct {
	a           *client.Admin
	controllers *client.Admin // nil until their addresses are known
	replay      tool.Replay
	epoch       kafka.LeaderEpoch // leader epoch of the last record
}

func newLiveSource(a *client.Admin) *liveSource {
	return &liveSource{a: a, replay: tool.Replay{Image: metadata.Empty()}}
}

// connect makes sure that requests go to controllers, using the addresses provided by the brokers.
func (l *liveSource) connect() error {
	if l.controllers != nil {
		return nil
	}
	if l.a.OnControllers {
		l.controllers = l.a
		return nil
	}
	q, err := l.a.DescribeQuorum()
	if err != nil {
		return err
	}
	var addrs []string
	for _, v := range q.CurrentVoters {
		for _, e := range q.Nodes[v.ReplicaID] {
			addrs = append(addrs, net.JoinHostPort(e.Host, strconv.Itoa(e.Port)))
			break
		}
	}
	if len(addrs) == 0 {
		return errors.New("the brokers did not return the controllers' addresses; specify them with --bootstrap-controller")
	}
	l.controllers, err = l.a.ToControllers(addrs)
	return err
}

func (l *liveSource) load() (*metadata.Image, error) {
	if err := l.connect(); err != nil {
		return nil, err
	}
	q, err := l.controllers.DescribeQuorum()
	if err != nil {
		return nil, err
	}
	for l.replay.Next < kafka.Offset(q.HighWatermark) {
		if err := l.fetch(q); err != nil {
			return nil, err
		}
	}
	return l.replay.Image, nil
}

// fetch replays the next records, or the leader's snapshot if the leader no longer has those
// records.
func (l *liveSource) fetch(q *client.QuorumState) error {
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch, p.LogStartOffset = q.LeaderEpoch, int64(l.replay.Next), int32(l.epoch), 0
	p.PartitionMaxBytes = 8 << 20
	t := kmsg.NewFetchRequestTopic()
	t.TopicID, t.Partitions = kafka.MetadataTopic, []kmsg.FetchRequestTopicPartition{p}
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MaxBytes, req.SessionEpoch, req.Topics = 500, p.PartitionMaxBytes, -1, []kmsg.FetchRequestTopic{t}
	r, err := l.controllers.Controller("fetchMetadata", req)
	if err != nil {
		return err
	}
	resp := r.(*kmsg.FetchResponse)
	if err := client.CodeError(resp.ErrorCode, nil); err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the controller's response does not contain __cluster_metadata")
	}
	got := &resp.Topics[0].Partitions[0]
	if err := client.CodeError(got.ErrorCode, nil); err != nil {
		return err
	}
	if got.SnapshotID.EndOffset >= 0 {
		id := kafka.OffsetAndEpoch{Offset: kafka.Offset(got.SnapshotID.EndOffset), Epoch: kafka.LeaderEpoch(got.SnapshotID.Epoch)}
		b, err := l.snapshot(q.LeaderEpoch, id)
		if err != nil {
			return err
		}
		l.epoch = id.Epoch
		return l.replay.Snapshot(id, b)
	}
	before := l.replay.Next
	// Records above the high watermark are uncommitted and may still be truncated.
	if err := l.replay.Log(committed(got.RecordBatches, kafka.Offset(q.HighWatermark))); err != nil {
		return err
	}
	if l.replay.Next == before {
		return errors.New("the controller sent no records, although there are more")
	}
	l.epoch = l.replay.Epoch()
	return nil
}

// committed returns the batches in b entirely below the high watermark.
func committed(b []byte, highWatermark kafka.Offset) []byte {
	n := 0
	for {
		batch, rest, err := record.Next(b[n:])
		if err != nil || batch == nil || batch.NextOffset() > highWatermark {
			return b[:n]
		}
		n = len(b) - len(rest)
	}
}

// maxSnapshot is the maximum size in bytes of a snapshot that the shell loads from a cluster. A
// million partitions need a tenth of it.
const maxSnapshot = 2 << 30

// snapshot fetches a snapshot in chunks.
func (l *liveSource) snapshot(leaderEpoch int32, id kafka.OffsetAndEpoch) ([]byte, error) {
	var out []byte
	for {
		p := kmsg.NewFetchSnapshotRequestTopicPartition()
		p.CurrentLeaderEpoch, p.Position = leaderEpoch, int64(len(out))
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = int64(id.Offset), int32(id.Epoch)
		t := kmsg.NewFetchSnapshotRequestTopic()
		t.Topic, t.Partitions = "__cluster_metadata", []kmsg.FetchSnapshotRequestTopicPartition{p}
		req := kmsg.NewPtrFetchSnapshotRequest()
		req.ReplicaID, req.MaxBytes, req.Topics = -1, 8<<20, []kmsg.FetchSnapshotRequestTopic{t}
		r, err := l.controllers.Controller("fetchMetadataSnapshot", req)
		if err != nil {
			return nil, err
		}
		resp := r.(*kmsg.FetchSnapshotResponse)
		if err := client.CodeError(resp.ErrorCode, nil); err != nil {
			return nil, err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errors.New("the controller's response does not contain __cluster_metadata")
		}
		got := &resp.Topics[0].Partitions[0]
		if err := client.CodeError(got.ErrorCode, nil); err != nil {
			return nil, err
		}
		out = append(out, got.Bytes...)
		if int64(len(out)) >= got.Size {
			return out, nil
		}
		if len(got.Bytes) == 0 || got.Size > maxSnapshot {
			return nil, fmt.Errorf("the controller sent %d of a snapshot's %d bytes", len(out), got.Size)
		}
	}
}
