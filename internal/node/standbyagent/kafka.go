package standbyagent

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// detailsInterval is how often Kafka's configs, ACLs and quotas are read, unless it has new topics.
const detailsInterval = 5 * time.Second

// probeTopic is a name that no ACL mentions. It shows whether the link may describe every topic.
const probeTopic = "0.highwater.standby.probe"

// kafkaReader asks one broker that knows nothing of pairs. After an error it sends nothing.
type kafkaReader struct {
	net     Network
	address string
	timeout time.Duration
	err     error
}

func call[R kmsg.Response](r *kafkaReader, req kmsg.Request) R {
	if r.err == nil {
		var resp kmsg.Response
		if resp, r.err = r.net.Peer(r.address, req, r.timeout); r.err == nil {
			return resp.(R)
		}
	}
	return req.ResponseKind().(R)
}

// features also returns the broker's metadata offset, as their epoch.
func (r *kafkaReader) features() *kmsg.ApiVersionsResponse {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", "0"
	return call[*kmsg.ApiVersionsResponse](r, req)
}

func text(s *string) string { return *cmp.Or(s, new("")) }

// readKafka puts an answer together from Kafka's admin requests.
func (a *Agent) readKafka(k *known, at string, withCatalog bool) (*standby.Answer, error) {
	r := &kafkaReader{net: a.o.Network, address: at, timeout: quick}
	before, req := r.features(), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	if withCatalog {
		req.Topics, r.timeout = nil, slow
	}
	m := call[*kmsg.MetadataResponse](r, req)
	out := &standby.Answer{Cluster: text(m.ClusterID), Oldest: max(before.FinalizedFeaturesEpoch, 1)}
	for _, b := range m.Brokers {
		out.Brokers = append(out.Brokers, standby.Broker{ID: kafka.BrokerID(b.NodeID), Address: address(b.Host, b.Port)})
	}
	slices.SortFunc(out.Brokers, func(a, b standby.Broker) int { return cmp.Compare(a.ID, b.ID) })
	if out.Newest = out.Oldest; !withCatalog || r.err != nil {
		return out, r.err
	}
	if len(m.Brokers) == 0 { // in ZooKeeper mode, it would call every topic unknown
		return nil, errors.New("it has no metadata yet")
	}
	if m.Version < 12 {
		return nil, errors.New("it is too old to be a source; upgrade it to Kafka 3.9")
	}
	slices.SortFunc(m.Topics, func(a, b kmsg.MetadataResponseTopic) int { return cmp.Compare(text(a.Topic), text(b.Topic)) })
	// The digest says when the details must be read again.
	h := sha256.New()
	for _, t := range m.Topics {
		h.Write(t.TopicID[:])
	}
	out.Digest = fmt.Sprintf("%x/%d", h.Sum(nil), a.o.Now().Truncate(detailsInterval).Unix())
	if k.peer != nil && k.peer.Digest == out.Digest {
		out.Catalog = new(*k.peer.Catalog)
	} else {
		out.Catalog = r.details(k, m, before)
	}
	r.topics(k, m, out.Catalog)
	out.Newest = max(r.features().FinalizedFeaturesEpoch, 1)
	return out, r.err
}

