//go:build integration

package backup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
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
	s := &site{peer.NewCluster(t, nodes, o), t}
	s.ClientOptions = []kgo.Opt{
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
	}
	return s
}

func startSite(t *testing.T, nodes int, o peer.Options) *site {
	s := newSite(t, nodes, o)
	s.Start()
	return s
}

// newStore returns the option that names an empty store.
func newStore(t *testing.T) string { return " --store file://" + t.TempDir() }

func file(t *testing.T, lines ...string) string {
	name := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600))
	return name
}

// create creates a topic, and waits until each node knows it. A backup may ask any of them.
func (s *site) create(topic string, partitions int, configs ...string) {
	s.t.Helper()
	s.Create(topic, partitions, configs...)
	s.Settle()
}

// expect checks the committed values of a topic.
func (s *site) expect(topic string, want ...string) {
	s.t.Helper()
	if got := s.Values(topic); !slices.Equal(got, want) {
		s.t.Fatalf("%s has %d values, want %d:\n%.40q\n%.40q", topic, len(got), len(want), got, want)
	}
}
