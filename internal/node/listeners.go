package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/transport/server"
)

// bind creates the handler tables and binds every listener's port to detect port conflicts right at
// startup. It does not accept connections yet.
func (n *Node) bind(ctx context.Context) error {
	if n.broker != nil {
		n.broker.assemble(n)
	}
	c, shares := n.static, n.descriptors()
	n.log.Info("limiting connections to the file descriptors that the logs don't need", "broker", shares.broker, "controller", shares.controller)
	cfg := server.Config{
		MaxRequestBytes: int32(c.SocketRequestMaxBytes()),
		QueuedBytes:     n.budgets().Requests,
		WorkBytes:       [...]int64{rpc.Decoded: n.budgets().Decoded, rpc.Answer: n.budgets().Answers},
		MaxMemory:       n.budgets().MaxMemory,
		Conversions:     n.budgets().Conversions,
		SendBuffer:      socketBuffer(c, "socket.send.buffer.bytes", c.SocketSendBufferBytes()),
		ReceiveBuffer:   socketBuffer(c, "socket.receive.buffer.bytes", c.SocketReceiveBufferBytes()),
		Progress:        &n.served,
		Clients:         n.clients,
		Backlog:         c.SocketListenBacklogSize(),
		IdleTime:        c.ConnectionsMaxIdle(),
		Limits:          connectionLimits(c),
		Requests:        n.monitor.Requests(),
		SlowRequest:     c.HighwaterSlowRequest(),
		RequestLog:      logging.Named(n.log, logging.Requests),
		RequestLevel:    n.opts.Loggers.Level(logging.Requests),
		Processors:      n.gates.Processors,
		Handshakes:      n.gates.Handshakes,
		QuotaWindow:     clientWindow(c),

		FailedLoginDelay: c.ConnectionFailedAuthenticationDelay(),
		IsFromNode:       n.isFromNode,

		BrokerDescriptors: shares.broker, ControllerDescriptors: shares.controller,
	}
	if n.broker != nil && len(c.LogDirs) > 1 && cfg.QueuedBytes > 0 {
		n.broker.memory = admission.NewMemoryShares(c.LogDirs, cfg.QueuedBytes, time.Sleep)
	}
	if n.telemetry.Handlers != nil {
		cfg.Closed = n.telemetry.Handlers.Disconnected
	}
	for _, e := range c.Listeners {
		l := n.listener(e)
		if err := n.protect(c, &l); err != nil {
			return err
		}
		cfg.Listeners = append(cfg.Listeners, l)
	}
	for _, e := range append(slices.Clone(c.AdvertisedBroker), c.AdvertisedController...) {
		if e.Host == "" && n.hostName == "" {
			var err error
			if n.hostName, err = server.HostName(ctx); err != nil {
				return fmt.Errorf("look up this machine's host name for listener %s; set advertised.listeners to avoid this: %w", e.Listener, err)
			}
		}
	}
	s, err := server.New(cfg, logging.Named(n.log, logging.Server))
	if err != nil {
		return err
	}
	n.server = s
	if err := s.Listen(ctx); err != nil {
		n.server = nil
		var taken *server.InUseError
		if errors.As(err, &taken) {
			return &StartError{
				Class: "org.apache.kafka.common.KafkaException", Fatal: "Unable to start acceptor for " + taken.Listener,
				Text: fmt.Sprintf("Socket server failed to bind to %s: Address already in use.", taken.Address),
				Hint: fmt.Sprintf("Stop the process that listens there, or give %s another port in listeners.", taken.Listener),
				Err:  err,
			}
		}
		return err
	}
	return nil
}

// protect sets up a listener's TLS and SASL. The handshake of a standby's broker must not make a
// client give up, because the primary may accept it.
func (n *Node) protect(c *config.Broker, l *server.Listener) error {
	if err := n.security.protect(c, l); err != nil || l.Wrap == nil || l.Controller {
		return err
	}
	l.Wrap = n.security.keeper.Current(l.Name).QuietWhile(func() bool { return !n.broker.replicas.Serving() })
	return nil
}

// memoryShortage implements api.Broker.MemoryShortage. The handlers are built before the server.
func (n *Node) memoryShortage() (admission.MemoryShortage, bool) { return n.server.MemoryShortage() }

func (n *Node) conversionShortage() (admission.MemoryShortage, bool) {
	return n.server.ConversionShortage()
}

// socketBuffer returns the configured size of a socket buffer. Without one, the kernel adapts the
// size to the traffic. Kafka's default of 100 KB would interrupt a large transfer many times.
func socketBuffer(c *config.Broker, key string, size int) int {
	if _, set := c.Static(key); set {
		return size
	}
	return -1
}

