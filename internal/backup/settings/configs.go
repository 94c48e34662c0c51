package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

const (
	noClusterConfigs = "The cluster's configs, its quotas, and the configs of groups and client metrics are missing. The login needs DescribeConfigs on the cluster."
	noTopicConfigs   = "The configs of these topics are missing. The login needs DescribeConfigs on them."
	noGroupConfigs   = "The configs of these groups are missing. The login needs DescribeConfigs on them."
)

// described is the result for one resource.
type described = kmsg.DescribeConfigsResponseResource

// configs calls each for the resources that exist, and that the login may describe.
func (r *reading) configs(from *describe.Reader, all []metadata.Resource, each func(*described)) (failure error) {
	from.Configs(all, func(x *described) {
		err := kerr.ForCode(x.ErrorCode)
		switch {
		case err == nil:
			each(x)
		case x.ErrorCode == kerr.UnknownTopicOrPartition.Code: // it has just been deleted
			return
		case x.ResourceType == kmsg.ConfigResourceTypeTopic:
			err = r.lacks.addRefusal(err, noTopicConfigs, x.ResourceName)
		case x.ResourceType == kmsg.ConfigResourceTypeGroupConfig:
			err = r.lacks.addRefusal(err, noGroupConfigs, x.ResourceName)
		default:
			err = r.lacks.addRefusal(err, noClusterConfigs)
		}
		if err != nil && failure == nil {
			failure = fmt.Errorf("%s: %w", nameOf(x), err)
		}
	})
	return cmp.Or(from.Err, failure)
}

func nameOf(x *described) string {
	switch {
	case x.ResourceType == kmsg.ConfigResourceTypeTopic:
		return "topic " + x.ResourceName
	case x.ResourceType == kmsg.ConfigResourceTypeGroupConfig:
		return "group " + x.ResourceName
	case x.ResourceType == kmsg.ConfigResourceTypeClientMetrics:
		return "client metrics " + x.ResourceName
	case x.ResourceName == "":
		return "the cluster"
	}
	return "broker " + x.ResourceName
}

// keep adds a resource's dynamic configs to the catalog.
func (r *reading) keep(x *described) {
	r.removeSecrets(x)
	r.Catalog.Configs = append(r.Catalog.Configs, describe.Overrides(x))
}

// removeSecrets names the sensitive dynamic configs of a resource, and removes their values.
// Brokers hide most of them, but not a password in a URL.
func (r *reading) removeSecrets(x *described) {
	// Highwater keeps state of its own under unknown keys, and all of those count as sensitive.
	x.Configs = slices.DeleteFunc(x.Configs, func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
		return strings.HasPrefix(e.Name, "highwater.") && e.IsSensitive && config.BrokerTable.Lookup(e.Name) == nil
	})
	for i, e := range x.Configs {
		mayHavePassword := strings.HasSuffix(e.Name, ".url") && strings.ContainsAny(describe.Text(e.Value), "@?#")
		if (e.IsSensitive || mayHavePassword) && describe.IsOverride(x, e.Source) {
			r.Secrets = append(r.Secrets, fmt.Sprintf("config %s of %s", e.Name, nameOf(x)))
			x.Configs[i].Value = nil
		}
	}
}

// brokerConfigs asks every broker, because each describes only itself. A broker's own dynamic
// configs belong to its machine, so they aren't kept.
func (r *reading) brokerConfigs() error {
	allowed := false
	err := r.configs(r.first, []metadata.Resource{describe.ClusterDefaults}, func(x *described) {
		allowed = true
		r.keep(x)
	})
	if !allowed {
		return err
	}
	for i, b := range r.source.Brokers {
		self := metadata.Resource{Type: metadata.ResourceBroker, Name: fmt.Sprint(b.ID)}
		err := r.configs(r.source.reader(b), []metadata.Resource{self}, func(x *described) {
			r.removeSecrets(x)
			if i == 0 {
				describe.AddDefaults(&r.Catalog, x)
				r.hasTokens = slices.ContainsFunc(x.Configs, enablesTokens)
			}
		})
		if err != nil {
			return fmt.Errorf("%s: %w", b.Address, err)
		}
	}
	return nil
}

// topicConfigs also notes the values that the topics inherit. So the defaults that matter are known
// without DescribeConfigs on the cluster.
func (r *reading) topicConfigs() error {
	c := &r.Catalog
	all := make([]metadata.Resource, len(c.Topics))
	for i, t := range c.Topics {
		all[i] = metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}
	}
	tiered := map[string]bool{}
	err := r.configs(r.first, all, func(x *described) {
		r.keep(x)
		for _, e := range x.Configs {
			if key := defaultKeys[e.Name]; key != "" && e.Value != nil && !describe.IsOverride(x, e.Source) {
				c.Defaults[key] = *e.Value
			}
			if describe.EnablesTier(e.Name, e.Value) {
				tiered[x.ResourceName] = true
			}
		}
	})
	for i, t := range c.Topics {
		c.Topics[i].Tiered = tiered[t.Name]
	}
	return err
}

// listedConfigs reads the configs of client metrics, and those of groups, which Kafka lists from
// release 4.1 on.
func (r *reading) listedConfigs() error {
	if !r.supports(kmsg.ListConfigResources) {
		return nil
	}
	resp := describe.Call[*kmsg.ListConfigResourcesResponse](r.first, &kmsg.ListConfigResourcesRequest{
		ResourceTypes: []int8{int8(metadata.ResourceClientMetrics), int8(metadata.ResourceGroup)},
	})
	if resp.ErrorCode != 0 {
		return r.lacks.addRefusal(kerr.ForCode(resp.ErrorCode), noClusterConfigs)
	}
	var all []metadata.Resource
	for _, x := range resp.ConfigResources {
		all = append(all, metadata.Resource{Type: cmp.Or(metadata.ResourceType(x.Type), metadata.ResourceClientMetrics), Name: x.Name})
	}
	slices.SortFunc(all, func(a, b metadata.Resource) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	})
	return r.configs(r.first, all, r.keep)
}

func (r *reading) quotas() error {
	return r.lacks.addRefusal(r.first.AddQuotas(&r.Catalog), noClusterConfigs)
}
