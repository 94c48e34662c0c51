package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// addISRChanges answers highwater isr-changes, with the topics that the user may describe. A user
// who may read the metadata log sees all of them.
func (b *Broker) addISRChanges(r *rpc.Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	var query isrchanges.Query
	if b.ISRChanges == nil || !extension.ISRChanges.GetJSON(&req.UnknownTags, &query) {
		return
	}
	page := b.ISRChanges(query)
	if !b.Authorize.isBroker(r) {
		page.Changes = slices.DeleteFunc(page.Changes, func(c isrchanges.Change) bool {
			return !b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, c.Topic)
		})
	}
	extension.ISRChanges.SetJSON(&resp.UnknownTags, page)
}
