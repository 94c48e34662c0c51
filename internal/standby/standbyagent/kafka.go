package standbyagent

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// detailsInterval is how often Kafka's configs, ACLs and quotas are read, unless it has new topics.
const detailsInterval = 5 * time.Second

// probeTopic is a name that no ACL mentions. It shows whether the link may describe every topic.
const probeTopic = "0.highwater.standby.probe"

// kafkaReader asks one broker that knows nothing of pairs.
type kafkaReader struct{ *describe.Reader }

func (a *Agent) reader(address string, timeout time.Duration) *describe.Reader {
	return &describe.Reader{Send: a.o.Network.Peer, Address: address, Timeout: timeout}
}

// readKafka puts an answer together from Kafka's admin requests.
func (a *Agent) readKafka(k *known, at string, withCatalog bool) (*standby.Answer, error) {
	r := &kafkaReader{a.reader(at, quick)}
	before, req := r.Features(), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	if withCatalog {
		req.Topics, r.Timeout = nil, slow
	}
	m := describe.Call[*kmsg.MetadataResponse](r.Reader, req)
	out := &standby.Answer{ClusterID: describe.Text(m.ClusterID), MinMetadataOffset: max(before.FinalizedFeaturesEpoch, 1)}
	out.Brokers = describe.BrokersOf(m)
	slices.SortFunc(out.Brokers, func(a, b describe.Broker) int { return cmp.Compare(a.ID, b.ID) })
	out.MaxMetadataOffset = out.MinMetadataOffset
	if !withCatalog || r.Err != nil {
		return out, r.Err
	}
	if len(m.Brokers) == 0 { // in ZooKeeper mode, it would call every topic unknown
		return nil, errors.New("it has no metadata yet")
	}
	if m.Version < 12 {
		return nil, errors.New("it is too old to be a source; upgrade it to Kafka 3.9")
	}
	slices.SortFunc(m.Topics, func(a, b kmsg.MetadataResponseTopic) int {
		return cmp.Compare(describe.Text(a.Topic), describe.Text(b.Topic))
	})
	// The digest says when the details must be read again.
	h := sha256.New()
	for _, t := range m.Topics {
		h.Write(t.TopicID[:])
	}
	out.CatalogDigest = fmt.Sprintf("%x/%d", h.Sum(nil), a.o.Now().Truncate(detailsInterval).Unix())
	if k.peer != nil && k.peer.CatalogDigest == out.CatalogDigest {
		out.Catalog = new(*k.peer.Catalog)
	} else {
		out.Catalog = r.details(k, m, before)
	}
	r.topics(k, m, out.Catalog)
	out.MaxMetadataOffset = max(r.Features().FinalizedFeaturesEpoch, 1)
	return out, r.Err
}

// topics sets the topics, and asks about those that only the standby has.
func (r *kafkaReader) topics(k *known, m *kmsg.MetadataResponse, c *describe.Catalog) {
	tiered := map[string]bool{}
	for _, of := range c.Configs {
		tiered[of.Resource.Name] = describe.IsTiered(&of)
	}
	c.Topics, c.Gone = nil, nil
	for _, t := range m.Topics {
		name := describe.Text(t.Topic)
		if t.ErrorCode != 0 || describe.Local(name) || (c.Hidden && kafka.IsInternalTopic(name)) {
			continue
		}
		topic := describe.TopicOf(t)
		topic.Tiered = tiered[name]
		c.Topics = append(c.Topics, topic)
	}
	if c.Hidden {
		c.Topics = append(c.Topics, ownOffsetsTopic(k.state.PairID))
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
	for _, t := range describe.Call[*kmsg.MetadataResponse](r.Reader, req).Topics {
		if t.ErrorCode == kerr.UnknownTopicID.Code {
			c.Gone = append(c.Gone, t.TopicID)
		}
	}
}

// details returns a catalog without its topics.
func (r *kafkaReader) details(k *known, m *kmsg.MetadataResponse, v *kmsg.ApiVersionsResponse) *describe.Catalog {
	c := &describe.Catalog{Kafka: true, Hidden: k.state.PollsOffsets, Features: map[string]int16{}, Defaults: map[string]string{}, Notes: []string{
		"Kafka's SCRAM secrets, delegation tokens, and configs of groups and client metrics are not copied. Create them here, with client.id=" + extension.LocalClient + ".",
	}}
	for _, f := range v.FinalizedFeatures {
		c.Features[f.Name] = f.MaxVersionLevel
	}
	req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}
	for _, name := range []string{probeTopic, kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic} {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for _, t := range describe.Call[*kmsg.MetadataResponse](r.Reader, req).Topics {
		switch denied := t.ErrorCode == kerr.TopicAuthorizationFailed.Code || (t.ErrorCode == 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0); {
		case !denied:
		case describe.Text(t.Topic) == probeTopic:
			c.Notes = append(c.Notes, "The link may not describe every topic. Those that it can't see are not copied.")
		case k.state.Role == pair.None:
			c.Hidden = true
		case !c.Hidden:
			c.Problems = append(c.Problems, "The link needs Read on "+describe.Text(t.Topic)+".")
		}
	}
	// A service may deny that the topic exists, although it has groups.
	if !c.Hidden && !slices.ContainsFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return describe.Text(t.Topic) == kafka.ConsumerOffsetsTopic }) {
		c.Notes = append(c.Notes, "The source shows no __consumer_offsets. If it has groups all the same, their offsets are only copied with follow --poll-offsets.")
	}
	r.defaults(m, c)
	r.configs(m, c)
	r.acls(c)
	if r.AddQuotas(c) != nil {
		c.Notes = append(c.Notes, "Quotas are not copied. That needs DescribeConfigs on the cluster.")
	}
	return c
}