// listener returns the server listener for one entry of the listeners property, including its
// handler table.
func (n *Node) listener(e config.Endpoint) server.Listener {
	table := func(kind api.Listener, routes []api.Route) *rpc.Table {
		t := api.NewTable(kind, n.static.UnstableAPIVersionsEnable(), routes...)
		if n.static.HighwaterOldClientsEnable() {
			api.ServeOldVersions(t)
		}
		api.Trace(t, kind)
		return t
	}
	versions := func(compare bool) *api.APIVersions {
		return &api.APIVersions{ClusterID: n.dirs.identity.clusterID, NodeID: n.id, Compare: compare, Features: n.features}
	}
	l := server.Listener{Name: e.Listener, Host: e.Host, Port: e.Port, Controller: n.isControllerListener(e.Listener), Protected: e.Listener == n.static.InterBrokerListener}
	if l.Controller {
		h := n.controllerAPI()
		v := versions(false)
		h.Table = table(api.ControllerListener, h.Routes(v.Handle))
		v.Table, l.Table = h.Table, h.Table
		return l
	}
	v := versions(true)
	b := n.brokerAPI()
	n.monitor.SetSessions(e.Listener, b.Sessions)
	groups := &api.Groups{Broker: b, Shards: n.broker.coordinators.groups, Lags: n.broker.lags}
	txns := &api.Transactions{Broker: b, Shards: n.broker.coordinators.txns, Groups: n.broker.coordinators.groups}
	shares := &api.Shares{Broker: b, Shards: n.broker.coordinators.shares, Set: n.broker.coordinators.sharing}
	v.Greet = b.Greet
	b.Rolling = n.broker.redirect.rolling
	v.Pair = b.Pair
	l.HidesRefusal = b.HidesRefusal
	routes := slices.Concat(n.broker.redirect.observe(b.Routes(v.Handle)), groups.Routes(), txns.Routes(), shares.Routes(), n.telemetry.Handlers.Routes())
	l.Table = table(api.BrokerListener, n.quotas.Timed(b.Hinted(b.Signposted(routes))))
	v.Table = l.Table
	return l
}

func (n *Node) unbind(ctx context.Context) error {
	drain, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	return n.server.Stop(drain)
}

// boundPort returns an endpoint's port. If the configured port is 0, this is the one that the
// operating system chose.
func (n *Node) boundPort(e config.Endpoint) uint16 {
	if e.Port == 0 {
		if a, ok := n.server.Addr(e.Listener); ok {
			return a.Port()
		}
	}
	return uint16(e.Port)
}

// advertisedHost returns the host that other nodes and clients should use for an endpoint. It is
// this machine's name if the endpoint listens on all addresses and advertises no other name.
func (n *Node) advertisedHost(e config.Endpoint) string {
	if e.Host == "" {
		return n.hostName
	}
	return e.Host
}

func connectionLimits(c *config.Broker) server.Limits {
	l := server.Limits{
		Connections:   c.MaxConnections(),
		PerIP:         c.MaxConnectionsPerIP(),
		PerIPOverride: make(map[string]int),
		CreationRate:  c.MaxConnectionCreationRate(),
		Listeners:     make(map[string]server.ListenerLimits),
	}
	for _, e := range c.Listeners {
		l.Listeners[e.Listener] = server.ListenerLimits{
			Connections: listenerLimit(c, e.Listener, "max.connections"), CreationRate: listenerLimit(c, e.Listener, "max.connection.creation.rate"),
		}
	}
	if l.PerIP == 0 {
		l.PerIP = -1 // in Kafka, 0 only allows the addresses with an override
	}
	for host, most := range c.MaxConnectionsPerIPOverrides() {
		l.PerIPOverride[host] = int(most)
	}
	return l
}

// listenerLimit returns the value of listener.name.X.key, or 0 if it is not set. In that case, the
// key's own value limits all listeners together.
func listenerLimit(c *config.Broker, listener, key string) int {
	if _, ok := c.WithPrefix("listener.name." + strings.ToLower(listener) + ".")[key]; !ok {
		return 0
	}
	v, err := c.ForListener(listener, key)
	if err != nil { // only possible for values from the file, because dynamic values were checked
		return 0
	}
	return int(v.Int)
}

// features returns the features for ApiVersions responses.
func (n *Node) features() api.Features {
	image := n.Image()
	f := api.Features{Epoch: image.Provenance().Offset, Migrates: n.static.Migrates()}
	for _, s := range supportedFeatures(n.static.UnstableFeatureVersionsEnable()) {
		lo := s.Min
		if s.Name != "metadata.version" && lo > 0 {
			lo = 0
		}
		f.Supported = append(f.Supported, api.SupportedFeature{Name: s.Name, Min: lo, Max: s.Max})
	}
	for name, level := range image.Features() {
		f.Finalized = append(f.Finalized, api.FinalizedFeature{Name: name, Level: level})
	}
	if level := n.quorum.Status().KRaftVersion; level > 0 { // stored in the quorum's own records
		f.Finalized = append(f.Finalized, api.FinalizedFeature{Name: metadata.KRaftVersionFeature, Level: level})
	}
	return f
}
