package standby

import (
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata"
)

func settingsOf(img *metadata.Image, static map[string]string) describe.Settings {
	s := describe.Settings{describe.SuperUsersKey: ""} // Kafka hides this key, so its absence means "unknown"
	for _, name := range slices.Sorted(maps.Keys(static)) {
		s.Add(name, static[name])
	}
	if dynamic := img.Config(describe.ClusterDefaults); dynamic != nil {
		for _, e := range dynamic.Entries {
			s.Add(e.Name, e.Value)
		}
	}
	return s
}

// differentSettings names the configs in which the clusters differ. It leaves out the values,
// because the reader of a status may lack DescribeConfigs.
func differentSettings(v *View, c *describe.Catalog) (out []string) {
	own, source := settingsOf(v.Image, v.StaticConfig), c.Settings
	if _, shown := source[describe.SuperUsersKey]; !shown && c.Defaults[describe.AuthorizerKey] != "" {
		add(&out, "The source doesn't show %s and %s. Compare them yourself.", describe.SuperUsersKey, describe.EveryoneKey)
	} else if shown && !slices.Equal(own.SuperUsers(), source.SuperUsers()) {
		add(&out, "The clusters have different %s. Those of either cluster can read all records.", describe.SuperUsersKey)
	}
	if len(source) == 0 {
		return out
	}
	all := maps.Clone(own)
	maps.Copy(all, source)
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		hasOwnNote := name == describe.SuperUsersKey || slices.Contains(describe.ComparedKeys, name)
		if !hasOwnNote && !copiesDefault(c, name) && own.Effective(name) != source.Effective(name) {
			names = append(names, name)
		}
	}
	if names != nil {
		add(&out, "These broker configs differ from the source's, and are not copied: %s.", strings.Join(names, ", "))
	}
	return out
}

// copiesDefault reports whether the standby gets a broker config from a catalog.
func copiesDefault(c *describe.Catalog, name string) bool {
	for _, of := range c.Configs {
		if of.Resource == describe.ClusterDefaults && Copied(of.Resource, name) {
			return slices.ContainsFunc(of.Entries, func(e metadata.ConfigEntry) bool { return e.Name == name })
		}
	}
	return false
}

// ignoredACLs returns a sentence if only the source has an authorizer.
func ignoredACLs(v *View, c *describe.Catalog) (out []string) {
	if own, source := compared(v, c); own[describe.AuthorizerKey] == "" && source[describe.AuthorizerKey] != "" {
		add(&out, "This cluster has no %s, so it would ignore the ACLs.", describe.AuthorizerKey)
	}
	return out
}

// openResources returns a sentence if this cluster opens the resources without ACLs, and the source
// is known not to. Kafka doesn't say.
func openResources(v *View, c *describe.Catalog) (out []string) {
	own, source := compared(v, c)
	closedThere := source[describe.AuthorizerKey] != "" && source[describe.EveryoneKey] == "false"
	if closedThere && describe.IsTrue(own[describe.EveryoneKey]) {
		add(&out, "Only this cluster has %s=true, so users whom the source refuses can read the topics without ACLs here. "+
			"Make sure that this cluster's nodes and the link have ACLs or are in %s, and then remove the key.", describe.EveryoneKey, describe.SuperUsersKey)
	}
	return out
}