// topics sets the topics, and asks about those that only the standby has.
func (r *kafkaReader) topics(k *known, m *kmsg.MetadataResponse, c *standby.Catalog) {
	tiered := map[string]bool{}
	for _, of := range c.Configs {
		tiered[of.Resource.Name] = standby.IsTiered(&of)
	}
	c.Topics, c.Gone = nil, nil
	for _, t := range m.Topics {
		name := text(t.Topic)
		if t.ErrorCode != 0 || standby.Local(name) || c.Hidden && kafka.IsInternalTopic(name) {
			continue
		}
		topic := standby.Topic{ID: t.TopicID, Name: name, Factor: math.MaxInt16, Tiered: tiered[name], Leaders: make([]standby.Leader, len(t.Partitions))}
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(topic.Leaders) {
				topic.Factor, topic.Leaders[p.Partition] = min(topic.Factor, len(p.Replicas)), standby.Leader{ID: kafka.BrokerID(p.Leader), Epoch: kafka.LeaderEpoch(p.LeaderEpoch)}
			}
		}
		c.Topics = append(c.Topics, topic)
	}
	if c.Hidden {
		c.Topics = append(c.Topics, ownOffsetsTopic(k.state.Pair))
	}
	listed, req := c.ByID(), &kmsg.MetadataRequest{}
	for t := range k.image.Topics() {
		if listed[t.ID] == nil {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: t.ID})
		}
	}
	if req.Topics == nil {
		return
	}
	for _, t := range call[*kmsg.MetadataResponse](r, req).Topics {
		if t.ErrorCode == kerr.UnknownTopicID.Code {
			c.Gone = append(c.Gone, t.TopicID)
		}
	}
}

// details returns a catalog without its topics.
func (r *kafkaReader) details(k *known, m *kmsg.MetadataResponse, v *kmsg.ApiVersionsResponse) *standby.Catalog {
	c := &standby.Catalog{Kafka: true, Hidden: k.state.Polls, Features: map[string]int16{}, Defaults: map[string]string{}, Notes: []string{
		"Kafka's SCRAM secrets, delegation tokens, and configs of groups and client metrics are not copied. Create them here, with client.id=" + extension.LocalClient + ".",
	}}
	for _, f := range v.FinalizedFeatures {
		c.Features[f.Name] = f.MaxVersionLevel
	}
	req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}
	for _, name := range []string{probeTopic, kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic} {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for _, t := range call[*kmsg.MetadataResponse](r, req).Topics {
		switch denied := t.ErrorCode == kerr.TopicAuthorizationFailed.Code || t.ErrorCode == 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0; {
		case !denied:
		case text(t.Topic) == probeTopic:
			c.Notes = append(c.Notes, "The link may not describe every topic. Those that it can't see are not copied.")
		case k.state.Role == pair.None:
			c.Hidden = true
		case !c.Hidden:
			c.Problems = append(c.Problems, "The link needs Read on "+text(t.Topic)+".")
		}
	}
	// A service may deny that the topic exists, although it has groups.
	if !c.Hidden && !slices.ContainsFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return text(t.Topic) == kafka.ConsumerOffsetsTopic }) {
		c.Notes = append(c.Notes, "The source shows no __consumer_offsets. If it has groups all the same, their offsets are only copied with follow --poll-offsets.")
	}
	r.defaults(m, c)
	r.configs(m, c)
	r.acls(c)
	r.quotas(c)
	return c
}

// defaults asks a broker at its own address. It only describes itself, and r may have an alias.
func (r *kafkaReader) defaults(m *kmsg.MetadataResponse, c *standby.Catalog) {
	same := func(b kmsg.MetadataResponseBroker) bool { return address(b.Host, b.Port) == r.address }
	b := m.Brokers[max(0, slices.IndexFunc(m.Brokers, same))]
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(b.NodeID),
	}}}
	c.Settings = standby.Settings{}
	for _, x := range call[*kmsg.DescribeConfigsResponse](&kafkaReader{r.net, address(b.Host, b.Port), quick, r.err}, req).Resources {
		for _, e := range x.Configs {
			if e.IsSensitive { // hidden, which is not the same as empty
				continue
			}
			if slices.Contains(standby.ComparedKeys, e.Name) {
				c.Defaults[e.Name] = text(e.Value)
			}
			if e.Value != nil && e.Source != kmsg.ConfigSourceDefaultConfig {
				c.Settings.Add(e.Name, *e.Value)
			}
		}
	}
	if len(c.Defaults) == 0 {
		c.Notes = append(c.Notes, "The source's brokers don't show their defaults, such as log.retention.hours. Compare them yourself.")
	}
}

