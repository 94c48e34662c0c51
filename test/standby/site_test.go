//go:build integration

package standby

import (
	"cmp"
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
	return siteOf(t, peer.NewCluster(t, nodes, o))
}

func siteOf(t *testing.T, c *peer.Cluster) *site {
	c.ClientOptions = []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond)}
	return &site{c, t}
}

func start(sites ...*site) {
	var nodes []peer.Node
	for _, s := range sites {
		nodes = append(nodes, s.Nodes...)
	}
	sites[0].Start(nodes...)
}

var lagText = regexp.MustCompile(`and (\d+) ms behind`)

// catchUp waits until a standby has no problems, and everything that its source has now.
func (s *site) catchUp() {
	s.t.Helper()
	began := time.Now()
	wait.For(s.t, "a complete copy", func() error {
		asked := time.Since(began)
		out, err := peer.Check(s.Command("standby status"), 0, "ms behind", "took in the last")
		if err == nil {
			if lag, _ := time.ParseDuration(lagText.FindStringSubmatch(out)[1] + "ms"); lag > asked {
				err = errors.New(out)
			}
		}
		return err
	})
}

// read counts the committed values of a topic. It writes an end mark to each partition first.
func (s *site) read(topic string, partitions int32) map[string]int {
	s.t.Helper()
	c := s.Client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchMaxWait(100*time.Millisecond))
	defer c.Close()
	ctx, mark, values := s.Patient(), fmt.Sprint("end", time.Now().UnixNano()), map[string]int{}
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
	s.Configure(s.Nodes[0], properties...)
}

func (s *site) addLinkTo(n peer.Node, protocol, listens, advertised string) {
	s.Configure(n,
		fmt.Sprintf("listeners=PLAINTEXT://%s,LINK://%s,CONTROLLER://%s", n.Addr(), listens, n.Controller()),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,LINK://%s", n.Addr(), advertised),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LINK:"+protocol)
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
