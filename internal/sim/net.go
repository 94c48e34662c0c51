package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// NetConfig sets the faults of the network. The fractions are probabilities from 0 to 1.
type NetConfig struct {
	MinDelay, MaxDelay time.Duration
	// SlowDelay is the maximum additional delay of a slow packet, and Slow is the fraction of
	// packets that are slow. Together they give the delays a heavy tail.
	SlowDelay time.Duration
	Slow      float64
	// Drop is the fraction of packets that are lost. Since they are retransmitted later, they delay
	// everything behind them on the same connection.
	Drop float64
	// Reset is the fraction of requests that break their connection. The server may or may not have
	// received such a request.
	Reset float64
	// Refuse is the fraction of connection attempts that are refused although the server is
	// listening.
	Refuse float64
	// Tear is the fraction of requests and responses during which the connection breaks, at any
	// byte. Everything that was sent before still arrives.
	Tear float64
	// Repeat is the fraction of the quorum's requests that arrive a second time, on another
	// connection and after later requests.
	Repeat float64
}

// direction identifies the traffic from one machine to another.
type direction struct{ from, to kafka.BrokerID }

// port is a listener of a machine.
type port struct {
	host     kafka.BrokerID
	listener string
}

// blockage lets new connections fail with err.
type blockage struct {
	until time.Time
	err   error
}

// Net simulates connections between machines. It behaves like TCP: data arrives in order, complete
// or not at all, and lost packets are retransmitted.
type Net struct {
	w       *World
	cfg     NetConfig
	stats   map[string]int
	cut     map[direction]bool // directions that carry nothing now
	blocked map[port]blockage
	hosts   map[kafka.BrokerID]host
	open    []*conn // in the order in which they were made
	dialed  int     // the number of connections so far
	// strict contains the servers that, like Kafka's, don't read a request until they have
	// responded to the previous one. Other servers respond in order as well, but read ahead.
	strict map[kafka.BrokerID]bool
	// sending is called before a request is sent.
	sending func(c *conn, key int16)
	// received is called before a request is handled. If it returns a function, that function is
	// called with the body of the response.
	received func(s *serverConn, r *rpc.Request, made time.Time) func(body []byte)
}

// host is a machine with at most one process.
type host interface {
	// listener returns the APIs that the process serves on the named listener, or nil if it isn't
	// listening there.
	listener(name string) *rpc.Table
	// power reports whether the machine has power. A machine without power doesn't even refuse
	// connections.
	power() bool
	process() int // the number of starts so far, which identifies the current process
	clock() time.Time
	// perform runs f in the given process, either now or, if the process is paused, later. If the
	// process has exited, f never runs.
	perform(process int, f func())
}

// The errors with which a request can fail.
var (
	errDisconnected = errors.New("the other side closed the connection")
	errDropped      = errors.New("this side closed the connection")
	errTimeout      = errors.New("timed out waiting for a response")
	errRefused      = errors.New("connection refused")
)

// NewNet returns a network without machines. It counts its faults in stats.
func NewNet(w *World, cfg NetConfig, stats map[string]int) *Net {
	allow := func(name string, fraction *float64) {
		if *fraction > 0 && !w.Fault(name) {
			*fraction = 0
		}
	}
	allow("slow", &cfg.Slow)
	allow("drop", &cfg.Drop)
	allow("reset", &cfg.Reset)
	allow("refuse", &cfg.Refuse)
	allow("tear", &cfg.Tear)
	allow("repeat", &cfg.Repeat)
	return &Net{w: w, stats: stats, cfg: cfg, cut: make(map[direction]bool), blocked: make(map[port]blockage), hosts: make(map[kafka.BrokerID]host), strict: make(map[kafka.BrokerID]bool)}
}

// Heal ends all network faults, leaving only the normal delays.
func (n *Net) Heal() {
	clear(n.cut)
	clear(n.blocked)
	n.cfg = NetConfig{MinDelay: n.cfg.MinDelay, MaxDelay: n.cfg.MaxDelay}
}

