//go:build integration

package tiered

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/probe"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// cluster has tiered topics of one partition, whose records follow from their offsets.
type cluster struct {
	*peer.Cluster
	t      *testing.T
	client *kgo.Client
	ends   map[string]int64
}

const (
	recordBytes = 100_000
	perSegment  = 10 // records in the smallest segment.bytes
)

// newCluster formats nodes, and doesn't start them.
func newCluster(t *testing.T, n int, o peer.Options) *cluster {
	o.Software, o.Home = peer.Highwater, t.TempDir()
	c := &cluster{Cluster: peer.NewCluster(t, n, o), t: t, ends: map[string]int64{}}
	c.client = c.Client(kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(recordBytes+1000), kgo.DisableClientMetrics(), kgo.WithContext(t.Context()))
	return c
}

// keyPair returns the properties that encryption needs.
func keyPair(t *testing.T) []string {
	const prefix = "rsm.config.encryption.key."
	dir := fixture.Unpack(t, "tiered-aiven-4.3")
	return []string{prefix + "pair.id=a", prefix + "pairs=a",
		prefix + "pairs.a.public.key.file=" + dir + "/keys/test-public.pem", prefix + "pairs.a.private.key.file=" + dir + "/keys/test-private.pem"}
}

// setMode says how a node uploads after its next start.
func (c *cluster) setMode(n peer.Node, compress, encrypt bool) {
	old, err := os.ReadFile(n.Config())
	must.Succeed(c.t, err)
	rest, _, _ := bytes.Cut(old, []byte("rsm.config.compression.enabled"))
	must.Succeed(c.t, os.WriteFile(n.Config(), fmt.Appendf(rest, "rsm.config.compression.enabled=%t\nrsm.config.encryption.enabled=%t\n", compress, encrypt), 0o644))
}

func (c *cluster) create(name string, segmentBytes int, replicas ...int32) {
	c.t.Helper()
	topic := peer.NewTopicOn(name, replicas, "remote.storage.enable=true", fmt.Sprint("local.retention.bytes=", segmentBytes/2), fmt.Sprint("segment.bytes=", segmentBytes))
	must.Succeed(c.t, peer.EnsureTopics(c.t.Context(), c.client, topic))
}

func (c *cluster) alter(topic string, changes ...string) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	resp, err := req.RequestWith(c.t.Context(), c.client)
	must.Succeed(c.t, err)
	must.Succeed(c.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// addReplica begins a reassignment.
func (c *cluster) addReplica(topic string, replicas ...int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}}}}
	resp, err := req.RequestWith(c.t.Context(), c.client)
	must.Succeed(c.t, err)
	must.Succeed(c.t, kerr.ErrorForCode(resp.ErrorCode))
	must.Succeed(c.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func value(offset int64) []byte {
	b := make([]byte, recordBytes)
	rand.NewChaCha8([32]byte{byte(offset), byte(offset >> 8)}).Read(b[recordBytes/10:])
	return b
}

// write appends records, and returns the offset of the first.
func (c *cluster) write(topic string, count int) (first int64) {
	c.t.Helper()
	var records []*kgo.Record
	for first = c.ends[topic]; len(records) < count; c.ends[topic]++ {
		records = append(records, &kgo.Record{Topic: topic, Value: value(c.ends[topic])})
	}
	must.Succeed(c.t, c.client.ProduceSync(c.Patient(), records...).FirstErr())
	return first
}

// read verifies a topic's records from an offset on, as one replica serves them.
func (c *cluster) read(n peer.Node, topic string, offset int64) {
	c.t.Helper()
	for offset < c.ends[topic] {
		wait.For(c.t, fmt.Sprintf("offset %d of %s from %s %d", offset, topic, n.Software(), n.ID()), func() error {
			records, err := fetch(n, topic, offset)
			if err == kerr.OffsetOutOfRange && offset == 0 { // a consumer would skip records
				return wait.Final(err)
			} else if len(records) == 0 {
				return fmt.Errorf("no records: %v", err)
			}
			for _, r := range records {
				if r.Offset != offset || !bytes.Equal(r.Value, value(offset)) {
					return wait.Final(fmt.Errorf("the record at %d is not the one written at %d", r.Offset, offset))
				}
				offset++
			}
			return nil
		})
	}
}

func fetch(n peer.Node, topic string, offset int64) ([]*kgo.Record, error) {
	req, p, resp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition(), &kmsg.FetchResponse{Version: 11}
	p.FetchOffset, p.PartitionMaxBytes = offset, 700_000
	req.Version, req.MinBytes, req.MaxWaitMillis = resp.Version, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if err := probe.Call(n.Addr(), req, resp); err != nil || len(resp.Topics) == 0 {
		return nil, err
	}
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	return got.Records, got.Err
}

// awaitRemote waits until a replica no longer has an offset on its disk.
func (c *cluster) awaitRemote(n peer.Node, topic string, offset int64) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprintf("offset %d of %s to leave the disk of %s %d", offset, topic, n.Software(), n.ID()), func() error {
		files, err := os.ReadDir(n.Data() + "/" + topic + "-0")
		for _, f := range files {
			if strings.HasSuffix(f.Name(), ".log") && f.Name() <= fmt.Sprintf("%020d.log", offset) {
				return fmt.Errorf("it has %s", f.Name())
			}
		}
		return err
	})
}

// awaitOutput runs a tool until it prints a text.
func (c *cluster) awaitOutput(want, tool string, args ...string) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprintf("%q from %s", want, tool), func() error {
		out, err := peer.Tool(peer.Highwater, tool, args...).CombinedOutput()
		if bytes.Contains(out, []byte(peer.S3Secret)) {
			return wait.Final(fmt.Errorf("it shows the secret:\n%s", out))
		} else if !bytes.Contains(out, []byte(want)) {
			return fmt.Errorf("%v:\n%s", err, out)
		}
		return nil
	})
}
