package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
)

func (t *configsTool) describeConfig() error {
	err := t.describeSelected()
	if r := t.report; err == nil || len(r.Entities)+len(r.Quotas)+len(r.Credentials) > 0 {
		t.Env.Result(r, nil)
	}
	return err
}

func (t *configsTool) describeSelected() error {
	switch t.types[0] {
	case entityUsers, entityClients:
		if err := t.describeQuotas(); err != nil {
			return err
		}
		return t.describeScram()
	case entityIPs:
		return t.describeQuotas()
	}
	return t.describeResource(t.types[0])
}

func (t *configsTool) describeResource(kind string) error {
	all := t.Has(t.all)
	var entities []string
	if len(t.names) > 0 {
		name := t.names[0]
		if !all {
			ok, err := t.exists(kind, name)
			if err != nil {
				return err
			}
			if !ok {
				t.Env.Failf("The %s '%s' doesn't exist and doesn't have dynamic config.\n", strings.TrimSuffix(kind, "s"), name)
				return nil
			}
		}
		entities = []string{name}
	} else {
		var err error
		if entities, err = t.entitiesOf(kind); err != nil {
			return err
		}
	}
	size := configsPerRequest
	if kind == entityBrokers || kind == entityBrokerLoggers {
		size = 1 // each node answers for itself
	}
	for names := range slices.Chunk(entities, size) {
		if err := t.describeEntities(kind, names); err != nil {
			return err
		}
	}
	return nil
}

func (t *configsTool) describeEntities(kind string, names []string) error {
	got, refused, failed := describeEachConfig(t.admin, resourceTypes[kind], names, true, t.resourceNode(kind, names[0]))
	for _, name := range names {
		err := cmp.Or(failed, refused[name])
		if err != nil && failed == nil && t.Env.Native && len(names) > 1 { // Kafka's tool ends here
			t.Env.FailLine("The configs for %s %s are unknown: %v", strings.TrimSuffix(kind, "s"), name, err)
			continue
		}
		entries := t.shown(kind, name, got[name])
		if !t.Env.WantsJSON() {
			t.printEntity(kind, name, entries)
		}
		if err != nil {
			return client.ExecutionError(err)
		} else if t.Env.WantsJSON() {
			t.report.addEntity(kind, name, entries)
		}
	}
	return nil
}

func (t *configsTool) printEntity(kind, name string, entries resourceConfigs) {
	switch {
	case name == "":
		t.Env.Printf("Default configs for %s in the cluster are:\n", kind)
	case t.Has(t.all):
		t.Env.Printf("All configs for %s %s are:\n", strings.TrimSuffix(kind, "s"), name)
	default:
		t.Env.Printf("Dynamic configs for %s %s are:\n", strings.TrimSuffix(kind, "s"), name)
	}
	for _, n := range configNames(entries) {
		t.Env.Println(entries[n].line())
	}
}

// shown returns the values to display for one resource: all of them with --all, otherwise only
// those set on the resource itself.
func (t *configsTool) shown(kind, name string, all resourceConfigs) resourceConfigs {
	only := map[string]configSource{entityTopics: 1, entityBrokers: 2, entityClientMetrics: 7, entityGroups: 8}[kind]
	if kind == entityBrokers && name == "" {
		only = 3
	}
	if !t.Has(t.all) && only != 0 {
		maps.DeleteFunc(all, func(_ string, e configEntry) bool { return e.source != only })
	}
	return all
}

// exists reports whether the entity exists. The default entity for brokers always does.
func (t *configsTool) exists(kind, name string) (bool, error) {
	if kind == entityBrokers && name == "" {
		return true, nil
	}
	list, err := t.entitiesOf(kind)
	if err != nil {
		return false, err
	}
	for _, n := range list {
		if n == name {
			return true, nil
		}
	}
	return false, nil
}

// entitiesOf returns the names of all entities of a type.
func (t *configsTool) entitiesOf(kind string) ([]string, error) {
	switch kind {
	case entityTopics:
		names, err := t.admin.TopicNames()
		if err != nil {
			return nil, client.ExecutionError(err)
		}
		return names, nil
	case entityBrokers, entityBrokerLoggers:
		nodes, err := t.nodes()
		if err != nil {
			return nil, client.ExecutionError(err)
		}
		if kind == entityBrokers {
			nodes = append(nodes, "")
		}
		return nodes, nil
	case entityClientMetrics:
		return configResources(t.admin, kmsg.ConfigResourceTypeClientMetrics)
	default:
		names, err := configResources(t.admin, kmsg.ConfigResourceTypeGroupConfig)
		if err != nil {
			return nil, err
		}
		groups, err := t.groups()
		if err != nil {
			return nil, err
		}
		seen := make(map[string]bool)
		for _, n := range append(names, groups...) {
			seen[n] = true
		}
		return slices.Sorted(maps.Keys(seen)), nil
	}
}

// nodes returns the ids of the brokers, or of the controllers in controller mode.
func (t *configsTool) nodes() ([]string, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	if t.admin.OnControllers {
		req.EndpointType = 2
	}
	r, err := t.admin.Any("listNodes", req)
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.DescribeClusterResponse)
	if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	var ids []int
	for _, b := range resp.Brokers {
		ids = append(ids, int(b.NodeID))
	}
	sort.Ints(ids)
	var out []string
	for _, id := range ids {
		out = append(out, strconv.Itoa(id))
	}
	return out, nil
}

