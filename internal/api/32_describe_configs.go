package api

// DescribeConfigs, versions 0 to 4 (KIP-133, 226 synonyms, 569 types and docs, 714 client metrics,
// 848 groups).

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeConfigs handles API 32.
func (b *Broker) DescribeConfigs(r *rpc.Request) *rpc.Pending {
	return describeConfigs(r, b.Authorize, configView{image: b.Image(), config: b.Config(), id: b.ID, loggers: b.Loggers})
}

// configView contains what a node needs to describe configs. Brokers and controllers describe them
// in the same way.
type configView struct {
	image   *metadata.Image
	config  *config.Broker
	id      kafka.BrokerID
	loggers Loggers
	node    []config.Entry // kept, because a request can ask for them many times
}

func describeConfigs(r *rpc.Request, a Authorize, v configView) *rpc.Pending {
	var req kmsg.DescribeConfigsRequest
	if !decode(r, &req) {
		return nil
	}
	resp := kmsg.NewPtrDescribeConfigsResponse()
	// Kafka refuses the whole request if it contains an unknown resource type.
	for _, q := range req.Resources {
		switch metadata.ResourceType(q.ResourceType) {
		case metadata.ResourceTopic, metadata.ResourceBroker, metadata.ResourceBrokerLogger, metadata.ResourceClientMetrics, metadata.ResourceGroup:
			continue
		}
		for _, q := range req.Resources {
			rr := kmsg.NewDescribeConfigsResponseResource()
			rr.ResourceType, rr.ResourceName = q.ResourceType, q.ResourceName
			rr.ErrorCode, rr.ErrorMessage = kerr.InvalidRequest.Code, kerr.Message(kerr.InvalidRequest)
			resp.Resources = append(resp.Resources, rr)
		}
		respond(r, resp)
		return nil
	}
	results := listing[kmsg.DescribeConfigsResponseResource]{r: r, resp: resp, list: &resp.Resources}
	var tooLarge error
	for i := range req.Resources {
		q := &req.Resources[i]
		rr := kmsg.NewDescribeConfigsResponseResource()
		rr.ResourceType, rr.ResourceName, rr.ErrorMessage = q.ResourceType, q.ResourceName, new("")
		var entries []config.Entry
		err := a.config(r, kmsg.ACLOperationDescribeConfigs, q.ResourceType, q.ResourceName)
		if tooLarge == nil && results.full() {
			tooLarge = kerr.InvalidRequest.With("The answer is full: %s", limitAndFix(r))
		}
		if err = cmp.Or(err, tooLarge); err == nil {
			entries, err = v.entries(q)
		}
		if err != nil {
			rr.ErrorCode, rr.ErrorMessage = kerr.Code(err), kerr.Message(err)
			if err == error(kerr.UnknownTopicOrPartition) {
				rr.ErrorMessage = new("")
			}
		}
		for _, e := range entries {
			if len(q.ConfigNames) > 0 && !slices.Contains(q.ConfigNames, e.Name) {
				continue
			}
			rr.Configs = append(rr.Configs, configEntry(&e, req.IncludeSynonyms, req.IncludeDocumentation))
		}
		results.add(rr, len(rr.Configs))
	}
	results.respond()
	return nil
}

func configEntry(e *config.Entry, synonyms, docs bool) kmsg.DescribeConfigsResponseResourceConfig {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value, c.ReadOnly, c.IsSensitive = e.Name, e.Value, e.ReadOnly, e.Sensitive
	c.Source, c.ConfigType = kmsg.ConfigSource(e.Source), kmsg.ConfigType(e.Type)
	if docs && e.Doc != "" {
		c.Documentation = &e.Doc
	}
	if synonyms {
		for _, s := range e.Synonyms {
			cs := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			cs.Name, cs.Value, cs.Source = s.Name, s.Value, kmsg.ConfigSource(s.Source)
			c.ConfigSynonyms = append(c.ConfigSynonyms, cs)
		}
	}
	return c
}

func (v *configView) overrides(t metadata.ResourceType, name string) map[string]string {
	m := make(map[string]string)
	if c := v.image.Config(metadata.Resource{Type: t, Name: name}); c != nil {
		for _, e := range c.Entries {
			m[e.Name] = e.Value
		}
	}
	return m
}

func (v *configView) entries(q *kmsg.DescribeConfigsRequestResource) ([]config.Entry, error) {
	name := q.ResourceName
	switch metadata.ResourceType(q.ResourceType) {
	case metadata.ResourceTopic:
		if why := kafka.CheckTopicName(name); why != "" {
			return nil, kerr.InvalidTopicException.With("Topic name is invalid: %s", why)
		}
		if v.image.Topic(name) == nil {
			return nil, kerr.UnknownTopicOrPartition
		}
		return v.topicEntries(v.image.Topic(name)), nil
	case metadata.ResourceBroker:
		if name == "" {
			return v.config.DescribeClusterDefault(), nil
		}
		if err := v.ownID(name, "or empty string, "); err != nil {
			return nil, err
		}
		if v.node == nil {
			v.node = v.nodeEntries()
		}
		return v.node, nil
	case metadata.ResourceBrokerLogger:
		if name == "" {
			return nil, kerr.InvalidRequest.With("Broker id must not be empty")
		}
		if err := v.ownID(name, ""); err != nil {
			return nil, err
		}
		var out []config.Entry
		for logger, level := range v.loggers.Levels() {
			out = append(out, config.Entry{Name: logger, Value: &level, Source: config.SourceBrokerLogger})
		}
		sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
		return out, nil
	case metadata.ResourceClientMetrics:
		if name == "" {
			return nil, kerr.InvalidRequest.With("Client metrics subscription name must not be empty")
		}
		return config.DescribeClientMetrics(v.overrides(metadata.ResourceClientMetrics, name)), nil
	case metadata.ResourceGroup:
		if name == "" {
			return nil, kerr.InvalidRequest.With("Group name must not be empty")
		}
		return v.config.DescribeGroup(v.overrides(metadata.ResourceGroup, name)), nil
	}
	return nil, kerr.InvalidRequest.With("Unsupported resource type: %d", q.ResourceType)
}

// topicEntries describes the default minimum as that of the topic's largest partition.
func (v *configView) topicEntries(t *metadata.Topic) []config.Entry {
	all := v.config.DescribeTopic(v.overrides(metadata.ResourceTopic, t.Name))
	if safeguard.MinISR(v.image, t.Name, v.id, v.config.FileMinISR()) == kafka.DefaultMinISR {
		n := 1
		for _, p := range t.Partitions() {
			n = max(n, kafka.DefaultMinISR.Of(len(p.Replicas), len(p.Adding), len(p.Removing)))
		}
		setDefault(all, safeguard.MinISRKey, n)
	}
	return all
}

func (v *configView) nodeEntries() []config.Entry {
	all := v.config.Describe()
	if v.config.FileReplicationFactor() == 0 {
		setDefault(all, "default.replication.factor", safeguard.DefaultFactor(v.image))
	}
	return all
}

func setDefault(all []config.Entry, key string, n int) {
	all[slices.IndexFunc(all, func(e config.Entry) bool { return e.Name == key })].SetDefault(n)
}

func (v *configView) ownID(name, orEmpty string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return kerr.InvalidRequest.With("Broker id must be an integer, but it is: %s", name)
	}
	if kafka.BrokerID(id) != v.id {
		return kerr.InvalidRequest.With("%s", fmt.Sprintf("Unexpected broker id, expected %d %sbut received %s", v.id, orEmpty, name))
	}
	return nil
}
