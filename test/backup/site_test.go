//go:build integration

package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

func onlyInCampaign(t *testing.T) {
	if testing.Short() {
		t.Skip("make backup runs it")
	}
	t.Parallel()
}

// site is a source, or the target of a restore.
type site struct {
	*peer.Cluster
	t *testing.T
}

var sites atomic.Int32

// newSite formats a cluster with an ID of its own. It runs Highwater by default.
func newSite(t *testing.T, nodes int, o peer.Options) *site {
	o.Software = cmp.Or(o.Software, peer.Highwater)
	o.ClusterID = cmp.Or(o.ClusterID, fmt.Sprintf("site%04dAAAAAAAAAAAAAA", sites.Add(1)))
	o.Properties = append([]string{
		"offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4", "share.coordinator.state.topic.num.partitions=4",
	}, o.Properties...)
	return &site{peer.NewCluster(t, nodes, o), t}
}

func startSite(t *testing.T, nodes int, o peer.Options) *site {
	s := newSite(t, nodes, o)
	s.Start()
	return s
}

func (s *site) servers() string { return strings.Join(s.Addrs(), ",") }

// newStore returns the option that names an empty store.
func newStore(t *testing.T) string { return " --store file://" + t.TempDir() }

func file(t *testing.T, lines ...string) string {
	name := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600))
	return name
}

// tool returns one of Highwater's commands, such as "backup list --store …".
func tool(command string) *exec.Cmd {
	words := strings.Fields(command)
	return peer.Tool(peer.Highwater, words[0], words[1:]...)
}

func check(c *exec.Cmd, status int, texts ...string) (string, error) {
	b, _ := c.CombinedOutput()
	out, got := string(b), c.ProcessState.ExitCode()
	if got != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("%s: exit status %d, want %d and %q:\n%s", c, got, status, texts, out)
	}
	return out, nil
}

// run runs a command, which must end with a status and print some texts.
func run(t *testing.T, command string, status int, texts ...string) string {
	t.Helper()
	out, err := check(tool(command), status, texts...)
	must.Succeed(t, err)
	return out
}

// run adds the cluster's addresses to a command, and runs it.
func (s *site) run(command string, status int, texts ...string) string {
	s.t.Helper()
	return run(s.t, command+" --bootstrap-server "+s.servers(), status, texts...)
}

// await repeats run until it passes.
func (s *site) await(command string, status int, texts ...string) {
	s.t.Helper()
	wait.For(s.t, command, func() error {
		_, err := check(tool(command+" --bootstrap-server "+s.servers()), status, texts...)
		return err
	})
}

func (s *site) client(o ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
	}, o...)...)
	must.Succeed(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) patient() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	s.t.Cleanup(cancel)
	return ctx
}

// create creates a topic with a replica on each node. A config is KEY=VALUE.
func (s *site) create(topic string, partitions int, configs ...string) {
	s.t.Helper()
	command := fmt.Sprintf("topics --create --if-not-exists --topic %s --partitions %d --replication-factor %d", topic, partitions, len(s.Nodes))
	s.await(strings.Join(append([]string{command}, configs...), " --config "), 0)
	s.Settle()
}

// produce writes each value to a partition, with itself as the key.
func (s *site) produce(topic string, partition int32, values ...string) {
	s.t.Helper()
	c := s.client()
	defer c.Close()
	for _, v := range values {
		must.Succeed(s.t, c.ProduceSync(s.patient(), &kgo.Record{Topic: topic, Partition: partition, Key: []byte(v), Value: []byte(v)}).FirstErr())
	}
}

// The times that ListOffsets knows.
const (
	latest   = -1
	earliest = -2
)

// offsets returns an offset of each partition, as a consumer with read_committed sees it.
func (s *site) offsets(topic string, at int64) (all []int64) {
	s.t.Helper()
	c, ctx := s.client(), s.patient()
	defer c.Close()
	wait.For(s.t, "the offsets of "+topic, func() error {
		m, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, c)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel, req.Topics = 1, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
		all = make([]int64, len(m.Topics[0].Partitions))
		for n := range int32(len(all)) {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: n, CurrentLeaderEpoch: -1, Timestamp: at})
		}
		resp, err := req.RequestWith(ctx, c)
		if err = cmp.Or(kerr.ErrorForCode(m.Topics[0].ErrorCode), err); err != nil {
			return err
		}
		for _, p := range resp.Topics[0].Partitions {
			all[p.Partition], err = p.Offset, cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
		return err
	})
	return all
}

// committed returns the committed records of a topic, by partition and then by offset.
func (s *site) committed(topic string) (records []*kgo.Record) {
	s.t.Helper()
	starts, ends := s.offsets(topic, earliest), map[int32]int64{}
	for n, end := range s.offsets(topic, latest) {
		if end > starts[n] {
			ends[int32(n)] = end
		}
	}
	c := s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer c.Close()
	for ctx := s.patient(); len(ends) > 0; {
		f := c.PollFetches(ctx)
		must.Succeed(s.t, f.Err())
		f.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				records = append(records, r)
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		})
	}
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return records
}

// values returns the values of committed.
func (s *site) values(topic string) (values []string) {
	s.t.Helper()
	for _, r := range s.committed(topic) {
		values = append(values, string(r.Value))
	}
	return values
}

// expect checks the committed values of a topic.
func (s *site) expect(topic string, want ...string) {
	s.t.Helper()
	if got := s.values(topic); !slices.Equal(got, want) {
		s.t.Fatalf("%s has %d values, want %d:\n%.40q\n%.40q", topic, len(got), len(want), got, want)
	}
}