func (r *kafkaReader) configs(m *kmsg.MetadataResponse, c *standby.Catalog) {
	all := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	for _, t := range m.Topics {
		if name := text(t.Topic); !c.Hidden || !kafka.IsInternalTopic(name) {
			all = append(all, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
		}
	}
	if c.Hidden {
		c.Configs = append(c.Configs, ownOffsetsConfig)
	}
	for some := range slices.Chunk(all, 500) {
		for _, x := range call[*kmsg.DescribeConfigsResponse](r, &kmsg.DescribeConfigsRequest{Resources: some}).Resources {
			addConfig(c, x)
		}
	}
}

func addConfig(c *standby.Catalog, x kmsg.DescribeConfigsResponseResource) {
	of := metadata.Config{Resource: metadata.Resource{Type: metadata.ResourceType(x.ResourceType), Name: x.ResourceName}}
	switch topic := of.Resource.Type == metadata.ResourceTopic; {
	case x.ErrorCode == kerr.UnknownTopicOrPartition.Code:
	case x.ErrorCode != 0 && topic:
		c.Problems = append(c.Problems, "The link needs DescribeConfigs on "+x.ResourceName+".")
	case x.ErrorCode != 0:
		c.Notes = append(c.Notes, "The cluster's defaults for topics are not copied. That needs DescribeConfigs on the cluster.")
	default:
		for _, e := range x.Configs {
			if e.Value != nil && (!topic || e.Source == kmsg.ConfigSourceDynamicTopicConfig) {
				of.Entries = append(of.Entries, metadata.ConfigEntry{Name: e.Name, Value: *e.Value})
			}
		}
		slices.SortFunc(of.Entries, func(a, b metadata.ConfigEntry) int { return cmp.Compare(a.Name, b.Name) })
		c.Configs = append(c.Configs, of)
	}
}

func (r *kafkaReader) acls(c *standby.Catalog) {
	resp := call[*kmsg.DescribeACLsResponse](r, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	})
	if c.NoACLs = resp.ErrorCode != 0; c.NoACLs && resp.ErrorCode != kerr.SecurityDisabled.Code {
		c.Notes = append(c.Notes, "ACLs are not copied. That needs Describe on the cluster.")
	}
	var denied []string
	for _, x := range resp.Resources {
		for _, a := range x.ACLs {
			hides := a.Operation == kmsg.ACLOperationDescribe || a.Operation == kmsg.ACLOperationAll
			if hides && x.ResourceType == kmsg.ACLResourceTypeTopic && a.PermissionType == kmsg.ACLPermissionTypeDeny {
				denied = append(denied, x.ResourceName+" from "+a.Principal)
			}
			c.ACLs = append(c.ACLs, metadata.ACL{
				ResourceType: int8(x.ResourceType), ResourceName: x.ResourceName, PatternType: int8(x.ResourcePatternType),
				Principal: a.Principal, Host: a.Host, Operation: int8(a.Operation), Permission: int8(a.PermissionType),
			})
		}
	}
	if slices.Sort(denied); denied != nil {
		c.Notes = append(c.Notes, "Topics that the link can't see are not copied. ACLs hide "+strings.Join(slices.Compact(denied), ", ")+".")
	}
}

// quotas asks twice, because Kafka keeps those of addresses apart.
func (r *kafkaReader) quotas(c *standby.Catalog) {
	for _, filter := range [][]kmsg.DescribeClientQuotasRequestComponent{nil, {{EntityType: "ip", MatchType: kmsg.QuotasMatchTypeAny}}} {
		resp := call[*kmsg.DescribeClientQuotasResponse](r, &kmsg.DescribeClientQuotasRequest{Components: filter})
		if c.NoQuotas = resp.ErrorCode != 0; c.NoQuotas {
			c.Notes = append(c.Notes, "Quotas are not copied. That needs DescribeConfigs on the cluster.")
			return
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
}
