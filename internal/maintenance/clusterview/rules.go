package clusterview

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/topicrules"
)

// RuleNotices names the topics that break a rule, and the rules that are set but not enforced.
func (s Reader) RuleNotices(v *View) []Notice {
	enforced, err := calls.TopicRules.Answer(s.Admin.Controller("topicRules", calls.TopicRules.Request(calls.None{})))
	if err != nil && !errors.Is(err, extension.ErrUnsupported) {
		return nil // other notices name a missing controller or permission
	}
	return v.ruleNotices(enforced, s.brokersRules(v))
}

func (v *View) ruleNotices(enforced, ofBrokers topicrules.Rules) []Notice {
	var all notices
	shapes := v.shapes(enforced)
	var inForce, ignored []string
	for _, rule := range enforced.All() {
		var topics []string
		for topic, shape := range shapes {
			if rule.BrokenBy(shape) {
				topics = append(topics, topic)
			}
		}
		slices.Sort(topics)
		all.suspect(topics, "Topics that break "+rule.Setting, "Change them, or add their prefixes to "+topicrules.ExemptKey+".")
		inForce = append(inForce, rule.Setting)
	}
	for _, rule := range ofBrokers.All() {
		if !slices.Contains(inForce, rule.Setting) {
			ignored = append(ignored, rule.Setting)
		}
	}
	all.suspect(ignored, "Rules for topics that the active controller doesn't enforce",
		"It reads its own file and the cluster-wide configs, unless it runs Kafka or an older release. See highwater docs topic-rules.")
	return all
}

// shapes describes the topics that the rules cover, as far as their configs are known.
func (v *View) shapes(rules topicrules.Rules) map[string]topicrules.Shape {
	shapes := map[string]topicrules.Shape{}
	for _, p := range v.Partitions {
		configs, replicas := v.Configs[p.ID.Topic], len(p.Target())
		if configs == nil || !rules.Covers(p.ID.Topic) {
			continue
		}
		shape, seen := shapes[p.ID.Topic]
		if !seen {
			retention, _ := strconv.ParseInt(configs["retention.ms"], 10, 64)
			policy := strings.Fields(strings.ReplaceAll(configs["cleanup.policy"], ",", " "))
			shape = topicrules.Shape{Replicas: replicas, MinISR: replicas, Retention: topicrules.Retention(policy, retention), Unclean: configs[uncleanKey] == "true"}
		}
		shape.Partitions++
		shape.Replicas, shape.MinISR = min(shape.Replicas, replicas), min(shape.MinISR, replicas, p.MinISR)
		shapes[p.ID.Topic] = shape
	}
	return shapes
}

// brokersRules returns the rules as one broker has them, or none if it doesn't tell.
func (s Reader) brokersRules(v *View) topicrules.Rules {
	i := slices.IndexFunc(v.Brokers, func(b safety.Broker) bool { return v.Reports[b.ID].Answered })
	if i < 0 {
		return topicrules.Rules{}
	}
	id := v.Brokers[i].ID
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(id)), ConfigNames: topicrules.Keys}}
	resp, err := s.AskOnce(v.Reports[id].Link, req)
	if err != nil {
		return topicrules.Rules{}
	}
	return topicrules.Of(func(key string) (string, bool) {
		for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			for _, c := range r.Configs {
				if c.Name == key && c.Value != nil {
					return *c.Value, true
				}
			}
		}
		return "", false
	})
}
