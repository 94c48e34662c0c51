package node

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops"
	"github.com/highwater/highwater/internal/ops/logging"
	"github.com/highwater/highwater/internal/transport/meter"
)

// monitor answers the requests of the HTTP listener. The listener is up while the node starts and
// stops, so that a long recovery doesn't look like a dead process.
type monitor struct {
	n        *Node
	settings *config.HTTP    // nil without an HTTP listener, like the next two
	requests *meter.Requests // updated by the server
	server   *ops.Server
	idle     ops.Idle
	sessions sync.Map // the *api.Sessions of each broker listener, by name

	// Requests may use Node.quorum and Node.loader once hasQuorum is set, and the replicas and
	// disks once hasLogs is set.
	hasQuorum, hasLogs atomic.Bool
	started, stopping  atomic.Bool
}

func (m *monitor) init(n *Node) (err error) {
	m.n = n
	if m.settings, err = n.static.HTTP(); m.settings != nil {
		m.requests = new(meter.Requests)
	}
	return err
}

func (m *monitor) start(context.Context) (err error) {
	if m.settings == nil {
		return nil
	}
	m.server, err = ops.Listen(ops.Options{
		HTTP: *m.settings, Log: logging.Named(m.n.log, logging.HTTP), MaxConnections: m.n.descriptors().http,
		Probes:    map[string]ops.Question{"/livez": check(m.liveness), "/readyz": check(m.readiness)},
		Questions: m.questions(),
		Metrics:   m.scrape,
	})
	if err != nil {
		return &StartError{Class: config.ConfigException, Text: fmt.Sprintf("highwater.http.listener: %v", err), Err: err}
	}
	m.n.log.Info("serving health and metrics", "address", m.server.Addr(), "tls", m.settings.TLS, "users", len(m.settings.Users))
	return nil
}

func (m *monitor) stop(context.Context) error {
	if m.server == nil {
		return nil
	}
	return m.server.Close()
}

// HTTPAddr returns the address of the HTTP listener, or "" if there is none.
func (n *Node) HTTPAddr() string {
	if n.monitor.server == nil {
		return ""
	}
	return n.monitor.server.Addr()
}

// verdict is the answer to a health check.
type verdict struct {
	OK       bool     `json:"ok"`
	Problems []string `json:"problems,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// check makes a question from a function that returns a problem or "".
func check(problem func() string) ops.Question {
	return func(context.Context, url.Values) (any, bool, error) {
		if p := problem(); p != "" {
			return verdict{Problems: []string{p}}, false, nil
		}
		return verdict{OK: true}, true, nil
	}
}

func (m *monitor) liveness() string {
	if m.n.life.Err() != nil {
		return "the node has failed; see its log"
	}
	return ""
}

// readiness returns why the node can't do its work, or "". A running broker stays ready without a
// controller. It still serves clients then, and all brokers would drop out at the same time.
func (m *monitor) readiness() string {
	switch {
	case m.stopping.Load() || m.n.life.Err() != nil:
		return "the node is stopping"
	case !m.started.Load():
		return cmp.Or(m.staleness(), "the node is starting")
	case m.n.broker == nil:
		return m.staleness()
	}
	if b := m.n.Image().Broker(m.n.id); b == nil || b.Fenced {
		return "the broker is fenced"
	}
	return ""
}

// staleness returns why the node's image may not show the current state of the cluster, or "".
func (m *monitor) staleness() string {
	if !m.hasQuorum.Load() {
		return "the node is opening its metadata log"
	}
	switch s := m.n.quorum.Status(); {
	case !m.n.watch.leads(s) || s.MajorityGone:
		return "the node has no contact with an active controller"
	case s.CatchingUp || s.Current == 0 || m.n.Image().Provenance().Offset+1 < s.Current:
		return "the node is catching up with the metadata log"
	}
	return ""
}

// health judges the whole cluster. A problem affects clients. A warning means less redundancy, and
// only fails the check with the parameter strict.
func (m *monitor) health(_ context.Context, query url.Values) (any, bool, error) {
	var v verdict
	if p := m.staleness(); p != "" {
		v.Problems = append(v.Problems, p)
	}
	note := func(to *[]string, what string, n int64) {
		if n > 0 {
			*to = append(*to, fmt.Sprintf("%s: %d", what, n))
		}
	}
	c := countCluster(m.n.Config(), m.n.Image())
	if c.active == 0 {
		v.Problems = append(v.Problems, "no broker is active")
	}
	note(&v.Problems, "partitions without a leader", c.offline)
	note(&v.Problems, "partitions below min.insync.replicas", c.underMinISR)
	note(&v.Warnings, "under-replicated partitions", c.underReplicated)
	note(&v.Warnings, "fenced brokers", c.fenced)
	note(&v.Warnings, "offline log directories of this node", m.offlineDirs())
	strict := query.Has("strict") && query.Get("strict") != "false"
	v.OK = len(v.Problems) == 0 && (!strict || len(v.Warnings) == 0)
	return v, v.OK, nil
}

// clusterCounts contains the numbers of brokers and partitions in certain states.
type clusterCounts struct {
	active, fenced, shuttingDown                        int64
	offline, underMinISR, underReplicated, notPreferred int64
}

func countCluster(settings *config.Broker, image *metadata.Image) (c clusterCounts) {
	for b := range image.Brokers() {
		c.active += oneIf(!b.Fenced)
		c.fenced += oneIf(b.Fenced)
		c.shuttingDown += oneIf(b.ShuttingDown)
	}
	for t := range image.Topics() {
		minISR := 0 // only looked up if a replica is missing
		for _, p := range t.Partitions() {
			c.notPreferred += oneIf(p.Leader != p.PreferredLeader())
			if p.Leader == kafka.NoBroker {
				c.offline++
			} else if len(p.ISR) < len(p.Replicas) {
				if minISR == 0 {
					minISR = topicConfig(settings, image, t.Name).MinISR
				}
				c.underMinISR += oneIf(len(p.ISR) < minISR)
				c.underReplicated += oneIf(len(p.ISR) < len(p.Replicas)-len(p.Adding))
			}
		}
	}
	return c
}

func oneIf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