// Cut blocks the traffic in one direction if cut is true, and restores it otherwise.
func (n *Net) Cut(from, to kafka.BrokerID, cut bool) { n.cut[direction{from, to}] = cut }

// block lets new connections to a port fail with err for some time. If reset is set, it also closes
// the open ones.
func (n *Net) block(p port, d time.Duration, reset bool, err error) {
	n.w.Log("%v is blocked for %v: %v; reset %v", p, d, err, reset)
	if until := n.w.Now.Add(d); until.After(n.blocked[p].until) {
		n.blocked[p] = blockage{until, err}
	}
	for _, c := range slices.Clone(n.open) {
		if reset && p == (port{c.client.to, c.client.listener}) && c.server != nil && !c.server.closed && n.hosts[p.host].power() {
			c.server.hangUp()
		}
	}
}

// ended closes the connections of a process that has exited. If the machine still has power, the
// other side notices immediately. Otherwise the other side notices when it sends something after
// the machine is back.
func (n *Net) ended(id kafka.BrokerID, power bool) {
	kept := n.open[:0]
	for _, c := range n.open {
		switch {
		case c.broken:
			continue
		case c.client.from == id:
			c.clientGone(power)
			continue
		case c.client.to == id && power:
			c.server.end()
			c.down.send(func() { c.client.lost(c, errDisconnected) })
		}
		kept = append(kept, c)
	}
	clear(n.open[len(kept):])
	n.open = kept
}

// tear decides whether the connection breaks during a message, and returns the part that arrives.
//
// Packages server and peer drop an incomplete frame, but they don't run here. The callers check the
// second line of defense instead: the decoders don't mistake a part for a message.
func (n *Net) tear(body []byte) (part []byte, torn bool) {
	if n.cfg.Tear == 0 || len(body) == 0 {
		return nil, false
	}
	r := n.w.Rand("tears")
	if r.Float64() >= n.cfg.Tear {
		return nil, false
	}
	return slices.Clip(body[:r.IntN(len(body))]), true
}

// pipe returns a new direction of a connection.
func (n *Net) pipe(from, to kafka.BrokerID) pipe {
	return pipe{n: n, way: direction{from, to}, rand: n.w.Rand(fmt.Sprintf("net %d>%d", from, to))}
}

// pipe is one direction of a connection.
type pipe struct {
	n      *Net
	way    direction
	rand   *rand.Rand // of this direction
	queue  []packet
	last   time.Time // when the newest packet arrives
	again  int       // how often the oldest packet was lost
	closed bool
}

type packet struct {
	at time.Time
	f  func()
}

// retransmit is TCP's retransmission timeout.
var retransmit = backoff.Backoff{First: 200 * time.Millisecond, Max: 3200 * time.Millisecond}

// hold delays everything sent from now on until at least d has passed.
func (p *pipe) hold(d time.Duration) {
	if at := p.n.w.Now.Add(d); at.After(p.last) {
		p.last = at
	}
}

// send runs f at the other end, once everything sent earlier has arrived.
func (p *pipe) send(f func()) {
	cfg := &p.n.cfg
	r := p.rand
	d := cfg.MinDelay + time.Duration(r.Int64N(int64(cfg.MaxDelay-cfg.MinDelay)+1))
	if r.Float64() < cfg.Slow {
		d += time.Duration(r.Int64N(int64(cfg.SlowDelay) + 1))
	}
	if at := p.n.w.Now.Add(d); at.After(p.last) {
		p.last = at
	}
	p.queue = append(p.queue, packet{p.last, f})
	if len(p.queue) == 1 {
		p.n.w.At(p.last, p.deliver)
	}
}

func (p *pipe) deliver() {
	if p.closed {
		return
	}
	r := p.rand
	if p.n.cut[p.way] || r.Float64() < p.n.cfg.Drop {
		p.n.w.After(retransmit.Pause(p.again), p.deliver)
		p.again++
		return
	}
	f := p.queue[0].f
	p.queue = slices.Delete(p.queue, 0, 1)
	p.again = 0
	if len(p.queue) > 0 {
		p.n.w.At(p.queue[0].at, p.deliver)
	}
	f()
}
