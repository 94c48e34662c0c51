//go:build integration

package growth

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var profiles = flag.String("profiles", "", "a directory for the first node's metrics and profiles")

// cluster is a running cluster whose nodes serve metrics.
type cluster struct {
	*peer.Cluster
	t     *testing.T
	admin *kgo.Client
	ports []int // of the HTTP listeners
}

func start(t *testing.T, nodes int, properties ...string) *cluster {
	c := configure(t, nodes, properties...)
	c.start()
	return c
}

func configure(t *testing.T, nodes int, properties ...string) *cluster {
	c := &cluster{t: t, Cluster: peer.NewCluster(t, nodes, peer.Options{Software: peer.Highwater, Properties: properties})}
	c.ClientOptions = []kgo.Opt{
		kgo.MetadataMinAge(200 * time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	var err error
	c.ports, err = freeport.Find(nodes)
	must.Succeed(t, err)
	for i, n := range c.Nodes {
		c.Configure(n, fmt.Sprint("highwater.http.listener=http://127.0.0.1:", c.ports[i]))
	}
	return c
}

func (c *cluster) start() {
	c.Start()
	c.Settle()
	c.admin = c.Client(kgo.WithContext(c.t.Context()))
}

func (c *cluster) create(topics ...kmsg.CreateTopicsRequestTopic) error {
	return peer.EnsureTopics(c.t.Context(), c.admin, topics...)
}

func (c *cluster) get(n peer.Node, path string) []byte {
	c.t.Helper()
	resp, err := (&http.Client{Timeout: wait.Patience}).Get(fmt.Sprintf("http://127.0.0.1:%d%s", c.ports[n.ID()-1], path))
	must.Succeed(c.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s of node %d: %s, %v", path, n.ID(), resp.Status, err)
	}
	return body
}

// figures are measurements by their name and unit.
type figures map[string]float64

// scrape returns the metrics without labels, and the number of all series.
func (c *cluster) scrape(n peer.Node) (_ figures, series float64) {
	metrics := figures{}
	for line := range strings.Lines(string(c.get(n, "/metrics"))) {
		if line[0] == '#' {
			continue
		}
		series++
		if name, value, _ := strings.Cut(line, " "); !strings.Contains(name, "{") {
			var err error
			metrics[name], err = strconv.ParseFloat(strings.TrimSpace(value), 64)
			must.Succeed(c.t, err)
		}
	}
	return metrics, series
}

// usage returns a node's CPU seconds and resident megabytes. A scrape would change both.
func (c *cluster) usage(n peer.Node) (cpu, memory float64) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	must.Succeed(c.t, err)
	field := func(number int) float64 { // as in proc(5)
		v, err := strconv.ParseFloat(strings.Fields(string(stat))[number-1], 64)
		must.Succeed(c.t, err)
		return v
	}
	return (field(14) + field(15)) / 100, field(24) * float64(os.Getpagesize()) / 1e6
}

func (c *cluster) saveProfiles(name string) {
	if *profiles == "" {
		return
	}
	var p struct {
		Goroutines string
		Heap       []byte
	}
	must.Succeed(c.t, json.Unmarshal(c.get(c.Nodes[0], "/profiles"), &p))
	must.Succeed(c.t, os.MkdirAll(*profiles, 0o755))
	for suffix, content := range map[string][]byte{".heap": p.Heap, ".goroutines": []byte(p.Goroutines), ".metrics": c.get(c.Nodes[0], "/metrics")} {
		must.Succeed(c.t, os.WriteFile(filepath.Join(*profiles, name+suffix), content, 0o644))
	}
}
