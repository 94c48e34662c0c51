package client

// This file decides which node gets a request. See admin_coordinators.go too.
//
// Kafka's AdminClient uses the bootstrap servers only for Metadata. We stay with one as long as it
// is as good as any other broker: it has applied our own changes when it answers, and it may be the
// only address that can be reached from here. A standby is not as good; see admin_signpost.go.

import (
	"context"
	"maps"
	"slices"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

// Any sends a request to any node.
func (a *Admin) Any(call string, req kmsg.Request) (kmsg.Response, error) {
	return a.AnyWithin(call, a.Timeout, req)
}

// AnyWithin is like Any, with another timeout.
func (a *Admin) AnyWithin(call string, timeout time.Duration, req kmsg.Request) (kmsg.Response, error) {
	to := &anyNode{a: a}
	return a.try(call, timeout, func(ctx context.Context) (kmsg.Response, error) { return to.Request(ctx, req) })
}

// anyNode chooses the nodes for the attempts of one call. When all bootstrap nodes have failed, it
// alternates between them and the nodes that they have named.
type anyNode struct {
	a        *Admin
	attempts int
}

func (n *anyNode) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	a, beyond := n.a, n.attempts-len(n.a.seeds)
	n.attempts++
	if beyond < 0 || beyond%2 == 1 {
		return a.seedOrPrimary(ctx, req)
	}
	if len(a.addrs) == 0 {
		_ = a.discover(ctx) // the request itself will report what is wrong
	}
	ids := slices.Sorted(maps.Keys(a.addrs))
	if len(ids) == 0 {
		return a.seedOrPrimary(ctx, req)
	}
	b, err := a.node(ctx, ids[beyond/2%len(ids)])
	if err != nil {
		return nil, err
	}
	return b.Request(ctx, req)
}

// Broker sends a request to the node with this id: a broker, or a controller in controller mode. An
// id of -1 means any broker, or the active controller if there is one.
func (a *Admin) Broker(call string, id int32, timeout time.Duration, req kmsg.Request) (kmsg.Response, error) {
	if id >= 0 {
		return a.try(call, timeout, func(ctx context.Context) (kmsg.Response, error) { return a.send(ctx, id, req) })
	}
	other := &anyNode{a: a}
	return a.try(call, a.Timeout, func(ctx context.Context) (kmsg.Response, error) {
		if a.OnControllers {
			return a.activeOr(ctx, other, req)
		}
		return other.Request(ctx, req)
	})
}

// send makes one attempt.
func (a *Admin) send(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	x := &exchange{node: id, req: req}
	a.sendAll(ctx, []*exchange{x})
	return x.resp, x.err
}

// Leader sends a request to the leader of some partitions, once. Without an answer, the error has
// the code NETWORK_EXCEPTION: the caller must look the leaders up again.
func (a *Admin) Leader(id int32, req kmsg.Request) (kmsg.Response, error) {
	x := &exchange{node: id, req: req}
	a.askLeaders(x)
	return x.resp, x.err
}

// Controller sends a request that the controller decides. In controller mode it goes to the active
// one. A broker in KRaft mode forwards it. In ZooKeeper mode it goes to the broker that is the
// controller, because another one refuses it, or forwards it in vain during a migration.
func (a *Admin) Controller(call string, req kmsg.Request) (kmsg.Response, error) {
	if a.OnControllers {
		return a.activeController(call, req)
	}
	began, other := time.Now(), &anyNode{a: a}
	return a.try(call, a.Timeout, func(ctx context.Context) (resp kmsg.Response, err error) {
		if a.inZooKeeperMode(ctx) {
			resp, err = a.activeOr(ctx, other, req)
		} else {
			resp, err = other.Request(ctx, req)
		}
		// The broker may have forwarded the request to a controller that has just lost
		// leadership, so retry. If there is still no controller by the time an election should
		// have finished, report the error to the user.
		if err == nil && notController(resp) && time.Since(began) < 5*time.Second {
			return nil, notReady{fkerr.NotController.Code}
		}
		return resp, err
	})
}

// inZooKeeperMode reports whether a bootstrap node lacks DescribeQuorum, which all brokers in KRaft
// mode have. That mode is final, as far as one run of a tool is concerned.
func (a *Admin) inZooKeeperMode(ctx context.Context) bool {
	if a.inKRaftMode {
		return false
	}
	req := kmsg.NewPtrApiVersionsRequest()
	resp, err := a.seed(ctx, AtMost{req, 2}) // later versions would rename the client's software
	if err != nil {
		return false
	}
	a.inKRaftMode = slices.ContainsFunc(resp.(*kmsg.ApiVersionsResponse).ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.DescribeQuorum.Int16()
	})
	return !a.inKRaftMode
}

// activeOr makes one attempt with the node that is named as the controller. It uses other if there
// is none, or no connection to it.
func (a *Admin) activeOr(ctx context.Context, other *anyNode, req kmsg.Request) (kmsg.Response, error) {
	if a.discover(ctx) == nil && a.active >= 0 {
		resp, err := a.send(ctx, a.active, req)
		if !failedToDial(err) {
			return resp, err
		}
	}
	return other.Request(ctx, req)
}

// activeController is Controller in controller mode.
func (a *Admin) activeController(call string, req kmsg.Request) (kmsg.Response, error) {
	return a.try(call, a.Timeout, func(ctx context.Context) (kmsg.Response, error) {
		if a.active < 0 {
			if err := a.discover(ctx); err != nil {
				return nil, err
			}
		}
		if a.active < 0 {
			return nil, errNoNode
		}
		b, err := a.node(ctx, a.active)
		if err != nil {
			return nil, err
		}
		resp, err := b.Request(ctx, req)
		if err == nil && schema.NotActive(resp) {
			err = notReady{fkerr.NotController.Code}
		}
		if err != nil {
			a.active = -1
			return nil, err
		}
		return resp, nil
	})
}

// notController also knows the refusals of brokers in ZooKeeper mode, which come for each topic.
func notController(resp kmsg.Response) bool {
	switch r := resp.(type) {
	case *kmsg.DeleteTopicsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == fkerr.NotController.Code
	case *kmsg.CreatePartitionsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == fkerr.NotController.Code
	}
	return schema.NotActive(resp)
}
