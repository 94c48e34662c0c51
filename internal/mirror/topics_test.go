package mirror

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestConfigChanges(t *testing.T) {
	own, standard := kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceDefaultConfig
	c := func(name, value string, from kmsg.ConfigSource) TopicConfig {
		return TopicConfig{Name: name, Value: &value, Source: from}
	}
	source := []TopicConfig{c("same", "1", own), c("changed", "2", own), c("new", "3", own), c("removed", "4", standard), c("default", "5", standard),
		c("static", "6", kmsg.ConfigSourceStaticBrokerConfig), c("cluster", "7", kmsg.ConfigSourceDynamicDefaultBrokerConfig), c("min.insync.replicas", "8", own),
		c("purged", "9", kmsg.ConfigSourceStaticBrokerConfig)}
	target := []TopicConfig{c("same", "1", own), c("changed", "0", own), c("new", "3", standard), c("removed", "0", own), c("static", "0", own), c("purged", "0", own)}
	f := func(want string, lines ...string) {
		t.Helper()
		got := ""
		for _, change := range flowOf(t, lines...).PlanConfigs(source, target, []string{"purged"}).Changes {
			got += " " + change.Name
			if change.Op == kmsg.IncrementalAlterConfigOpSet {
				got += "=" + *change.Value
			}
		}
		equal(t, got, want)
	}
	f(" changed=2 new=3 removed cluster=7 purged")
	f(" changed=2 new=3 removed=4 default=5 cluster=7 purged", "A->B.use.defaults.from=source")
	f(" new=3 removed min.insync.replicas=8 purged", "config.properties.exclude=c.*")
	equal(t, flowOf(t).PlanConfigs(source, target, []string{"gone", "purged"}).Followed, []string{"changed", "cluster", "new", "purged", "same"})
	equal(t, flowOf(t).NewCopy("t", 3, source, nil), NewTopic{"A.t", 3, 2, map[string]string{"same": "1", "changed": "2", "new": "3", "cluster": "7"}, "replication.factor"})
}

func TestTimestampLimitOfTheTarget(t *testing.T) {
	const key, hour, none = "message.timestamp.after.max.ms", "3600000", "9223372036854775807"
	f := func(ofSource, ofCopy string, from kmsg.ConfigSource, want ConfigPlan) {
		t.Helper()
		source := []TopicConfig{{Name: key, Value: &ofSource, Source: kmsg.ConfigSourceDefaultConfig}}
		got := flowOf(t).PlanConfigs(source, []TopicConfig{{Name: key, Value: &ofCopy, Source: from}}, nil)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("from %s to %s (%v): %+v", ofSource, ofCopy, from, got)
		}
	}
	lifted := ConfigPlan{[]ConfigChange{{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(none)}}, []string{key}}
	f(hour, hour, kmsg.ConfigSourceDefaultConfig, ConfigPlan{})
	f(none, hour, kmsg.ConfigSourceDefaultConfig, lifted)
	f(hour, "1000", kmsg.ConfigSourceStaticBrokerConfig, lifted)
	f(none, none, kmsg.ConfigSourceDynamicTopicConfig, ConfigPlan{Followed: []string{key}})
}

func TestACLs(t *testing.T) {
	type entry = kmsg.DescribeACLsResponseResourceACL
	var entries []entry
	for _, permission := range []kmsg.ACLPermissionType{kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny} {
		for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationAll, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe} {
			entries = append(entries, entry{Principal: "User:a", Host: "*", Operation: op, PermissionType: permission})
		}
	}
	topic, literal := kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral
	var got []string
	for _, a := range flowOf(t).ACLs([]kmsg.DescribeACLsResponseResource{
		{ResourceType: topic, ResourceName: "t", ResourcePatternType: literal, ACLs: entries},
		{ResourceType: topic, ResourceName: "B.t", ResourcePatternType: literal, ACLs: entries},
		{ResourceType: topic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed, ACLs: entries},
		{ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: "t", ResourcePatternType: literal, ACLs: entries},
	}) {
		got = append(got, fmt.Sprint(a.ResourceName, " ", a.PermissionType, " ", a.Operation))
	}
	equal(t, got, []string{"A.t ALLOW READ", "A.t ALLOW DESCRIBE", "A.t DENY ALL", "A.t DENY WRITE", "A.t DENY DESCRIBE"})
}
