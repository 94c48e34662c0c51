package timeline

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterResource is the name of the cluster in ACLs.
const clusterResource = "kafka-cluster"

// Access reports whether a user may perform an operation on a resource.
type Access func(op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool

// Visible returns what the user may see of events:
//
//  1. A topic or a group needs Describe on it, and a token on it and on the cluster. Everything
//     else needs Describe on the cluster.
//  2. Authors, and the number of partitions that aren't named, need Describe on the cluster.
//  3. The values of configs, quotas and log levels need DescribeConfigs.
func (may Access) Visible(events []Event) (visible []Event) {
	seesCluster := may.on(kmsg.ACLOperationDescribe, Cluster, "")
	hidesTopic := func(p Partition) bool { return !may.on(kmsg.ACLOperationDescribe, Topic, p.Topic) }
	for _, e := range events {
		onlyPartitions := e.Kind == "" && e.Count > 0
		if !onlyPartitions && !may.on(kmsg.ACLOperationDescribe, e.Kind, e.Name) {
			continue
		}
		if e.Count > 0 {
			unnamed := e.Count - len(e.Partitions)
			e.Partitions = slices.DeleteFunc(slices.Clone(e.Partitions), hidesTopic)
			e.Count = len(e.Partitions)
			if seesCluster {
				e.Count += unnamed
			}
			if e.Count == 0 {
				continue
			}
		}
		if !seesCluster {
			e.Author, e.LoggedBy = Author{}, nil
		}
		isSetting := e.Action == AlterConfig || e.Action == AlterQuota || e.Action == AlterLogLevel
		if isSetting && !may.on(kmsg.ACLOperationDescribeConfigs, e.Kind, e.Name) {
			e.Old, e.New = Hidden, Hidden
		}
		visible = append(visible, e)
	}
	return visible
}

func (may Access) on(op kmsg.ACLOperation, kind Kind, name string) bool {
	switch kind {
	case Topic:
		return may(op, kmsg.ACLResourceTypeTopic, name)
	case Group:
		return may(op, kmsg.ACLResourceTypeGroup, name)
	case Token:
		return may(op, kmsg.ACLResourceTypeDelegationToken, name) && may.on(op, Cluster, "")
	}
	return may(op, kmsg.ACLResourceTypeCluster, clusterResource)
}
