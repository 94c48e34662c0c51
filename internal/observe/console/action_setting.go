package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

const minISRKey = "min.insync.replicas"

// settingPlan says what another value of a topic's config does.
type settingPlan struct {
	Old      string          `json:"old"`
	New      string          `json:"new"`
	Warnings []string        `json:"warnings"`
	Expiry   *preview.Expiry `json:"expiry"` // nil unless retention gets stricter
}

func settingsOf(k *connection, s *step) (preview.Settings, error) {
	if s.Setting == minISRKey {
		return nil, refuse(http.StatusBadRequest, "use the action min-isr, which asks whether the value is safe")
	}
	rows, err := topicConfigs(k, s.Topic)
	all := preview.Settings{}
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
	warnings := []string{}
	for _, w := range preview.Warnings(before, after) {
		warnings = append(warnings, w.Text)
	}
	return settingPlan{Old: before[s.Setting], New: after[s.Setting], Warnings: warnings, Expiry: planExpiry(l, before, after)}, nil
}

func setSetting(k *connection, s *step) (string, error) {
	now, err := settingsOf(k, s)
	if err != nil {
		return "", err
	}
	if now[s.Setting] != s.Old {
		return "", refuse(http.StatusConflict, "the value has changed since the plan was made, so it was not set")
	}
	return changeSetting(k, s)
}

func changeSetting(k *connection, s *step) (string, error) {
	value := cmp.Or(s.Value, "nothing")
	if s.Default {
		value = "the brokers' default"
	}
	return fmt.Sprintf("Set %s of %s to %s.", s.Setting, s.Topic, value), k.change(func() error { return alterConfigs(k, s.settingRequest()) })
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
