package standby

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
)

// Settings contains the configs that are set on a broker, and that both clusters should share. It
// has no secrets. Unlike ComparedKeys they decide nothing, so they aren't stored.
type Settings map[string]string

const (
	everyoneKey   = "allow.everyone.if.no.acl.found"
	superUsersKey = "super.users"
)

var (
	// localKey matches the configs that describe a cluster's machines, its files, or the
	// connections between its nodes. All others are compared, so a new key can't be forgotten.
	localKey = regexp.MustCompile(`^(node|broker|process|controller|metadata|internal|remote|replica|socket|queued|config|metric|metrics|kafka|zookeeper)\.` +
		`|^sasl\.(mechanism|login|client|oauthbearer\.(client|assertion|token))\.|^ssl\.(keystore|truststore)\.|^log\.cleaner\.(io|dedupe)\.` +
		`|listeners$|\.dirs?$|inter\.broker|threads|fetchers|throttled`)
	// listenerPrefix matches what may stand before a key: a listener, and one of its mechanisms.
	listenerPrefix = regexp.MustCompile(`^listener\.name\.[^.]+\.((plain|gssapi|oauthbearer|scram-sha-\d+)\.)?`)
	// urlSecrets matches the parts of a URL that may contain a password.
	urlSecrets = regexp.MustCompile(`//.*@|[?#].*`)
)

// Add sets a config, unless it is local or may be a secret. An unknown key may be one.
func (s Settings) Add(name, value string) {
	k := config.BrokerTable.Lookup(listenerPrefix.ReplaceAllString(name, ""))
	public := k != nil && k.Type != config.Password
	shared := public && !k.Ours && !localKey.MatchString(k.Name)
	if !shared && name != superUsersKey {
		return
	}
	if strings.HasSuffix(name, ".url") {
		value = urlSecrets.ReplaceAllString(value, "//")
	}
	s[name] = strings.TrimSpace(value)
}

func (s Settings) addAll(c *metadata.Config) {
	if c == nil {
		return
	}
	for _, e := range c.Entries {
		s.Add(e.Name, e.Value)
	}
}

func settingsOf(img *metadata.Image, static map[string]string) Settings {
	s := Settings{superUsersKey: ""} // Kafka hides this key, so its absence means "unknown"
	for _, name := range slices.Sorted(maps.Keys(static)) {
		s.Add(name, static[name])
	}
	s.addAll(img.Config(ClusterDefaults))
	return s
}

// effective returns the value that applies to a key, also if it isn't set.
func (s Settings) effective(name string) string {
	if value, ok := s[name]; ok {
		return value
	}
	if general := listenerPrefix.ReplaceAllString(name, ""); general != name {
		return s.effective(general)
	}
	return builtInDefault(name)
}

func builtInDefault(name string) string {
	if k := config.BrokerTable.Lookup(name); k != nil {
		return k.Default
	}
	return ""
}

func (s Settings) superUsers() (users []string) {
	for user := range strings.SplitSeq(s[superUsersKey], ";") {
		user = strings.TrimSpace(user)
		if user != "" {
			users = append(users, user)
		}
	}
	slices.Sort(users)
	return slices.Compact(users)
}

// differentSettings names the configs in which the clusters differ. It leaves out the values,
// because the reader of a status may lack DescribeConfigs.
func differentSettings(v *View, c *Catalog) (out []string) {
	own, source := settingsOf(v.Image, v.Static), c.Settings
	if _, shown := source[superUsersKey]; !shown && c.Defaults[authorizerKey] != "" {
		add(&out, "The source doesn't show %s and %s. Compare them yourself.", superUsersKey, everyoneKey)
	} else if shown && !slices.Equal(own.superUsers(), source.superUsers()) {
		add(&out, "The clusters have different %s. Those of either cluster can read all records.", superUsersKey)
	}
	if len(source) == 0 {
		return out
	}
	all := maps.Clone(own)
	maps.Copy(all, source)
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		hasOwnNote := name == superUsersKey || slices.Contains(ComparedKeys, name)
		if !hasOwnNote && !c.copiesDefault(name) && own.effective(name) != source.effective(name) {
			names = append(names, name)
		}
	}
	if names != nil {
		add(&out, "These broker configs differ from the source's, and are not copied: %s.", strings.Join(names, ", "))
	}
	return out
}

// copiesDefault reports whether the standby gets a broker config from this catalog.
func (c *Catalog) copiesDefault(name string) bool {
	for _, of := range c.Configs {
		if of.Resource == ClusterDefaults && Copied(of.Resource, name) {
			return slices.ContainsFunc(of.Entries, func(e metadata.ConfigEntry) bool { return e.Name == name })
		}
	}
	return false
}

// ignoredACLs returns a sentence if only the source has an authorizer.
func ignoredACLs(v *View, c *Catalog) (out []string) {
	if own, source := compared(v, c); own[authorizerKey] == "" && source[authorizerKey] != "" {
		add(&out, "This cluster has no %s, so it would ignore the ACLs.", authorizerKey)
	}
	return out
}

// openResources returns a sentence if this cluster opens the resources without ACLs, and the source
// is known not to. Kafka and release 0.4.0 don't say.
func openResources(v *View, c *Catalog) (out []string) {
	own, source := compared(v, c)
	closedThere := source[authorizerKey] != "" && source[everyoneKey] == "false"
	if closedThere && isTrue(own[everyoneKey]) {
		add(&out, "Only this cluster has %s=true, so users whom the source refuses can read the topics without ACLs here. "+
			"Make sure that this cluster's nodes and the link have ACLs or are in %s, and then remove the key.", everyoneKey, superUsersKey)
	}
	return out
}
