package controller

import (
	"cmp"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
)

// topicRules returns the rules in force. A cluster-wide value wins over this controller's file.
func (c *Controller) topicRules() topicrules.Rules {
	if !c.pairing.state().Role.Serves() { // its topics are as the primary or the backup has them
		return topicrules.Rules{}
	}
	return c.configuredRules()
}

func (c *Controller) configuredRules() topicrules.Rules {
	sources := []topicrules.Source{func(key string) (string, bool) {
		return c.Image().ConfigValue(metadata.Resource{Type: metadata.ResourceBroker}, key)
	}}
	if c.opt.Config != nil {
		sources = append(sources, c.opt.Config.Static)
	}
	return topicrules.Of(sources...)
}

// rulesFor returns the rules for a request with the given tags. A restore must keep its records
// whatever their age, so it asks for none. That is granted to a user who could change the rules.
func (c *Controller) rulesFor(x *Context, restoring extension.Field, tags *kmsg.Tags) topicrules.Rules {
	if restoring.IsSet(tags) && (x.Operates == nil || x.Operates()) {
		return topicrules.Rules{}
	}
	return c.topicRules()
}

// describeRules answers doctor's question for the rules.
func (c *Controller) describeRules(req kmsg.Request) (Result, bool) {
	resp, ok := calls.TopicRules.Serve(req, calls.Listener{}, func(_ calls.None, reply calls.Reply[topicrules.Rules]) kmsg.Response {
		return reply(c.configuredRules(), nil)
	})
	return Result{Response: resp}, ok
}

// ownConfigs are those of a topic that may not exist yet, over the configs of the brokers.
type ownConfigs struct {
	topic   map[string]string
	brokers safeguard.Configs
}

func (o ownConfigs) ConfigValue(of metadata.Resource, key string) (string, bool) {
	if of.Type != metadata.ResourceTopic {
		return o.brokers.ConfigValue(of, key)
	}
	text, ok := o.topic[key]
	return text, ok
}

// shape returns how the rules see a topic with the given configs of its own.
func (c *Controller) shape(topic string, own map[string]string, partitions, replicas int) topicrules.Shape {
	layers := c.layers()
	layers.Topic = own
	value := func(name string) config.Value {
		key := config.TopicTable.Lookup(name)
		text, _, _ := layers.Resolve(name)
		if v, _, err := key.ParseStored(text); err == nil {
			return v
		}
		return key.DefaultValue()
	}
	fileMinISR := cmp.Or(safeguard.FilesMinISR(c.Image()), c.opt.FileMinISR)
	return topicrules.Shape{
		Replicas:   replicas,
		MinISR:     safeguard.MinISR(ownConfigs{own, c.Image()}, topic, c.opt.NodeID, fileMinISR).Of(replicas, 0, 0),
		Partitions: partitions,
		Retention:  topicrules.Retention(value("cleanup.policy").List, value("retention.ms").Int),
		Unclean:    value(uncleanTopicKey.Name).Bool,
	}
}

func (c *Controller) configsOf(t *metadata.Topic) map[string]string {
	return entries(c.Image().Config(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}))
}

// factorOf returns a partition's replication factor. During a reassignment, it is the target's.
func factorOf(p *metadata.Partition) int { return len(withoutAll(p.Replicas, p.Removing)) }

func smallestFactor(t *metadata.Topic) int {
	smallest := math.MaxInt
	for id := range int32(t.Len()) {
		if p, ok := t.Partition(id); ok {
			smallest = min(smallest, factorOf(&p))
		}
	}
	return smallest
}

func (c *Controller) checkNewTopic(rules topicrules.Rules, topic string, own map[string]string, partitions, replicas int) error {
	if !rules.Covers(topic) {
		return nil
	}
	return rules.Check(topic, nil, c.shape(topic, own, partitions, replicas))
}

// checkNewConfigs allows every change of a resource that is no existing topic.
func (c *Controller) checkNewConfigs(rules topicrules.Rules, res metadata.Resource, own map[string]string) error {
	t := c.Image().Topic(res.Name)
	if res.Type != metadata.ResourceTopic || t == nil || !rules.Covers(t.Name) {
		return nil
	}
	replicas := smallestFactor(t)
	return rules.Check(t.Name, new(c.shape(t.Name, c.configsOf(t), t.Len(), replicas)), c.shape(t.Name, own, t.Len(), replicas))
}

// checkNewLayout judges a change from one replication factor to another, with partitions in all.
func (c *Controller) checkNewLayout(rules topicrules.Rules, t *metadata.Topic, partitions, from, to int) error {
	if !rules.Covers(t.Name) || (partitions == t.Len() && to >= from) {
		return nil
	}
	own := c.configsOf(t)
	return rules.Check(t.Name, new(c.shape(t.Name, own, t.Len(), from)), c.shape(t.Name, own, partitions, to))
}
