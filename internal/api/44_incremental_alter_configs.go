package api

// IncrementalAlterConfigs, versions 0 and 1 (KIP-339), and the code that AlterConfigs
// (33_alter_configs.go) shares with it. The broker first handles the parts that no other node can
// handle: it checks changes to its own configuration, and sets its log levels, which are not
// written to the metadata log. The rest is forwarded to the controller.

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Operations in IncrementalAlterConfigs.
const (
	opSet      = 0
	opDelete   = 1
	opAppend   = 2
	opSubtract = 3
)

// IncrementalAlterConfigs handles API 44 on a broker listener.
func (b *Broker) IncrementalAlterConfigs(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	if !decodeBody(r, req, slices.Clone(r.Body)) {
		return nil
	}
	if asksForBackup(req) {
		return backUp(r, req, b.ID, b.BackUp, b.Authorize.cluster(r, kmsg.ACLOperationAlterConfigs))
	}
	onward := *req
	var own []*result
	own, onward.Resources = divide(req.Resources, incrementalID, func(q *kmsg.IncrementalAlterConfigsRequestResource, duplicate bool) *result {
		if err := b.authorizeLocal(r, q.ResourceType); err != nil {
			return &result{err}
		}
		if done, err := b.checkIncremental(changesOf(b.Journal, r), q, duplicate, req.ValidateOnly); done || err != nil {
			return &result{err}
		}
		return nil
	})
	return b.alterRest(r, &onward, len(onward.Resources), func(m kmsg.Response, err error) kmsg.Response {
		resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
		answered, _ := m.(*kmsg.IncrementalAlterConfigsResponse)
		next := 0
		for i := range req.Resources {
			rr := kmsg.NewIncrementalAlterConfigsResponseResource()
			rr.ResourceType, rr.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
			switch {
			case own[i] != nil && own[i].err == error(kerr.ClusterAuthorizationFailed):
				rr.ErrorCode = kerr.ClusterAuthorizationFailed.Code // Kafka sends no text
			case own[i] != nil:
				rr.ErrorCode, rr.ErrorMessage = kerr.Code(own[i].err), kerr.Message(own[i].err)
			case err != nil:
				rr.ErrorCode, rr.ErrorMessage = kerr.Code(err), kerr.Message(err)
			case answered != nil && next < len(answered.Resources):
				rr = answered.Resources[next]
				next++
			}
			resp.Resources = append(resp.Resources, rr)
		}
		return resp
	})
}

// authorizeLocal checks the permission for the resources that the broker itself works on. Log
// levels are never forwarded, and validating a broker's configuration opens files that the client
// names. The controller checks all other resources.
func (b *Broker) authorizeLocal(r *rpc.Request, kind kmsg.ConfigResourceType) error {
	if t := metadata.ResourceType(kind); t != metadata.ResourceBroker && t != metadata.ResourceBrokerLogger {
		return nil
	}
	return b.Authorize.cluster(r, kmsg.ACLOperationAlterConfigs)
}

type resourceID struct {
	kind int8
	name string
}

// result is the broker's own result for a resource. A nil *result means that the controller
// provides it.
type result struct{ err error }

func incrementalID(q *kmsg.IncrementalAlterConfigsRequestResource) resourceID {
	return resourceID{int8(q.ResourceType), q.ResourceName}
}

// divide calls check on each resource to get this node's own result. duplicate is set if the
// request contains the resource more than once. Resources without a result of their own are
// returned in onward.
func divide[R any](resources []R, id func(*R) resourceID, check func(q *R, duplicate bool) *result) (own []*result, onward []R) {
	count := make(map[resourceID]int)
	for i := range resources {
		count[id(&resources[i])]++
	}
	own = make([]*result, len(resources))
	for i := range resources {
		q := &resources[i]
		own[i] = check(q, count[id(q)] > 1)
		if own[i] == nil {
			onward = append(onward, *q)
		}
	}
	return own, onward
}

// alterRest sends the n remaining resources to the controller. join combines the controller's
// response with our own results. If n is 0, alterRest responds immediately.
func (b *Broker) alterRest(r *rpc.Request, onward kmsg.Request, n int, join func(kmsg.Response, error) kmsg.Response) *rpc.Pending {
	if n == 0 {
		respond(r, join(nil, nil))
		return nil
	}
	inner := *r
	inner.Body = schema.AppendMessage(nil, onward)
	env := wrap(&inner)
	var resp kmsg.Response
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { respond(r, resp) }}
	version, key, corr := r.Version, r.Key, r.CorrelationID
	causes := causesOf(r)
	b.Ask(env, r.Received.Add(b.Limits.RequestTimeout), func(m kmsg.Response, err error) {
		envelope, ok := m.(*kmsg.EnvelopeResponse)
		var inside kmsg.Response
		if err == nil && !ok {
			err = errNoEnvelope
		}
		if err == nil {
			err = kerr.ForCode(envelope.ErrorCode)
		}
		if err == nil {
			var data []byte
			if data, err = responseBody(&rpc.Request{Key: key, Version: version, CorrelationID: corr}, envelope.ResponseData); err == nil {
				inside = onward.ResponseKind()
				inside.SetVersion(version)
				err = schema.ReadResponse(inside, data)
			}
		}
		causes.log(err)
		resp = join(inside, err)
		p.Complete()
	})
	return p
}

