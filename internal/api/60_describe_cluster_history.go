package api

// DescribeCluster with the field extension.History reads the values for the console's charts.

import (
	"encoding/json"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ReadHistory answers a valid query, or returns nil if the broker keeps no history.
type ReadHistory func(charts.Query, charts.Access) *charts.Report

// maxHistoryQuery has space for the longest id of a group.
const maxHistoryQuery = 64 << 10

func (b *Broker) describeHistory(r *rpc.Request, query []byte) *rpc.Pending {
	resp := kmsg.NewPtrDescribeClusterResponse()
	var q charts.Query
	if len(query) > maxHistoryQuery || json.Unmarshal(query, &q) != nil || !q.Valid() {
		err := kerr.InvalidRequest.With("The query for the history is malformed, or asks for too much.")
		resp.ErrorCode, resp.ErrorMessage = kerr.Code(err), kerr.Message(err)
	} else {
		extension.History.SetJSON(&resp.UnknownTags, b.History(q, b.historyAccess(r)))
	}
	respond(r, resp)
	return nil
}

func (b *Broker) historyAccess(r *rpc.Request) charts.Access {
	describes := func(kind kmsg.ACLResourceType, name string) bool {
		return b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kind, name)
	}
	return charts.Access{
		Cluster: describes(kmsg.ACLResourceTypeCluster, clusterName),
		Topic:   func(name string) bool { return describes(kmsg.ACLResourceTypeTopic, name) },
		Group:   func(name string) bool { return describes(kmsg.ACLResourceTypeGroup, name) },
		AllTopics: sync.OnceValue(func() bool {
			for t := range b.Image().Topics() {
				if !describes(kmsg.ACLResourceTypeTopic, t.Name) {
					return false
				}
			}
			return true
		}),
	}
}
