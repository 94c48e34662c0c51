package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// addISRChanges answers highwater isr-changes, with the topics that the user may describe. A user
// who may read the metadata log sees all of them.
func (b *Broker) addISRChanges(r *rpc.Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	if b.ISRChanges == nil {
		return
	}
	calls.ISRChanges.Serve(req, b.received(r, req).on, func(q isrchanges.Query, _ calls.Reply[isrchanges.Page]) kmsg.Response {
		page := b.ISRChanges(q)
		if !b.Authorize.isBroker(r) {
			page.Changes = slices.DeleteFunc(page.Changes, func(c isrchanges.Change) bool {
				return !b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, c.Topic)
			})
		}
		return calls.ISRChanges.AddAnswer(resp, page)
	})
}
