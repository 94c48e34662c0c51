package describe

import (
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// Settings contains the configs that are set on a broker, and that both clusters should share. It
// has no secrets. Unlike ComparedKeys they decide nothing, so they aren't stored.
type Settings map[string]string

// The keys that decide who may read.
const (
	AuthorizerKey = "authorizer.class.name"
	EveryoneKey   = "allow.everyone.if.no.acl.found"
	SuperUsersKey = "super.users"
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
	if !shared && name != SuperUsersKey {
		return
	}
	if strings.HasSuffix(name, ".url") {
		value = urlSecrets.ReplaceAllString(value, "//")
	}
	s[name] = strings.TrimSpace(value)
}

// Effective returns the value that applies to a key, also if it isn't set.
func (s Settings) Effective(name string) string {
	if value, ok := s[name]; ok {
		return value
	}
	if general := listenerPrefix.ReplaceAllString(name, ""); general != name {
		return s.Effective(general)
	}
	return BuiltInDefault(name)
}

// BuiltInDefault returns the default of a broker config, or "".
func BuiltInDefault(name string) string {
	if k := config.BrokerTable.Lookup(name); k != nil {
		return k.Default
	}
	return ""
}

// SuperUsers returns the principals in super.users, sorted.
func (s Settings) SuperUsers() (users []string) {
	for user := range strings.SplitSeq(s[SuperUsersKey], ";") {
		user = strings.TrimSpace(user)
		if user != "" {
			users = append(users, user)
		}
	}
	slices.Sort(users)
	return slices.Compact(users)
}
