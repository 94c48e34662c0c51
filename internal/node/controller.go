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
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
)

// controllerSide holds the parts of a node that exist only with the controller role.
type controllerSide struct {
	loop         *controllerloop.Loop
	bootstrap    []controller.Record
	registration *registration
}

func (n *Node) startController(context.Context) error {
	records, source, ok, err := raftloop.ReadBootstrap(n.opts.FS, n.static.MetadataLogDir)
	if err != nil {
		return err
	}
	c := &controllerSide{registration: &registration{shared: n.shared, request: n.controllerRegistration(), ask: n.askController}}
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
	o.ClusterID, o.Rand, o.Incarnation = n.dirs.identity.clusterID, newRand(), n.incarnation
	o.KRaftVersion = func() int16 { return n.quorum.Status().KRaftVersion }
	o.CheckKRaftVersion = n.quorum.CheckKRaftVersion
	o.Voters = n.voterIDs
	c.loop = controllerloop.New(controllerloop.Options{
		Controller: o, Log: n.quorum, Logger: logging.Named(n.log, logging.Controller), Ask: n.askBroker, Fatal: n.fail, Journal: n.journal,
	})
	c.loop.Start()
	n.monitor.SetController(&c.loop.Meters)
	n.control, n.appliers[stageController] = c, func(u *update) { c.registration.register(u.image) }
	n.appliers[stageSharing] = func(u *update) { c.loop.Share(u.image) }
	return n.server.Serve(n.static.ControllerListenerNames...)
}

func (n *Node) stopController(context.Context) error {
	n.control.registration.close()
	n.control.loop.Close()
	return nil
}

// leadController notifies the controller of a change of the quorum's leader.
func (n *Node) leadController(l raftloop.LeaderChange) {
	c, to := n.control, controllerloop.Leadership{Epoch: l.Epoch, Local: l.Local}
	if l.Local {
		to.Image, to.InTransaction = n.loader.committed()
		to.Bootstrap, to.NextOffset = c.bootstrap, n.quorum.Status().LogEnd
	}
	c.loop.Lead(to)
	if n.migration != nil {
		n.migration.Lead(l.Epoch, l.Local)
	}
}

// controllerAPI returns the dependencies of the handlers of controller listeners.
func (n *Node) controllerAPI() *api.Controller {
	return &api.Controller{
		ID: n.id, ClusterID: n.dirs.identity.clusterID, Image: n.Image, Config: n.Config,
		Decide: func(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error)) {
			n.control.loop.Decide(req, x, deadline, n.migration.watchRegistration(req, done))
		},
		Raft: func(listener string, req kmsg.Request, respond func(kmsg.Response)) {
			n.quorum.Handle(listener, req, respond)
		},
		Leader:         func() kafka.BrokerID { return n.quorum.Status().Leader },
		Migration:      n.migrationStatus,
		Authorize:      n.authorizer.forHandlers(),
		Loaded:         n.authorizer.checkLoaded,
		Quotas:         n.quotas,
		Observe:        n.observer(),
		Loggers:        n.opts.Loggers,
		Journal:        n.journal,
		RefusedStores:  n.security.refusedStores,
		Clients:        n.clients,
		BackUp:         n.backup.now,
		RequestTimeout: n.static.RequestTimeout(),
	}
}

// registration keeps this controller registered with the active one.
type registration struct {
	*shared
	request *kmsg.ControllerRegistrationRequest
	ask     func(kmsg.Request, time.Duration, func(kmsg.Response, error))

	mu      sync.Mutex // guards the fields below
	asking  bool
	askedAt time.Time
	again   *time.Timer // the next attempt
	closed  bool
}

// registerAgain is the minimum interval between a controller's attempts to register.
const registerAgain = time.Second

// controllerRegistration returns the registration of a new incarnation of this controller.
func (n *Node) controllerRegistration() *kmsg.ControllerRegistrationRequest {
	req := kmsg.NewPtrControllerRegistrationRequest()
	req.ControllerID, req.IncarnationID, req.ZkMigrationReady = int32(n.id), n.incarnation, n.static.Migrates()
	for _, e := range n.static.AdvertisedController {
		l := kmsg.NewControllerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Listener, n.advertisedHost(e), n.boundPort(e), protocolNumbers[e.Protocol]
		req.Listeners = append(req.Listeners, l)
	}
	features := append(supportedFeatures(n.static.UnstableFeatureVersionsEnable()), safeguard.Feature)
	if rack := n.static.BrokerRack(); rack != "" && !n.static.IsBroker {
		features = append(features, safeguard.RackFeature(rack))
	}
	for _, f := range features {
		rf := kmsg.NewControllerRegistrationRequestFeature()
		rf.Name, rf.MinSupportedVersion, rf.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, rf)
	}
	return req
}

// register registers this controller with the active one, as soon as the cluster's metadata.version
// supports the record for it (KIP-919).
func (r *registration) register(image *metadata.Image) {
	if image.MetadataVersion().Facts().RegisterControllerRecordVersion < 0 {
		return
	}
	now := time.Now()
	r.mu.Lock()
	known := image.Controller(r.id)
	if (known != nil && known.Incarnation == r.request.IncarnationID) || r.asking || now.Sub(r.askedAt) < registerAgain {
		r.mu.Unlock()
		return
	}
	r.asking, r.askedAt = true, now
	r.mu.Unlock()

	req := *r.request // the client sets its version
	r.ask(&req, r.static.ControllerQuorumRequestTimeout(), func(m kmsg.Response, err error) {
		if resp, ok := m.(*kmsg.ControllerRegistrationResponse); ok && err == nil {
			err = kerr.ForCode(resp.ErrorCode)
		}
		if err != nil {
			r.log.Debug("controller is not registered yet", "error", err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.asking = false
		if !r.closed {
			// Check again later because there may be no further image. This does nothing if the
			// registration has arrived in the image by then.
			r.again = time.AfterFunc(registerAgain, func() { r.register(r.Image()) })
		}
	})
}

func (r *registration) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.again != nil {
		r.again.Stop()
	}
}
