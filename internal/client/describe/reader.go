package describe

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Reader asks one broker. The errors that its methods return are those in the broker's responses.
type Reader struct {
	Send    func(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
	Address string
	Timeout time.Duration
	// Err is the first error of Send. After it, nothing is sent, and all responses are empty.
	Err error
}

// Call sends a request.
func Call[R kmsg.Response](r *Reader, req kmsg.Request) R {
	if r.Err == nil {
		var resp kmsg.Response
		resp, r.Err = r.Send(r.Address, req, r.Timeout)
		if r.Err == nil {
			return resp.(R)
		}
	}
	return req.ResponseKind().(R)
}

// Text returns "" for nil.
func Text(s *string) string { return *cmp.Or(s, new("")) }

// Features also returns the broker's metadata offset, as their epoch.
func (r *Reader) Features() *kmsg.ApiVersionsResponse {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", "0"
	return Call[*kmsg.ApiVersionsResponse](r, req)
}

// Configs describes resources, and calls each for every result. It holds only one response at a
// time, because a topic's result also has all the values that it inherits.
func (r *Reader) Configs(all []metadata.Resource, each func(*kmsg.DescribeConfigsResponseResource)) {
	const perRequest = 500 // about 1 MB
	for some := range slices.Chunk(all, perRequest) {
		req := new(kmsg.DescribeConfigsRequest)
		for _, of := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceType(of.Type), ResourceName: of.Name})
		}
		for _, x := range Call[*kmsg.DescribeConfigsResponse](r, req).Resources {
			each(&x)
		}
	}
}

// IsOverride reports whether a value is a dynamic config of the described resource itself.
func IsOverride(x *kmsg.DescribeConfigsResponseResource, source kmsg.ConfigSource) bool {
	switch x.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		return source == kmsg.ConfigSourceDynamicTopicConfig
	case kmsg.ConfigResourceTypeGroupConfig:
		return source == kmsg.ConfigSourceGroupConfig
	case kmsg.ConfigResourceTypeClientMetrics:
		return source == kmsg.ConfigSourceClientMetricsConfig
	}
	return x.ResourceName == "" || source == kmsg.ConfigSourceDynamicBrokerConfig
}

// Overrides returns the dynamic configs of a resource, as far as their values are shown.
func Overrides(x *kmsg.DescribeConfigsResponseResource) metadata.Config {
	of := metadata.Config{Resource: metadata.Resource{Type: metadata.ResourceType(x.ResourceType), Name: x.ResourceName}}
	for _, e := range x.Configs {
		if e.Value != nil && IsOverride(x, e.Source) {
			of.Entries = append(of.Entries, metadata.ConfigEntry{Name: e.Name, Value: *e.Value})
		}
	}
	slices.SortFunc(of.Entries, func(a, b metadata.ConfigEntry) int { return cmp.Compare(a.Name, b.Name) })
	return of
}

// AddDefaults adds the configs of a broker to a catalog's Defaults and Settings.
func AddDefaults(c *Catalog, broker *kmsg.DescribeConfigsResponseResource) {
	for _, e := range broker.Configs {
		if e.IsSensitive { // hidden, which is not the same as empty
			continue
		}
		if slices.Contains(ComparedKeys, e.Name) {
			c.Defaults[e.Name] = Text(e.Value)
		}
		if e.Value != nil && e.Source != kmsg.ConfigSourceDefaultConfig {
			c.Settings.Add(e.Name, *e.Value)
		}
	}
}

// ACLs returns all ACLs, without IDs.
func (r *Reader) ACLs() (all []metadata.ACL, err error) {
	resp := Call[*kmsg.DescribeACLsResponse](r, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	for _, x := range resp.Resources {
		for _, a := range x.ACLs {
			all = append(all, metadata.ACL{
				ResourceType: int8(x.ResourceType), ResourceName: x.ResourceName, PatternType: int8(x.ResourcePatternType),
				Principal: a.Principal, Host: a.Host, Operation: int8(a.Operation), Permission: int8(a.PermissionType),
			})
		}
	}
	return all, kerr.ForCode(resp.ErrorCode)
}

// AddQuotas adds all quotas to a catalog. It asks twice, because Kafka keeps those of addresses
// apart.
func (r *Reader) AddQuotas(c *Catalog) error {
	for _, filter := range [][]kmsg.DescribeClientQuotasRequestComponent{nil, {{EntityType: "ip", MatchType: kmsg.QuotasMatchTypeAny}}} {
		resp := Call[*kmsg.DescribeClientQuotasResponse](r, &kmsg.DescribeClientQuotasRequest{Components: filter})
		c.NoQuotas = resp.ErrorCode != 0
		if c.NoQuotas {
			return kerr.ForCode(resp.ErrorCode)
		}
		for _, x := range resp.Entries {
			var q metadata.ClientQuota
			for _, e := range x.Entity {
				q.Entity = append(q.Entity, metadata.QuotaEntity{Type: e.Type, Name: e.Name})
			}
			for _, v := range x.Values {
				q.Values = append(q.Values, metadata.QuotaValue{Key: v.Key, Value: v.Value})
			}
			c.AddQuota(q)
		}
	}
	return nil
}

// Groups returns the groups that the broker coordinates. Offsets doesn't work for share groups.
func (r *Reader) Groups() (groups, shareGroups []string, err error) {
	list := Call[*kmsg.ListGroupsResponse](r, kmsg.NewPtrListGroupsRequest())
	for _, g := range list.Groups {
		if g.ProtocolType == "share" {
			shareGroups = append(shareGroups, g.Group)
		} else {
			groups = append(groups, g.Group)
		}
	}
	return groups, shareGroups, kerr.ForCode(list.ErrorCode)
}

// Offsets returns all offsets of some groups. A topic has either its name or its ID.
func (r *Reader) Offsets(groups []string) []kmsg.OffsetFetchResponseGroup {
	if len(groups) == 0 {
		return nil
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, name := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1})
	}
	return Call[*kmsg.OffsetFetchResponse](r, req).Groups
}
