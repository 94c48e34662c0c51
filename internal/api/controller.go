package api

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// Controller contains the dependencies of the handlers on controller listeners.
type Controller struct {
	ID        kafka.BrokerID
	ClusterID string
	Table     *rpc.Table // the controller's own table, for requests in an Envelope
	Image     func() *metadata.Image
	Config    func() *config.Broker

	// Decide passes a request to the active controller. It calls done once, from any goroutine:
	// with the response after the decision has been committed, or with NOT_CONTROLLER or
	// REQUEST_TIMED_OUT. x describes the sender.
	Decide func(req kmsg.Request, x controller.Context, deadline time.Time, done func(kmsg.Response, error))
	// Raft handles the quorum's own APIs. It passes nil to respond if the request gets no response.
	Raft func(listener string, req kmsg.Request, respond func(kmsg.Response))

	Leader func() kafka.BrokerID // the quorum's leader, or -1
	// Migration returns the state of the migration from ZooKeeper. It may be nil.
	Migration func() migration.Status
	Observe   Observe
	Loggers   Loggers
	BackUp    BackUp
	Journal   Journal        // may be nil
	Clients   *meter.Clients // may be nil
	Quotas    *Quotas
	// RefusedStores may be nil.
	RefusedStores RefusedStores
	// Authorize decides what clients and other nodes may do. Nil allows everything.
	Authorize Authorize
	// Loaded reports whether Authorize knows the ACLs yet. It is required if Authorize is set.
	Loaded func() bool
	// RequestTimeout is the timeout for decisions on requests without a timeout of their own.
	RequestTimeout time.Duration
}

// decide handles every API that the active controller is responsible for.
func (c *Controller) decide(r *rpc.Request) *rpc.Pending {
	body := slices.Clone(r.Body) // the decoded request is used after the handler returns
	req := kmsg.RequestForKey(r.Key)
	if !decodeBody(r, req, body) {
		return nil
	}
	c.observe(r, req)
	return c.decideRequest(r, req, body, nil)
}

// decideRequest is like decide, for a request that has already been decoded from body. If change is
// not nil, it modifies the controller's response before it is sent.
func (c *Controller) decideRequest(r *rpc.Request, req kmsg.Request, body []byte, change func(kmsg.Response) kmsg.Response) *rpc.Pending {
	deadline := r.Received.Add(c.RequestTimeout)
	if t, ok := req.(kmsg.TimeoutRequest); ok {
		if ms := t.Timeout(); ms > 0 {
			deadline = r.Received.Add(time.Duration(ms) * time.Millisecond)
		}
	}
	x, mutations := c.context(r), c.Quotas.mutations(r)
	if mutations != nil {
		x.Admit = mutations.admit
	}
	var resp kmsg.Response
	var err error
	p := &rpc.Pending{Finish: func(r *rpc.Request, expired bool) {
		r.Response.Throttle = mutations.pause()
		switch {
		case err == nil:
			logRefusedChanges(r, resp)
			respond(r, resp)
		case r.Forwarded && errors.Is(err, kerr.NotController):
			r.Response.Fail = err // Envelope returns this error to the broker
		default:
			respondError(r, body, err)
		}
	}}
	addDenied := c.screen(r, req)
	c.Decide(req, x, deadline, func(m kmsg.Response, e error) {
		if e == nil {
			addDenied(m)
		}
		resp, err = m, e
		if change != nil && e == nil {
			resp = change(m)
		}
		p.Complete()
	})
	return p
}

// raft handles the quorum's own APIs.
func (c *Controller) raft(r *rpc.Request) *rpc.Pending {
	req := kmsg.RequestForKey(r.Key)
	if !decodeBody(r, req, slices.Clone(r.Body)) {
		return nil
	}
	c.observe(r, req)
	var resp kmsg.Response
	p := &rpc.Pending{Finish: func(r *rpc.Request, expired bool) {
		if resp == nil {
			r.Response.None, r.Response.Close = true, true
			return
		}
		if r.Forwarded && schema.NotActive(resp) {
			// A Kafka broker looks for the new controller only if the envelope itself contains this
			// error. Otherwise it would keep forwarding all quorum requests to this node.
			r.Response.Fail = kerr.NotController
			return
		}
		respond(r, resp)
	}}
	var changed changes
	if key := kmsg.Key(r.Key); key == kmsg.AddRaftVoter || key == kmsg.RemoveRaftVoter {
		changed = changesOf(c.Journal, r)
	}
	c.Raft(r.Conn.Listener, req, func(m kmsg.Response) {
		changed.voters(req, m)
		resp = m
		p.Complete()
	})
	return p
}

