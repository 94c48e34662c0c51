package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
)

const minISRKey = "min.insync.replicas"

// settingPlan says what another value of a topic's config does.
type settingPlan struct {
	Old      string   `json:"old"`
	New      string   `json:"new"`
	Warnings []string `json:"warnings"`
	Expiry   *expiry  `json:"expiry"` // nil unless retention gets stricter
}

// topicSettings has the values in force, by key.
type topicSettings map[string]string

// value parses a config as a broker does.
func (t topicSettings) value(key string) config.Value {
	v, _ := config.TopicTable.Lookup(key).Parse(t[key]) // a broker has accepted it
	return v
}

func (t topicSettings) hasPolicy(name string) bool {
	return slices.Contains(t.value("cleanup.policy").List, name)
}

func settingsOf(k *connection, s *step) (topicSettings, error) {
	if s.Setting == minISRKey {
		return nil, refuse(http.StatusBadRequest, "use the action min-isr, which asks whether the value is safe")
	}
	rows, err := topicConfigs(k, s.Topic)
	all := topicSettings{}
	for _, row := range rows {
		all[row.Name] = row.Value
	}
	return all, err
}

func planSetting(k *connection, s *step) (any, error) {
	before, err := settingsOf(k, s)
	if err != nil {
		return nil, err
	}
	trial := s.settingRequest()
	trial.ValidateOnly = true
	if err := alterConfigs(k, trial); err != nil {
		return nil, err
	}
	l, err := k.topicLayout(s.Topic)
	if err != nil {
		return nil, err
	}
	after := maps.Clone(before)
	after[s.Setting] = s.Value
	if s.Default {
		if after[s.Setting], err = defaultOf(l, s.Setting); err != nil {
			return nil, err
		}
	}
	return settingPlan{Old: before[s.Setting], New: after[s.Setting], Warnings: list(settingWarnings(before, after)), Expiry: planExpiry(l, before, after)}, nil
}

func setSetting(k *connection, s *step) error {
	now, err := settingsOf(k, s)
	if err != nil {
		return err
	}
	if now[s.Setting] != s.Old {
		return refuse(http.StatusConflict, "the value has changed since the plan was made, so it was not set")
	}
	return alterConfigs(k, s.settingRequest())
}

func (s *step) settingRequest() *kmsg.IncrementalAlterConfigsRequest {
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: s.Setting, Value: &s.Value}
	if s.Default {
		change.Op, change.Value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.Topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}}}
	return req
}

func alterConfigs(k *connection, req *kmsg.IncrementalAlterConfigsRequest) error {
	r, err := k.Admin.Controller("incrementalAlterConfigs", req)
	if err != nil {
		return err
	}
	for _, resource := range r.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		err = cmp.Or(err, codeError(resource.ErrorCode, resource.ErrorMessage))
	}
	return err
}

// settingWarnings names what a change can lose, apart from retention.
func settingWarnings(before, after topicSettings) (warnings []string) {
	warn := func(applies bool, text string) {
		if applies {
			warnings = append(warnings, text)
		}
	}
	shrinks := func(key string) bool { return after.value(key).Int < before.value(key).Int }
	becomes := func(key string, on bool) bool { return after.value(key).Bool == on && before.value(key).Bool != on }
	compacts := after.hasPolicy("compact")
	warn(compacts && !before.hasPolicy("compact"),
		"Compaction deletes all but the last record of each key, and all records without a key. New records without a key are refused.")
	rollsSooner := shrinks("segment.ms") || shrinks("segment.bytes") || shrinks("segment.index.bytes")
	const ratio = "min.cleanable.dirty.ratio"
	cleansSooner := shrinks("min.compaction.lag.ms") || shrinks("max.compaction.lag.ms") || after.value(ratio).Num < before.value(ratio).Num
	expires := min(after.retention("retention.ms"), after.retention("retention.bytes")) < math.MaxInt64
	warn(expires && rollsSooner, "Records beyond the retention go sooner, because their segments end sooner. A group that lags may then miss them.")
	warn(compacts && (rollsSooner || cleansSooner), "Compaction may delete records sooner. A group that lags may then miss older values of a key.")
	warn(compacts && shrinks("delete.retention.ms"), "Tombstones go sooner. A group that lags may then miss that a key was deleted.")
	warn(becomes("remote.storage.enable", false), "All records that are only in remote storage are deleted.")
	warn(becomes("unclean.leader.election.enable", true), "A replica that lacks acknowledged records may become the leader. Those records are then lost.")
	warn(shrinks("max.message.bytes"), "Larger batches are refused.")
	return warnings
}

// defaultOf returns the value that a topic has without one of its own. The synonyms in a topic's
// description don't tell it, because they leave out keys such as log.retention.hours.
func defaultOf(l *layout, key string) (string, error) {
	k := config.TopicTable.Lookup(key)
	if k == nil {
		return "", fmt.Errorf("the console doesn't know the config %.100q", key)
	}
	values, notes := askAll(l, func(id int32, link *kgo.Broker) ([]string, error) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id)}}
		resp, err := ask[*kmsg.DescribeConfigsResponse](l.connection, link, req)
		if err != nil {
			return nil, err
		}
		configs := map[string]string{}
		for _, resource := range resp.Resources {
			err = cmp.Or(err, codeError(resource.ErrorCode, nil))
			for _, c := range resource.Configs {
				if c.Value != nil {
					configs[c.Name] = *c.Value
				}
			}
		}
		return []string{k.Inherited(configs)}, err
	})
	if len(notes) > 0 {
		return "", fmt.Errorf("the default is unknown, so give a value instead. %s", notes[0])
	}
	slices.Sort(values)
	values = slices.Compact(values)
	if len(values) != 1 {
		return "", fmt.Errorf("the brokers have different defaults, %s; give a value instead", strings.Join(values, " and "))
	}
	return values[0], nil
}
