package observe

// The port of an agent has only what the agent would find in Kafka: the MBeans, under Kafka's exact
// names, and the metrics of the process. Package agents decides which ports there are.

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

// Metrics writes all metrics of a node.
type Metrics func(context.Context, *Writer)

// Jolokia returns the handler for the port of Jolokia's agent.
func (m Metrics) Jolokia(p jolokia.Policy) *jolokia.Agent {
	return &jolokia.Agent{Started: started, Policy: p, Collect: func(ctx context.Context, b *jolokia.Beans) {
		m(ctx, &Writer{profile: mbeans, beans: b, forAgent: true})
	}}
}

// Each passes every attribute of every MBean to add.
func (m Metrics) Each(ctx context.Context, s *jolokia.Stream, add jolokia.AddFunc) {
	s.Begin(started, add)
	m(ctx, &Writer{profile: mbeans, beans: s, forAgent: true})
}

// NewAgentWriter returns a Writer with the names of Strimzi's metrics reporter. It writes the
// MBeans that are allowed, and the other families that are wanted. The name of an MBean consists
// of its domain, type and name, in lower case and with underscores.
func NewAgentWriter(to io.Writer, allowed, wanted func(name string) bool) *Writer {
	w := NewWriter(to, Reporter)
	w.forAgent, w.allowed, w.wanted = true, allowed, wanted
	return w
}

// adapt changes a family of MBeans for the port of an agent.
func (b Beans) adapt(f *Family, name string) *Family {
	if b.w.allowed != nil {
		f.dropped = !b.w.allowed(strings.ToLower(underscores.Replace(b.domain + "_" + b.typ + "_" + name)))
	}
	if b.w.forAgent && b.typ == "socket-server-metrics" {
		// Kafka has these for each network thread, and rules don't match them without the label.
		f.last = b.w.Label("networkProcessor", "0")
	}
	return f
}

func (s *Server) handleAgent(w http.ResponseWriter, r *http.Request) {
	if s.rebound(r) {
		http.Error(w, "without a password, this port doesn't answer to that host name; use localhost or an IP address, "+
			"or give the agent a password", http.StatusForbidden)
		return
	}
	s.limited(w, r, s.opts.Agent.ServeHTTP)
}