// checkIncremental checks what the broker itself can check about a resource. done is set if the
// broker has made the change itself.
func (b *Broker) checkIncremental(changed changes, q *kmsg.IncrementalAlterConfigsRequestResource, duplicate, validateOnly bool) (done bool, err error) {
	if duplicate {
		return false, kerr.InvalidRequest.With("Each resource must appear at most once.")
	}
	seen := make(map[string]bool)
	var null []string
	for i := range q.Configs {
		c := &q.Configs[i]
		if seen[c.Name] {
			return false, kerr.InvalidRequest.With("Error due to duplicate config keys")
		}
		seen[c.Name] = true
		if c.Op != opDelete && c.Value == nil {
			null = append(null, c.Name)
		}
	}
	if null != nil {
		return false, kerr.InvalidRequest.With("Null value not supported for : %s", strings.Join(null, ", "))
	}
	switch metadata.ResourceType(q.ResourceType) {
	case metadata.ResourceBrokerLogger:
		return true, alterLoggers(changed, b.Loggers, b.ID, q, validateOnly)
	case metadata.ResourceBroker:
		if q.ResourceName != "" {
			if err := b.ownNode(q.ResourceName); err != nil {
				return false, err
			}
		}
		return false, b.checkBrokerConfig(q)
	case metadata.ResourceTopic, metadata.ResourceClientMetrics, metadata.ResourceGroup:
		return false, nil
	}
	return false, kerr.InvalidRequest.With("Unknown resource type %d", q.ResourceType)
}

// ownNode returns an error if name isn't this node's ID. A node's configuration can only be changed
// through that node.
func (b *Broker) ownNode(name string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return kerr.InvalidRequest.With("Node id must be an integer, but it is: %s", name)
	}
	if kafka.BrokerID(id) != b.ID {
		return kerr.InvalidRequest.With("Unexpected broker id, expected %d, but received %s", b.ID, name)
	}
	return nil
}

// checkBrokerConfig checks the dynamic configs that the broker or the cluster would have after a
// change.
func (b *Broker) checkBrokerConfig(q *kmsg.IncrementalAlterConfigsRequestResource) error {
	v := configView{image: b.Image()}
	props := v.overrides(metadata.ResourceBroker, q.ResourceName)
	for i := range q.Configs {
		c := &q.Configs[i]
		switch c.Op {
		case opSet:
			props[c.Name] = *c.Value
		case opDelete:
			delete(props, c.Name)
		case opAppend, opSubtract:
			verb := "append"
			if c.Op == opSubtract {
				verb = "subtract"
			}
			k := config.BrokerTable.Lookup(c.Name)
			if k == nil {
				return kerr.InvalidConfig.With("Unknown config name: %s", c.Name)
			}
			if k.Type != config.List {
				return kerr.InvalidConfig.With("Config value %s is not allowed for config key: %s", verb, c.Name)
			}
			old, has := props[c.Name]
			if !has {
				old = k.DefaultValue().Text()
			}
			props[c.Name] = changeList(old, *c.Value, c.Op == opAppend)
		}
	}
	return b.validBrokerConfig(props, q.ResourceName)
}

// changeList adds the entries of change to a comma-separated list or removes them from it.
func changeList(old, change string, add bool) string {
	var list []string
	if old != "" {
		list = strings.Split(old, ",")
	}
	for _, x := range strings.Split(change, ",") {
		has := slices.Contains(list, x)
		switch {
		case add && !has:
			list = append(list, x)
		case !add && has:
			list = slices.DeleteFunc(list, func(s string) bool { return s == x })
		}
	}
	return strings.Join(list, ",")
}

func (b *Broker) validBrokerConfig(props map[string]string, name string) error {
	perBroker := name != ""
	validate := func(props map[string]string) error { return b.Config().ValidateDynamic(props, perBroker) }
	err := validate(props)
	if err != nil {
		v := configView{image: b.Image()}
		err = validate(controller.WithoutInherited(v.overrides(metadata.ResourceBroker, name), props, validate))
	}
	if err == nil && perBroker && b.CheckSecurity != nil {
		err = b.CheckSecurity(b.Config().WithOwn(props))
	}
	if err != nil {
		return kerr.InvalidRequest.With("%s", err.Error())
	}
	return nil
}