// DescribeConfigs handles API 32 on a controller listener.
func (c *Controller) DescribeConfigs(r *rpc.Request) *rpc.Pending {
	return describeConfigs(r, c.Authorize, configView{image: c.Image(), config: c.Config(), id: c.ID, loggers: c.Loggers})
}

// DescribeCluster handles API 60 on a controller listener. It lists the controllers.
func (c *Controller) DescribeCluster(r *rpc.Request) *rpc.Pending {
	return describeCluster(r, c.Authorize, controllerEndpoints, c.ClusterID, func(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
		if c.Migration != nil {
			calls.MigrationStatus.Serve(req, calls.Listener{}, func(calls.None, calls.Reply[migration.Status]) kmsg.Response {
				return calls.MigrationStatus.AddAnswer(resp, c.Migration())
			})
		}
		image := c.Image()
		if err := listsControllers(image.MetadataVersion()); err != nil {
			resp.ErrorCode, resp.ErrorMessage = kerr.Code(err), kerr.Message(err)
			return
		}
		for n := range image.Controllers() {
			if e, ok := n.Endpoint(r.Conn.Listener); ok {
				resp.Brokers = append(resp.Brokers, clusterNode(int32(n.ID), e, nil, false))
			}
		}
		resp.ControllerID = int32(c.Leader())
	})
}

// onlyOnBrokers handles the APIs that Kafka's controllers advertise but don't implement.
func onlyOnBrokers(r *rpc.Request) *rpc.Pending {
	causesOf(r).log(kerr.UnknownServerError.With("only brokers serve this request"))
	return deny(r, kerr.UnknownServerError)
}

// Routes returns the routes for controller listeners. versions is the ApiVersions handler.
func (c *Controller) Routes(versions rpc.Handler) []Route {
	routes := []Route{
		{kmsg.ApiVersions.Int16(), versions},
		{kmsg.SASLHandshake.Int16(), SaslHandshake},
		{kmsg.SASLAuthenticate.Int16(), SaslAuthenticate},
		{kmsg.DescribeConfigs.Int16(), c.DescribeConfigs},
		{kmsg.DescribeCluster.Int16(), c.DescribeCluster},
		{kmsg.IncrementalAlterConfigs.Int16(), c.IncrementalAlterConfigs},
		{kmsg.Envelope.Int16(), c.Envelope},
		{kmsg.DescribeACLs.Int16(), c.DescribeACLs},
		{kmsg.CreateACLs.Int16(), c.alterACLs},
		{kmsg.DeleteACLs.Int16(), c.alterACLs},
		{kmsg.DescribeDelegationToken.Int16(), onlyOnBrokers},
		{kmsg.DescribeUserSCRAMCredentials.Int16(), onlyOnBrokers},
	}
	for _, k := range tokenChanges {
		routes = append(routes, Route{k.Int16(), c.Authorize.guardTokens(c.decide)})
	}
	for _, k := range []kmsg.Key{
		kmsg.Fetch, kmsg.FetchSnapshot, kmsg.Vote, kmsg.BeginQuorumEpoch, kmsg.EndQuorumEpoch, kmsg.DescribeQuorum,
		kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.UpdateRaftVoter,
	} {
		routes = append(routes, Route{k.Int16(), c.raft})
	}
	for _, k := range Decided {
		routes = append(routes, Route{k.Int16(), c.decide})
	}
	for i, r := range routes {
		if op, ok := clusterOperation(kmsg.Key(r.Key)); ok {
			routes[i].Handle = c.guard(op, r.Handle)
		}
		if kmsg.Key(r.Key) == kmsg.DescribeCluster {
			routes[i].Handle = c.orCall(routes[i].Handle)
		}
	}
	return routes
}

// Decided lists the APIs that the active controller decides. Clients may send these requests to any
// broker, which forwards them.
var Decided = []kmsg.Key{
	kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs,
	kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
	kmsg.BrokerRegistration, kmsg.BrokerHeartbeat, kmsg.ControllerRegistration, kmsg.AllocateProducerIDs, kmsg.AlterPartition,
	kmsg.ElectLeaders, kmsg.UpdateFeatures, kmsg.UnregisterBroker, kmsg.UnregisterController, kmsg.AssignReplicasToDirs,
	kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments,
}
