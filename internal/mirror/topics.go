package mirror

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewTopic describes a topic to create.
type NewTopic struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	Configs           map[string]string
	// FactorKey is the key in the file that sets ReplicationFactor.
	FactorKey string
}

// NewCopy returns the topic to create on the target for a topic of the source. defaults has the
// values that a topic gets there, if they are known.
func (f *Flow) NewCopy(topic string, partitions int32, configs, defaults []TopicConfig) NewTopic {
	t := NewTopic{f.Remote(topic), partitions, f.ReplicationFactor, map[string]string{}, "replication.factor"}
	for _, c := range f.PlanConfigs(configs, defaults, nil).Changes {
		t.Configs[c.Name] = *c.Value
	}
	return t
}

// ACLs returns the ACLs that the target needs for those of the source. Only the mirror should write
// to a copy, so permissions to write are left out, and permissions for everything become READ.
func (f *Flow) ACLs(source []kmsg.DescribeACLsResponseResource) (out []kmsg.CreateACLsRequestCreation) {
	for _, r := range source {
		if r.ResourceType != kmsg.ACLResourceTypeTopic || r.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral || !f.Copies(r.ResourceName) {
			continue
		}
		for _, a := range r.ACLs {
			allows := a.PermissionType == kmsg.ACLPermissionTypeAllow
			if allows && a.Operation == kmsg.ACLOperationWrite {
				continue
			}
			if allows && a.Operation == kmsg.ACLOperationAll {
				a.Operation = kmsg.ACLOperationRead
			}
			out = append(out, kmsg.CreateACLsRequestCreation{
				ResourceType: r.ResourceType, ResourceName: f.Remote(r.ResourceName), ResourcePatternType: r.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
			})
		}
	}
	return out
}
