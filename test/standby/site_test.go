//go:build integration

package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// site is one cluster of a pair.
type site struct {
	*peer.Cluster
	t *testing.T
}

var fewPartitions = []string{"offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4"}

// newSite formats the first or the second cluster.
func newSite(t *testing.T, which, nodes int, o peer.Options) *site {
	o.Software, o.ID, o.ClusterID = cmp.Or(o.Software, peer.Highwater), 1+10*which, []string{"eastAAAAAAAAAAAAAAAAAA", "westAAAAAAAAAAAAAAAAAA"}[which]
	if testing.Short() {
		o.Properties = append(slices.Clone(o.Properties), fewPartitions...)
	}
	return &site{peer.NewCluster(t, nodes, o), t}
}

func start(sites ...*site) {
	var nodes []peer.Node
	for _, s := range sites {
		nodes = append(nodes, s.Nodes...)
	}
	sites[0].Start(nodes...)
}

func (s *site) servers() string { return strings.Join(s.Addrs(), ",") }

func (s *site) try(command string) (string, int) {
	words := strings.Fields(command)
	c := peer.Tool(peer.Highwater, words[0], slices.Concat([]string{"--bootstrap-server", s.servers()}, words[1:])...)
	out, _ := c.CombinedOutput()
	return string(out), c.ProcessState.ExitCode()
}

func (s *site) check(command string, status int, texts []string) (string, error) {
	out, got := s.try(command)
	if got != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("%s: exit status %d, want %d and %q:\n%s", command, got, status, texts, out)
	}
	return out, nil
}

// run runs a tool, which must end with a status and print some texts.
func (s *site) run(command string, status int, texts ...string) string {
	s.t.Helper()
	out, err := s.check(command, status, texts)
	must.Succeed(s.t, err)
	return out
}

// await repeats run until it passes.
func (s *site) await(command string, status int, texts ...string) {
	s.t.Helper()
	wait.For(s.t, command, func() error { _, err := s.check(command, status, texts); return err })
}

var lagText = regexp.MustCompile(`and (\d+) ms behind`)

// catchUp waits until a standby has no problems, and everything that its source has now.
// options are for the command.
func (s *site) catchUp() {
	s.t.Helper()
	began := time.Now()
	wait.For(s.t, "a complete copy", func() error {
		asked := time.Since(began)
		out, err := s.check("standby status", 0, []string{"ms behind", "took in the last"})
		if err == nil {
			if lag, _ := time.ParseDuration(lagText.FindStringSubmatch(out)[1] + "ms"); lag > asked {
				err = errors.New(out)
			}
		}
		return err
	})
}

func (s *site) client(o ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(100 * time.Millisecond)}, o...)...)
	must.Succeed(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) patient() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *site) create(topic string, partitions int) {
	s.t.Helper()
	s.await(fmt.Sprintf("topics --create --if-not-exists --topic %s --partitions %d --replication-factor %d", topic, partitions, len(s.Nodes)), 0)
}

func (s *site) produce(topic string, values ...string) {
	s.t.Helper()
	c := s.client(kgo.DefaultProduceTopic(topic), kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	for _, v := range values {
		must.Succeed(s.t, c.ProduceSync(s.patient(), kgo.StringRecord(v)).FirstErr())
	}
}

// read counts the committed values of a topic. It writes an end mark to each partition first.
func (s *site) read(topic string, partitions int32) map[string]int {
	s.t.Helper()
	c := s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(100*time.Millisecond))
	defer c.Close()
	ctx, mark, values := s.patient(), fmt.Sprint("end", time.Now().UnixNano()), map[string]int{}
	for n := range partitions {
		must.Succeed(s.t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: n, Value: []byte(mark)}).FirstErr())
	}
	for values[mark] < int(partitions) {
		f := c.PollFetches(ctx)
		must.Succeed(s.t, f.Err())
		f.EachRecord(func(r *kgo.Record) { values[string(r.Value)]++ })
	}
	maps.DeleteFunc(values, func(v string, _ int) bool { return strings.HasPrefix(v, "end") })
	return values
}

// files returns the bytes of the files that match a pattern in the nodes' log directories.
func (s *site) files(pattern string) (all []byte) {
	for _, n := range s.Nodes {
		names, err := filepath.Glob(filepath.Join(n.Data(), pattern))
		must.Succeed(s.t, err)
		for _, name := range names {
			b, err := os.ReadFile(name)
			must.Succeed(s.t, err)
			all = append(all, b...)
		}
	}
	return all
}

func freeAddr(t *testing.T) string {
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	return fmt.Sprint("127.0.0.1:", ports[0])
}

func file(t *testing.T, lines ...string) string {
	name := filepath.Join(t.TempDir(), "client.properties")
	must.Succeed(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600))
	return name
}

// addLink gives the only node a listener for the other cluster.
func (s *site) addLink(protocol, listens, advertised string, properties ...string) {
	s.addLinkTo(s.Nodes[0], protocol, listens, advertised)
	s.configure(s.Nodes[0], properties...)
}

func (s *site) addLinkTo(n peer.Node, protocol, listens, advertised string) {
	s.configure(n,
		fmt.Sprintf("listeners=PLAINTEXT://%s,LINK://%s,CONTROLLER://%s", n.Addr(), listens, n.Controller()),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,LINK://%s", n.Addr(), advertised),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LINK:"+protocol)
}

// configure appends properties to a node's file.
func (s *site) configure(n peer.Node, properties ...string) {
	old, err := os.ReadFile(n.Config())
	must.Succeed(s.t, err)
	must.Succeed(s.t, os.WriteFile(n.Config(), fmt.Appendln(old, strings.Join(properties, "\n")), 0o600))
}

// alternate returns the addresses of both clusters, as clients should list them.
func alternate(a, b *site) (addrs []string) {
	for i, addr := range a.Addrs() {
		addrs = append(addrs, addr, b.Addrs()[i])
	}
	return addrs
}

// oldTransactions formats a cluster whose clients add their partitions themselves.
var oldTransactions = []string{"--feature", "transaction.version=1"}

func onlyInCampaign(t *testing.T) {
	if testing.Short() {
		t.Skip("make standby runs it")
	}
	t.Parallel()
}
