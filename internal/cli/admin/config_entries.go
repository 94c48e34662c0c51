package admin

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// configSource is the origin of a configuration value. The numbers are the protocol's.
type configSource int8

const sourceDefault configSource = 5

// String returns Kafka's name for the source.
func (s configSource) String() string {
	names := [...]string{"UNKNOWN", "DYNAMIC_TOPIC_CONFIG", "DYNAMIC_BROKER_CONFIG", "DYNAMIC_DEFAULT_BROKER_CONFIG", "STATIC_BROKER_CONFIG",
		"DEFAULT_CONFIG", "DYNAMIC_BROKER_LOGGER_CONFIG", "DYNAMIC_CLIENT_METRICS_CONFIG", "DYNAMIC_GROUP_CONFIG"}
	if s < 0 || int(s) >= len(names) {
		s = 0
	}
	return names[s]
}

// configEntry is one configuration value of a resource.
type configEntry struct {
	name      string
	value     *string
	source    configSource
	sensitive bool
	synonyms  []configSynonym
}

type configSynonym struct {
	name   string
	value  *string
	source configSource
}

func (e configEntry) text() string { return tool.OrNull(e.value) }

// line formats the entry as kafka-configs does.
func (e configEntry) line() string {
	var syn []string
	for _, s := range e.synonyms {
		syn = append(syn, s.source.String()+":"+s.name+"="+tool.OrNull(s.value))
	}
	sensitive := "false"
	if e.sensitive {
		sensitive = "true"
	}
	return "  " + e.name + "=" + e.text() + " sensitive=" + sensitive + " synonyms={" + strings.Join(syn, ", ") + "}"
}

// resourceConfigs contains a resource's configuration values by name.
type resourceConfigs map[string]configEntry

func configNames(r resourceConfigs) []string {
	out := make([]string, 0, len(r))
	for n := range r {
		out = append(out, n)
	}
	// The caller passes the names to StringOrder, which depends on the insertion order. The broker
	// sends them in alphabetical order.
	sort.Strings(out)
	return out
}

// describeConfigs returns the configurations of resources of one type. node is the id of the broker
// to query, or -1 for any.
func describeConfigs(a *client.Admin, kind kmsg.ConfigResourceType, names []string, synonyms bool, node int32) (map[string]resourceConfigs, error) {
	all, refused, err := describeEachConfig(a, kind, names, synonyms, node)
	for _, name := range names {
		err = cmp.Or(err, refused[name])
	}
	return all, err
}

// describeEachConfig is like describeConfigs, but goes on after the error of a resource.
func describeEachConfig(a *client.Admin, kind kmsg.ConfigResourceType, names []string, synonyms bool, node int32) (out map[string]resourceConfigs, refused map[string]error, _ error) {
	out, refused = map[string]resourceConfigs{}, map[string]error{}
	for some := range slices.Chunk(names, configsPerRequest) {
		resp, err := askForConfigs(a, kind, some, synonyms, node)
		if err != nil {
			return nil, nil, err
		}
		for _, res := range resp.Resources {
			if err := client.CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
				refused[res.ResourceName] = err
			} else {
				out[res.ResourceName] = configsIn(&res)
			}
		}
	}
	return out, refused, nil
}

func askForConfigs(a *client.Admin, kind kmsg.ConfigResourceType, names []string, synonyms bool, node int32) (*kmsg.DescribeConfigsResponse, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = synonyms
	for _, n := range names {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: n})
	}
	r, err := a.Broker("describeConfigs", node, max(a.Timeout, time.Millisecond), req)
	resp, _ := r.(*kmsg.DescribeConfigsResponse)
	return resp, err
}

func configsIn(res *kmsg.DescribeConfigsResponseResource) resourceConfigs {
	m := make(resourceConfigs, len(res.Configs))
	for _, c := range res.Configs {
		e := configEntry{name: c.Name, value: c.Value, source: configSource(c.Source), sensitive: c.IsSensitive}
		for _, s := range c.ConfigSynonyms {
			e.synonyms = append(e.synonyms, configSynonym{s.Name, s.Value, configSource(s.Source)})
		}
		m[c.Name] = e
	}
	return m
}

// configsPerRequest keeps an answer with all keys of topics at a few megabytes.
const configsPerRequest = 1000

// maxConfigValue is the length in bytes of the longest string that fits in a Kafka metadata record.
const maxConfigValue = 1<<15 - 1

// checkConfigSize rejects values too long for the controller to store.
func checkConfigSize(key, value string) error {
	if len(value) > maxConfigValue {
		return client.Exception("InvalidConfigurationException", fmt.Sprintf("The value of %s has %d bytes, but the maximum is %d.", key, len(value), maxConfigValue))
	}
	return nil
}
