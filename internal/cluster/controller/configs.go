package controller

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/schema"
)

// maxConfigValue is the maximum length of a value in a record.
const maxConfigValue = 32767

var (
	errConfigTooLong     = kerr.InvalidConfig.With("The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.")
	errBrokerMinISR      = kerr.InvalidConfig.With("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
	errClusterMinISR     = kerr.InvalidConfig.With("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
	errCordonedVersion   = kerr.InvalidConfig.With("The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= 4.3-IV0")
	errCordonedDirect    = kerr.InvalidConfig.With("When updating cordoned.log.dirs via controllers,  the new value must be a subset of the current configuration value.")
	errDuplicateResource = kerr.InvalidRequest.With("Duplicate resource.")
)

func configRecord(r metadata.Resource, name string, value *string) Record {
	return Record{&schema.ConfigRecord{ResourceType: int8(r.Type), ResourceName: r.Name, Name: name, Value: value}, 0}
}

// configChange sets one key or deletes it if value is nil.
type configChange struct {
	name  string
	value *string
}

// IncrementalAlterConfigs handles API 44, versions 0 and 1. For each resource, either all changes
// are applied or none are.
func (c *Controller) IncrementalAlterConfigs(x Context, req *kmsg.IncrementalAlterConfigsRequest) Result {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	rules := c.rulesFor(&x, extension.AltersRestored, &req.UnknownTags)
	records := c.alterEach(len(req.Resources), func(i int) metadata.Resource {
		return metadata.Resource{Type: metadata.ResourceType(req.Resources[i].ResourceType), Name: req.Resources[i].ResourceName}
	}, func(i int, res metadata.Resource) ([]Record, error) {
		return c.incrementalAlter(&x, rules, res, req.Resources[i].Configs)
	}, func(i int, err error) {
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
		setError(&out.ErrorCode, &out.ErrorMessage, err)
		resp.Resources = append(resp.Resources, out)
	})
	return c.beforeLowerRules(together(req, c.noteCommand(records, false), resp, req.ValidateOnly))
}

// alterEach alters those of the n resources that occur only once in the request and rejects the
// others, calling answer once per resource.
func (c *Controller) alterEach(n int, at func(i int) metadata.Resource, alter func(i int, res metadata.Resource) ([]Record, error), answer func(i int, err error)) []Record {
	seen := make(map[metadata.Resource]int)
	for i := range n {
		seen[at(i)]++
	}
	reported := make(map[metadata.Resource]bool)
	var records []Record
	for i := range n {
		res := at(i)
		if seen[res] > 1 {
			if !reported[res] {
				answer(i, errDuplicateResource)
			}
			reported[res] = true
			continue
		}
		add, err := alter(i, res)
		if err == nil {
			records = append(records, add...)
		}
		answer(i, err)
	}
	return records
}

func (c *Controller) incrementalAlter(x *Context, rules topicrules.Rules, res metadata.Resource, ops []kmsg.IncrementalAlterConfigsRequestResourceConfig) ([]Record, error) {
	if err := checkResourceType(res); err != nil {
		return nil, err
	}
	now := c.Image().Config(res)
	var changes []configChange
	for _, op := range ops {
		old, has := now.Get(op.Name)
		next := op.Value
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpSet:
		case kmsg.IncrementalAlterConfigOpDelete:
			next = nil
		case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			list, err := c.combine(res, op, old, has)
			if err != nil {
				return nil, err
			}
			next = &list
		default:
			return nil, kerr.InvalidRequest.With("Unknown operation %d for config %s", op.Op, op.Name)
		}
		changes = append(changes, configChange{op.Name, next})
	}
	return c.alter(x, rules, res, now, changes, nil)
}

// combine adds elements to a list or removes them from it. Like Kafka, it compares elements
// exactly, including spaces.
func (c *Controller) combine(res metadata.Resource, op kmsg.IncrementalAlterConfigsRequestResourceConfig, old string, has bool) (string, error) {
	verb := "APPEND"
	if op.Op == kmsg.IncrementalAlterConfigOpSubtract {
		verb = "SUBTRACT"
	}
	var k *config.Key
	switch res.Type { // in Kafka's controller, other resources have no lists
	case metadata.ResourceTopic:
		k = config.TopicTable.Lookup(op.Name)
	case metadata.ResourceBroker:
		k = config.BrokerTable.Lookup(op.Name)
	}
	if k == nil || k.Type != config.List {
		return "", kerr.InvalidConfig.With("Can't %s to key %s because its type is not LIST.", verb, op.Name)
	}
	if op.Value == nil {
		return "", kerr.InvalidRequest.With("Null value not supported for : %s", op.Name)
	}
	if !has && !k.Null {
		old = k.Default
	}
	var parts []string
	for _, s := range strings.Split(old, ",") {
		if s != "" {
			parts = append(parts, s)
		}
	}
	for _, s := range java.SplitCommas(*op.Value) {
		i := slices.Index(parts, s)
		switch {
		case op.Op == kmsg.IncrementalAlterConfigOpAppend && i < 0:
			parts = append(parts, s)
		case op.Op == kmsg.IncrementalAlterConfigOpSubtract && i >= 0:
			parts = slices.Delete(parts, i, i+1)
		}
	}
	return strings.Join(parts, ","), nil
}

// AlterConfigs handles API 33, versions 0 to 2, deleting the configs that are not in the request.
func (c *Controller) AlterConfigs(x Context, req *kmsg.AlterConfigsRequest) Result {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	rules := c.topicRules()
	records := c.alterEach(len(req.Resources), func(i int) metadata.Resource {
		return metadata.Resource{Type: metadata.ResourceType(req.Resources[i].ResourceType), Name: req.Resources[i].ResourceName}
	}, func(i int, res metadata.Resource) ([]Record, error) {
		return c.replaceConfigs(&x, rules, res, req.Resources[i].Configs)
	}, func(i int, err error) {
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = req.Resources[i].ResourceType, req.Resources[i].ResourceName
		setError(&out.ErrorCode, &out.ErrorMessage, err)
		resp.Resources = append(resp.Resources, out)
	})
	return c.beforeLowerRules(together(req, c.noteCommand(records, true), resp, req.ValidateOnly))
}

func (c *Controller) replaceConfigs(x *Context, rules topicrules.Rules, res metadata.Resource, configs []kmsg.AlterConfigsRequestResourceConfig) ([]Record, error) {
	if err := checkResourceType(res); err != nil {
		return nil, err
	}
	now := c.Image().Config(res)
	var set, drop []configChange
	for _, e := range configs {
		set = append(set, configChange{e.Name, e.Value})
	}
	if now != nil {
		for _, e := range now.Entries {
			if !slices.ContainsFunc(configs, func(o kmsg.AlterConfigsRequestResourceConfig) bool { return o.Name == e.Name }) {
				drop = append(drop, configChange{e.Name, nil})
			}
		}
	}
	return c.alter(x, rules, res, now, set, drop)
}

func checkResourceType(r metadata.Resource) error {
	switch r.Type {
	case metadata.ResourceTopic, metadata.ResourceBroker, metadata.ResourceClientMetrics, metadata.ResourceGroup:
		return nil
	case metadata.ResourceBrokerLogger:
		return kerr.InvalidRequest.With("Unexpected resource type BROKER_LOGGER.")
	}
	return kerr.InvalidRequest.With("Unknown resource type %d.", r.Type)
}

// alter checks the new configs of one resource and returns the records. drop contains the configs
// that a request deletes by omitting them.
func (c *Controller) alter(x *Context, rules topicrules.Rules, res metadata.Resource, now *metadata.Config, set, drop []configChange) ([]Record, error) {
	before := entries(now)
	after := entries(now)
	var records []Record
	for i, ch := range append(slices.Clone(set), drop...) {
		if err := c.checkChange(x, res, ch, before); err != nil {
			return nil, err
		}
		old, had := before[ch.name]
		same := (ch.value == nil && !had) || (ch.value != nil && had && *ch.value == old)
		// Write a broker's config even if it is unchanged, to make the broker reload files such as
		// key stores.
		if i >= len(set) || !same || res.Type == metadata.ResourceBroker {
			records = append(records, configRecord(res, ch.name, ch.value))
		}
		if ch.value == nil {
			delete(after, ch.name)
		} else {
			if len(utf16.Encode([]rune(*ch.value))) > maxConfigValue {
				return nil, errConfigTooLong
			}
			after[ch.name] = *ch.value
		}
	}
	if c.validateConfigs(res, after, before) != nil {
		rest := WithoutInherited(before, after, func(m map[string]string) error { return c.validateConfigs(res, m, nil) })
		maps.DeleteFunc(before, func(key, _ string) bool {
			_, stays := after[key]
			_, checked := rest[key]
			return stays && !checked
		})
		if err := c.validateConfigs(res, rest, before); err != nil {
			return nil, err
		}
	}
	return records, cmp.Or(c.checkExists(res), c.checkEndOfTiering(res, after), c.checkNewConfigs(rules, res, after))
}

func (c *Controller) checkChange(x *Context, res metadata.Resource, ch configChange, before map[string]string) error {
	if err := c.pairing.checkConfig(res, ch); err != nil || res.Type != metadata.ResourceBroker {
		return err
	}
	if err := cmp.Or(checkRecoveryConfig(res, ch), checkProtection(ch, before[ch.name]), checkSafeguardTypo(ch), c.checkDefaultPolicy(ch, before[ch.name])); err != nil {
		return err
	}
	if ch.value != nil {
		if err := topicrules.CheckSetting(ch.name, *ch.value, res.Name == ""); err != nil {
			return err
		}
	}
	img := c.Image()
	others := without(c.opt.voters(), c.opt.NodeID)
	if err := safeguard.CheckChange(img, others, res, ch.name, ch.value); err != nil {
		return err
	}
	switch ch.name {
	case minISRKey:
		switch {
		case !img.ELREnabled():
		case res.Name != "":
			return errBrokerMinISR
		case res.Name == "" && ch.value == nil:
			return errClusterMinISR
		}
	case config.UnsyncedTopicsKey: // no broker has checked a request that comes directly
		if ch.value == nil {
			return nil
		}
		if _, err := config.BrokerTable.Lookup(ch.name).Parse(*ch.value); err != nil {
			return kerr.InvalidConfig.With("%v", err)
		}
	case "cordoned.log.dirs":
		if ch.value == nil {
			return nil
		}
		if !img.MetadataVersion().Facts().CordonedLogDirsSupported {
			return errCordonedVersion
		}
		if x.Direct {
			was := strings.Split(before[ch.name], ",")
			for _, d := range strings.Split(*ch.value, ",") {
				d = strings.TrimSpace(d)
				if d != "" && !slices.ContainsFunc(was, func(s string) bool { return strings.TrimSpace(s) == d }) {
					return errCordonedDirect
				}
			}
		}
	}
	return nil
}

// validateConfigs checks all configs that a resource would have.
func (c *Controller) validateConfigs(res metadata.Resource, after, before map[string]string) error {
	var err error
	switch res.Type {
	case metadata.ResourceTopic:
		if res.Name == "" {
			return kerr.InvalidRequest.With("Default topic resources are not allowed.")
		}
		if why := kafka.CheckTopicName(res.Name); why != "" {
			return kerr.InvalidTopicException.With("Topic name is invalid: %s", why)
		}
		err = config.ValidateTopic(before, after, c.layers(), c.opt.tiering())
	case metadata.ResourceBroker:
		if res.Name == "" {
			return nil
		}
		id, perr := strconv.ParseInt(res.Name, 10, 32)
		if perr != nil {
			return kerr.InvalidRequest.With("Unable to parse broker name as a base 10 number.")
		}
		if id < 0 {
			return kerr.InvalidRequest.With("Invalid negative broker ID.")
		}
	case metadata.ResourceClientMetrics:
		err = config.ValidateClientMetrics(res.Name, after)
	case metadata.ResourceGroup:
		if res.Name == "" {
			return kerr.InvalidRequest.With("Default group resources are not allowed.")
		}
		if c.opt.Config != nil {
			err = c.opt.Config.ValidateGroup(after)
		}
	}
	var e *config.Error
	if errors.As(err, &e) {
		if e.Class == config.InvalidRequest {
			return kerr.InvalidRequest.With("%s", e.Text)
		}
		return kerr.InvalidConfig.With("%s", e.Text)
	}
	return err
}

func (c *Controller) checkExists(res metadata.Resource) error {
	switch res.Type {
	case metadata.ResourceTopic:
		if c.Image().Topic(res.Name) == nil {
			return kerr.UnknownTopicOrPartition.With("The topic '%s' does not exist.", res.Name)
		}
	case metadata.ResourceBroker:
		if res.Name == "" {
			return nil
		}
		id, err := strconv.ParseInt(res.Name, 10, 32)
		if err != nil {
			return kerr.InvalidRequest.With("Invalid broker name %s", res.Name)
		}
		b := kafka.BrokerID(id)
		if c.registration(b) == nil && c.Image().Controller(b) == nil && b != c.opt.NodeID && !slices.Contains(c.opt.voters(), b) {
			return kerr.BrokerIDNotRegistered.With("No broker with id %d found.", id)
		}
	}
	return nil
}

func (o *Options) voters() []kafka.BrokerID {
	if o.Voters == nil {
		return o.QuorumNodes
	}
	return o.Voters()
}

func (o *Options) tiering() bool { return o.Config != nil && o.Config.RemoteLogStorageSystemEnable() }
