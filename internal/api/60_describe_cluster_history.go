package api

// calls.History reads the values for the console's charts.

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// ReadHistory answers a valid query, or returns nil if the broker keeps no history.
type ReadHistory func(charts.Query, charts.Access) *charts.Report

func (b *Broker) describeHistory(r *rpc.Request, q charts.Query) (*charts.Report, error) {
	return b.History(q, b.historyAccess(r)), nil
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
