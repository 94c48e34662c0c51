package client

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// exchange is a request to a node, and then its outcome.
type exchange struct {
	node int32
	req  kmsg.Request
	resp kmsg.Response
	err  error
}

// sendAll makes one attempt with each request, all at the same time. No request may be used twice,
// because sending sets its version.
func (a *Admin) sendAll(ctx context.Context, all []*exchange) {
	links, unreached := map[int32]*kgo.Broker{}, map[int32]error{}
	for _, x := range all {
		if links[x.node] == nil && unreached[x.node] == nil {
			links[x.node], unreached[x.node] = a.node(ctx, x.node)
		}
	}
	var wg sync.WaitGroup
	for _, x := range all {
		x.err = unreached[x.node]
		if x.err == nil {
			wg.Go(func() { x.resp, x.err = links[x.node].Request(ctx, x.req) })
		}
	}
	wg.Wait()
	for _, x := range all {
		if x.err != nil {
			delete(a.addrs, x.node) // the address may have changed
		}
	}
}

// Brokers sends a request to each of some nodes, all at the same time, and returns the responses in
// that order. codeOf may be nil. It returns a response's error code, which may say that a
// coordinator is still loading.
func (a *Admin) Brokers(call string, ids []int32, request func(id int32) kmsg.Request, codeOf func(kmsg.Response) int16) ([]kmsg.Response, error) {
	all := make([]*exchange, len(ids))
	for i, id := range ids {
		all[i] = &exchange{node: id, req: request(id)}
	}
	open := slices.Clone(all)
	_, err := a.try(call, a.Timeout, func(ctx context.Context) (_ kmsg.Response, err error) {
		a.sendAll(ctx, open)
		for _, x := range open {
			if x.err == nil && codeOf != nil && coordinatorMoved(codeOf(x.resp)) {
				x.err = notReady{codeOf(x.resp)}
			}
			if x.err != nil && (err == nil || FinalError(x.err) != nil) {
				err = x.err
			}
		}
		open = slices.DeleteFunc(open, func(x *exchange) bool { return x.err == nil })
		return nil, err
	})
	if err != nil {
		return nil, err
	}
	responses := make([]kmsg.Response, len(all))
	for i, x := range all {
		responses[i] = x.resp
	}
	return responses, nil
}

// askLeaders sends each request once. Without a response, the error has the code
// NETWORK_EXCEPTION: the caller must look the leaders up again.
func (a *Admin) askLeaders(all ...*exchange) {
	ctx, cancel := context.WithTimeout(a.Context, a.Config.Duration("request.timeout.ms"))
	defer cancel()
	a.sendAll(ctx, all)
	for _, x := range all {
		if x.err == nil {
			continue
		}
		x.err = FinalError(x.err)
		if x.err == nil {
			x.err = CodeError(kerr.NetworkException.Code, nil)
		}
	}
}