// defaults asks a broker at its own address. It only describes itself, and r may have an alias.
func (r *kafkaReader) defaults(m *kmsg.MetadataResponse, c *describe.Catalog) {
	same := func(b kmsg.MetadataResponseBroker) bool { return describe.Address(b.Host, b.Port) == r.Address }
	b := m.Brokers[max(0, slices.IndexFunc(m.Brokers, same))]
	own := describe.Reader{Send: r.Send, Address: describe.Address(b.Host, b.Port), Timeout: quick, Err: r.Err}
	c.Settings = describe.Settings{}
	own.Configs([]metadata.Resource{{Type: metadata.ResourceBroker, Name: fmt.Sprint(b.NodeID)}}, func(x *kmsg.DescribeConfigsResponseResource) {
		describe.AddDefaults(c, x)
	})
	if len(c.Defaults) == 0 {
		c.Notes = append(c.Notes, "The source's brokers don't show their defaults, such as log.retention.hours. Compare them yourself.")
	}
}

func (r *kafkaReader) configs(m *kmsg.MetadataResponse, c *describe.Catalog) {
	all := []metadata.Resource{describe.ClusterDefaults}
	for _, t := range m.Topics {
		if name := describe.Text(t.Topic); !c.Hidden || !kafka.IsInternalTopic(name) {
			all = append(all, metadata.Resource{Type: metadata.ResourceTopic, Name: name})
		}
	}
	if c.Hidden {
		c.Configs = append(c.Configs, ownOffsetsConfig)
	}
	r.Configs(all, func(x *kmsg.DescribeConfigsResponseResource) { addConfig(c, x) })
}

func addConfig(c *describe.Catalog, x *kmsg.DescribeConfigsResponseResource) {
	switch topic := x.ResourceType == kmsg.ConfigResourceTypeTopic; {
	case x.ErrorCode == kerr.UnknownTopicOrPartition.Code:
	case x.ErrorCode != 0 && topic:
		c.Problems = append(c.Problems, "The link needs DescribeConfigs on "+x.ResourceName+".")
	case x.ErrorCode != 0:
		c.Notes = append(c.Notes, "The cluster's defaults for topics are not copied. That needs DescribeConfigs on the cluster.")
	default:
		c.Configs = append(c.Configs, describe.Overrides(x))
	}
}

func (r *kafkaReader) acls(c *describe.Catalog) {
	var err error
	c.ACLs, err = r.ACLs()
	c.NoACLs = err != nil
	if c.NoACLs && !errors.Is(err, kerr.SecurityDisabled) {
		c.Notes = append(c.Notes, "ACLs are not copied. That needs Describe on the cluster.")
	}
	var denied []string
	for _, a := range c.ACLs {
		hides := a.Operation == int8(kmsg.ACLOperationDescribe) || a.Operation == int8(kmsg.ACLOperationAll)
		if hides && a.ResourceType == int8(kmsg.ACLResourceTypeTopic) && a.Permission == int8(kmsg.ACLPermissionTypeDeny) {
			denied = append(denied, a.ResourceName+" from "+a.Principal)
		}
	}
	slices.Sort(denied)
	if denied != nil {
		c.Notes = append(c.Notes, "Topics that the link can't see are not copied. ACLs hide "+strings.Join(slices.Compact(denied), ", ")+".")
	}
}
