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

// TopicConfig is one config of a topic, as DescribeConfigs returns it.
type TopicConfig = kmsg.DescribeConfigsResponseResourceConfig

// ConfigChange sets or deletes a config of a topic.
type ConfigChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

// NewCopy returns the topic to create on the target for a topic of the source.
func (f *Flow) NewCopy(topic string, partitions int32, configs []TopicConfig) NewTopic {
	t := NewTopic{f.Remote(topic), partitions, f.ReplicationFactor, map[string]string{}, "replication.factor"}
	for _, c := range f.ConfigChanges(configs, nil) {
		t.Configs[c.Name] = *c.Value
	}
	return t
}

// ConfigChanges returns the changes that make the configs of a copy follow those of its source.
// As in Kafka, it leaves a config alone that the source has from a broker's file.
func (f *Flow) ConfigChanges(source, target []TopicConfig) (changes []ConfigChange) {
	overrides := make(map[string]string)
	for _, c := range target {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil {
			overrides[c.Name] = *c.Value
		}
	}
	for _, c := range source {
		if c.ReadOnly || c.IsSensitive || c.Source == kmsg.ConfigSourceStaticBrokerConfig || f.excludedConfigs(c.Name) {
			continue
		}
		wanted := c.Value != nil && (c.Source != kmsg.ConfigSourceDefaultConfig || f.sourceDefaults)
		switch value, set := overrides[c.Name]; {
		case wanted && (!set || value != *c.Value):
			changes = append(changes, ConfigChange{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
		case !wanted && set:
			changes = append(changes, ConfigChange{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpDelete})
		}
	}
	return changes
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
