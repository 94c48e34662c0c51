package node

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops/logging"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
)

// controllerSide is the part of a node that exists only with the controller role.
type controllerSide struct {
	n           *Node
	loop        *controllerloop.Loop
	incarnation kafka.UUID
	bootstrap   []controller.Record
	watch       *brokerWatch

	mu      sync.Mutex // guards the registration's state
	asking  bool
	askedAt time.Time
	again   *time.Timer // the next attempt to register
	closed  bool
}

// registerAgain is the minimum interval between a controller's attempts to register.
const registerAgain = time.Second

func (n *Node) startController(context.Context) error {
	records, source, ok, err := raftloop.ReadBootstrap(n.opts.FS, n.static.MetadataLogDir)
	if err != nil {
		return err
	}
	c := &controllerSide{n: n, incarnation: randomUUID(), watch: newBrokerWatch(n)}
	for _, value := range records {
		r, version, err := schema.ReadFramed(schema.LogMetadata, value)
		if err != nil {
			return err
		}
		c.bootstrap = append(c.bootstrap, controller.Record{Message: r, Version: version})
	}
	if ok {
		n.log.Debug("read the first checkpoint", "file", source, "records", len(records))
	}
	o := controller.OptionsOf(n.static)
	o.ClusterID, o.Rand, o.Incarnation = n.identity.clusterID, newRand(), c.incarnation
	o.KRaftVersion = func() int16 { return n.quorum.Status().KRaftVersion }
	o.CheckKRaftVersion = n.quorum.CheckKRaftVersion
	for _, v := range n.static.Voters {
		o.QuorumNodes = append(o.QuorumNodes, kafka.BrokerID(v.ID))
	}
	c.loop = controllerloop.New(controllerloop.Options{
		Controller: o, Log: n.quorum, Logger: logging.Named(n.log, logging.Controller), Ask: n.askBroker, Fatal: n.fail,
	})
	c.loop.Start()
	n.control = c
	return n.server.Serve(n.static.ControllerListenerNames...)
}

func (n *Node) stopController(context.Context) error {
	c := n.control
	c.mu.Lock()
	if c.closed = true; c.again != nil {
		c.again.Stop()
	}
	c.mu.Unlock()
	c.loop.Close()
	return nil
}

// follow notifies the controller of committed records and leader changes. The loader receives the
// records first.
func (c *controllerSide) follow(cb *raftloop.Callbacks) {
	commit := cb.Commit
	cb.Commit = func(b raftloop.Batch) {
		commit(b)
		c.loop.Committed(b.LastOffset)
	}
	cb.Leader = func(l raftloop.LeaderChange) {
		to := controllerloop.Leadership{Epoch: l.Epoch, Local: l.Local}
		if l.Local {
			to.Image, to.InTransaction = c.n.loader.committed()
			to.Bootstrap, to.NextOffset = c.bootstrap, c.n.quorum.Status().LogEnd
		}
		c.loop.Lead(to)
		if l.Local {
			c.watch.lead()
		}
	}
}

// applied handles a new image: it watches the image's brokers, and registers this controller if
// necessary.
func (c *controllerSide) applied(image *metadata.Image) {
	c.watch.applied(image)
	c.register(image)
}

// register registers this controller with the active one, as soon as the cluster's metadata.version
// supports the record for it (KIP-919).
func (c *controllerSide) register(image *metadata.Image) {
	if image.MetadataVersion().Facts().RegisterControllerRecordVersion < 0 {
		return
	}
	now := time.Now()
	c.mu.Lock()
	r := image.Controller(c.n.id)
	if r != nil && r.Incarnation == c.incarnation || c.asking || now.Sub(c.askedAt) < registerAgain {
		c.mu.Unlock()
		return
	}
	c.asking, c.askedAt = true, now
	c.mu.Unlock()

	req := kmsg.NewPtrControllerRegistrationRequest()
	req.ControllerID, req.IncarnationID = int32(c.n.id), c.incarnation
	for _, e := range c.n.static.AdvertisedController {
		l := kmsg.NewControllerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Listener, c.n.advertisedHost(e), c.n.boundPort(e), protocolNumbers[e.Protocol]
		req.Listeners = append(req.Listeners, l)
	}
	for _, f := range supportedFeatures(c.n.static.Bool("unstable.feature.versions.enable")) {
		rf := kmsg.NewControllerRegistrationRequestFeature()
		rf.Name, rf.MinSupportedVersion, rf.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, rf)
	}
	c.n.askController(req, c.n.static.Millis("controller.quorum.request.timeout.ms"), func(m kmsg.Response, err error) {
		if resp, ok := m.(*kmsg.ControllerRegistrationResponse); ok && err == nil {
			err = kerr.ForCode(resp.ErrorCode)
		}
		if err != nil {
			c.n.log.Debug("controller is not registered yet", "error", err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.asking = false; !c.closed {
			// Check again later because there may be no further image. This does nothing if the
			// registration has arrived in the image by then.
			c.again = time.AfterFunc(registerAgain, func() { c.register(c.n.Image()) })
		}
	})
}

// controllerAPI returns the dependencies of the handlers of controller listeners.
func (n *Node) controllerAPI() *api.Controller {
	return &api.Controller{
		ID: n.id, ClusterID: n.identity.clusterID, Image: n.Image, Config: n.Config,
		Decide: func(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) {
			n.control.loop.Decide(req, x, deadline, done)
		},
		Raft: func(listener string, req kmsg.Request, respond func(kmsg.Response)) {
			n.quorum.Handle(listener, req, respond)
		},
		Leader:         func() kafka.BrokerID { return n.quorum.Status().Leader },
		Authorize:      n.authorizer.forHandlers(),
		Loaded:         n.authorizer.checkLoaded,
		Quotas:         n.quotas,
		Loggers:        n.opts.Loggers,
		RequestTimeout: n.static.Millis("request.timeout.ms"),
	}
}
