package principal

import (
	"fmt"
	"regexp"
	"strings"
)

// KerberosRules is the parsed value of sasl.kerberos.principal.to.local.rules.
type KerberosRules struct {
	realm string // the only realm that the rule DEFAULT accepts
	rules []kerberosRule
}

type kerberosRule struct {
	rule
	components int    // the rule is for names with this many components; 0 for DEFAULT
	format     string // builds the rule's input from the realm ($0) and the components ($1, $2)
}

var kerberosRuleSyntax = regexp.MustCompile(`^RULE:\[([1-9]):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g?))?/?([LU]?)$`)

// ParseKerberosRules parses the entries of sasl.kerberos.principal.to.local.rules.
func ParseKerberosRules(defaultRealm string, entries []string) (*KerberosRules, error) {
	k := &KerberosRules{realm: defaultRealm}
	for _, entry := range entries {
		var r kerberosRule
		if entry != "DEFAULT" {
			m := kerberosRuleSyntax.FindStringSubmatch(entry)
			if m == nil {
				return nil, fmt.Errorf("%q is neither DEFAULT nor RULE:[n:format](pattern)s/from/to/", entry)
			}
			r = kerberosRule{rule: rule{all: m[6] != "", letters: m[7]}, components: int(m[1][0] - '0'), format: m[2]}
			if err := r.compile(m[3], m[4], m[5]); err != nil {
				return nil, err
			}
		}
		k.rules = append(k.rules, r)
	}
	return k, nil
}

// User applies the first rule that matches a Kerberos principal.
func (k *KerberosRules) User(components []string, realm string) (string, error) {
	full := strings.Join(components, "/") + "@" + realm
	if len(components) < 1 || len(components) > 2 {
		return "", fmt.Errorf("the principal %q must have one or two components", full)
	}
	fill := strings.NewReplacer("$0", realm, "$1", components[0], "$2", strings.Join(components[1:], ""))
	for _, r := range k.rules {
		user, ok := components[0], r.components == 0 && realm == k.realm
		if r.components == len(components) {
			user, ok = r.apply(fill.Replace(r.format))
		}
		switch {
		case !ok:
		case strings.ContainsAny(user, "/@"):
			return "", fmt.Errorf("sasl.kerberos.principal.to.local.rules maps %q to %q, but a user name must not contain / or @", full, user)
		default:
			return user, nil
		}
	}
	return "", fmt.Errorf("no rule matches %q; add one to sasl.kerberos.principal.to.local.rules", full)
}