// configResources returns the names of the resources of a type that have dynamic configs.
func configResources(a *client.Admin, kind kmsg.ConfigResourceType) ([]string, error) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kind)}
	r, err := a.Any("listConfigResources", req)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	resp := r.(*kmsg.ListConfigResourcesResponse)
	if err := client.CodeError(resp.ErrorCode, nil); err != nil {
		return nil, client.ExecutionError(err)
	}
	var out []string
	for _, c := range resp.ConfigResources {
		// Version 0 always lists client metrics, regardless of the requested type.
		if resp.Version == 0 && kind != kmsg.ConfigResourceTypeClientMetrics {
			break
		}
		out = append(out, c.Name)
	}
	return out, nil
}

// groups returns the ids of the groups on all brokers.
func (t *configsTool) groups() ([]string, error) {
	nodes, err := t.nodes()
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	var ids []int32
	for _, n := range nodes {
		id, err := strconv.ParseInt(n, 10, 32)
		if err != nil {
			return nil, err
		}
		ids = append(ids, int32(id))
	}
	responses, err := t.admin.Brokers("listGroups", ids, func(int32) kmsg.Request { return kmsg.NewPtrListGroupsRequest() }, nil)
	if client.IsException(err, client.UnsupportedVersionException) {
		return nil, nil
	} else if err != nil {
		return nil, client.ExecutionError(err)
	}
	var out []string
	for _, r := range responses {
		resp := r.(*kmsg.ListGroupsResponse)
		if err := client.CodeError(resp.ErrorCode, nil); err != nil {
			return nil, client.ExecutionError(err)
		}
		for _, g := range resp.Groups {
			out = append(out, g.Group)
		}
	}
	return out, nil
}

// quotas returns the quotas set on exactly the selected entities.
func (t *configsTool) quotas() ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = true
	for i := range max(len(t.types), len(t.names)) {
		if i >= len(t.types) {
			return nil, client.IllegalArgument("More entity names specified than entity types")
		}
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType = quotaEntity[t.types[i]]
		switch {
		case i >= len(t.names):
			c.MatchType = 2 // any
		case t.names[i] == "":
			c.MatchType = 1 // the default
		default:
			c.MatchType, c.Match = 0, kmsg.StringPtr(t.names[i])
		}
		req.Components = append(req.Components, c)
	}
	r, err := t.admin.Any("describeClientQuotas", req)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	resp := r.(*kmsg.DescribeClientQuotasResponse)
	if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, client.ExecutionError(err)
	}
	return resp.Entries, nil
}

func (t *configsTool) describeQuotas() error {
	entries, err := t.quotas()
	if err != nil {
		return err
	}
	for _, e := range entries {
		if t.Env.WantsJSON() {
			t.report.addQuota(e)
			continue
		}
		var who []string
		for _, kind := range []struct{ kind, shown string }{{"user", "user-principal"}, {"client-id", "client-id"}, {"ip", "ip"}} {
			for _, c := range e.Entity {
				switch {
				case c.Type != kind.kind:
				case c.Name == nil:
					who = append(who, "the default "+kind.shown)
				default:
					who = append(who, fmt.Sprintf("%s '%s'", kind.shown, *c.Name))
				}
			}
		}
		values := make(map[string]float64)
		var keys, list []string
		for _, v := range e.Values {
			values[v.Key] = v.Value
			keys = append(keys, v.Key)
		}
		for _, k := range java.StringOrder(keys, len(keys)) {
			list = append(list, k+"="+java.FormatDouble(values[k]))
		}
		t.Env.Printf("Quota configs for %s are %s\n", strings.Join(who, ", "), strings.Join(list, ", "))
	}
	return nil
}

func (t *configsTool) describeScram() error {
	if t.hasType(entityClients) {
		return nil
	}
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, n := range t.names {
		if n == "" {
			return nil
		}
		ru := kmsg.NewDescribeUserSCRAMCredentialsRequestUser()
		ru.Name = n
		req.Users = append(req.Users, ru)
	}
	r, err := t.admin.Any("describeUserScramCredentials", req)
	if err != nil {
		return client.ExecutionError(err)
	}
	resp := r.(*kmsg.DescribeUserSCRAMCredentialsResponse)
	if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return client.ExecutionError(err)
	}
	for _, u := range resp.Results {
		if u.ErrorCode == 91 { // RESOURCE_NOT_FOUND: a user without credentials
			continue
		}
		if err := client.CodeError(u.ErrorCode, u.ErrorMessage); err != nil {
			t.Env.Failf("Error retrieving SCRAM credential configs for user-principal '%s': ExecutionException: %s\n", u.User, err.Line())
			continue
		}
		var list []string
		for _, c := range u.CredentialInfos {
			mechanism := "UNKNOWN"
			for n, id := range scramMechanisms {
				if id == c.Mechanism {
					mechanism = n
				}
			}
			t.report.Credentials = append(t.report.Credentials, credentialReport{u.User, mechanism, c.Iterations})
			list = append(list, fmt.Sprintf("%s=iterations=%d", mechanism, c.Iterations))
		}
		if !t.Env.WantsJSON() {
			t.Env.Printf("SCRAM credential configs for user-principal '%s' are %s\n", u.User, strings.Join(list, ", "))
		}
	}
	return nil
}
