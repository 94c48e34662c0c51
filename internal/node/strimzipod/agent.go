package strimzipod

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/monitor"
)

// The addresses of Strimzi's agent.
const (
	ProbeAddress    = "127.0.0.1:8080"
	OperatorAddress = ":8443"
)

const (
	// timeout is how long the operator waits for an answer.
	timeout = 10 * time.Second
	// maxConnections keeps strangers from using up the node's descriptors. It is a guess.
	maxConnections = 32
)

// Agent takes the place of Strimzi's agent in the JVM.
type Agent struct {
	Broker bool // the node has the broker role

	progress atomic.Pointer[func() monitor.Progress]
	servers  []*http.Server
	serving  sync.WaitGroup
}

// Following is node.Options.Following.
func (a *Agent) Following(progress func() monitor.Progress) { a.progress.Store(&progress) }

// Listen serves an address, and returns it with its port. secure may be nil.
func (a *Agent) Listen(address string, secure *tls.Config) (string, error) {
	host, _, _ := net.SplitHostPort(address) // net.Listen reports a bad address
	l, err := net.Listen(config.ListenNetwork(host, os.Getenv), address)
	if err != nil {
		return "", err
	}
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	routes := http.NewServeMux()
	routes.HandleFunc("GET /v1/ready/", a.ready)
	routes.HandleFunc("GET /v1/broker-state/", a.brokerState)
	s := &http.Server{
		Handler: routes, ReadTimeout: timeout, WriteTimeout: timeout, MaxHeaderBytes: 16 << 10,
		ErrorLog:  log.New(io.Discard, "", 0), // a failed handshake is the client's to report
		ConnState: new(connections).track,
	}
	a.servers = append(a.servers, s)
	a.serving.Go(func() { _ = s.Serve(l) }) // it returns after Close
	return l.Addr().String(), nil
}

// connections has the open connections of a port, oldest first.
type connections struct {
	mu   sync.Mutex
	open []net.Conn
}

// track enforces maxConnections by closing the oldest connection. If it refused the newest one,
// idle clients could make a probe fail.
func (cs *connections) track(c net.Conn, state http.ConnState) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	switch state {
	case http.StateNew:
		cs.open = append(cs.open, c)
		if len(cs.open) > maxConnections {
			oldest := cs.open[0]
			if secure, ok := oldest.(*tls.Conn); ok {
				oldest = secure.NetConn() // TLS would wait to send its last record
			}
			_ = oldest.Close() // only fails if it is closed already
			cs.open = slices.Delete(cs.open, 0, 1)
		}
	case http.StateClosed:
		cs.open = slices.DeleteFunc(cs.open, func(o net.Conn) bool { return o == c })
	}
}

// Close closes all ports and connections.
func (a *Agent) Close() {
	for _, s := range a.servers {
		_ = s.Close()
	}
	a.serving.Wait()
}

// ready asks for less than /readyz. The operator waits for each pod before it restarts the next
// one, so a controller that waited for a leader would stall the roll that repairs the quorum.
func (a *Agent) ready(w http.ResponseWriter, _ *http.Request) {
	switch progress := a.progress.Load(); {
	case progress == nil:
		http.Error(w, "the node has not opened its metadata log", http.StatusServiceUnavailable)
	case a.Broker && (*progress)().State < lifecycle.Running:
		http.Error(w, "the broker is starting", http.StatusServiceUnavailable)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// brokerState keeps the operator from restarting a broker that is recovering its logs.
func (a *Agent) brokerState(w http.ResponseWriter, _ *http.Request) {
	if !a.Broker {
		http.Error(w, "this node is not a broker", http.StatusNotFound)
		return
	}
	var p monitor.Progress
	if progress := a.progress.Load(); progress != nil {
		p = (*progress)()
	}
	answer := map[string]any{"brokerState": p.State}
	if p.State == lifecycle.Recovery {
		answer["recoveryState"] = map[string]int64{"remainingLogsToRecover": p.LogsToRecover, "remainingSegmentsToRecover": p.SegmentsToRecover}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the client has left
}
