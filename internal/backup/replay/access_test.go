package replay

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/metadata"
)

// rules parses a list of kinds of access, configs, and ACLs such as "allow read ann ord* 10.0.0.1".
func rules(text string) *backup.Settings {
	s := &backup.Settings{Access: backup.AccessByACLs}
	s.Catalog.Defaults = map[string]string{}
	s.Catalog.Settings = s.Catalog.Defaults
	for rule := range strings.SplitSeq(text, ", ") {
		words := append(strings.Fields(rule), "*")
		if key, value, ok := strings.Cut(rule, "="); ok {
			s.Catalog.Defaults[key] = value
		} else if len(words) == 2 {
			s.Access = backup.Access(rule)
		} else if rule != "" {
			permission, _ := kmsg.ParseACLPermissionType(words[0])
			operation, _ := kmsg.ParseACLOperation(words[1])
			name, pattern := words[3], kmsg.ACLResourcePatternTypeLiteral
			if prefix, ok := strings.CutSuffix(name, "*"); ok && prefix != "" {
				name, pattern = prefix, kmsg.ACLResourcePatternTypePrefixed
			}
			s.Catalog.ACLs = append(s.Catalog.ACLs, metadata.ACL{
				ResourceType: int8(kmsg.ACLResourceTypeTopic), ResourceName: name, PatternType: int8(pattern),
				Principal: "User:" + words[2], Host: words[4], Operation: int8(operation), Permission: int8(permission),
			})
		}
	}
	return s
}

func TestWiderAccess(t *testing.T) {
	const same, all, none = "the same cluster", everyoneKey + "=true", everyoneKey + "=false"
	f := func(source, target, want string) {
		t.Helper()
		restored := rules(strings.Replace(target, same, source, 1))
		got := strings.Join(widerAccess(accessTo("old", rules(source)), accessTo("new", restored), target == same), " ")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("allow read ann old, allow all ann ne*, allow write bob new, allow read bob newer", same, "")
	f("allow read ann old, allow read bob new", same, "User:bob could read it.")
	f("allow read ann old, allow all bob n*", same, "User:bob could read it.")
	f("allow read ann old, allow read * new", same, "User:* could read it.")
	f("allow read * old, allow read bob new", same, "")
	f("allow read * *", same, "")
	f("allow read * *, deny all bob o*", same, "User:bob could read it.")
	f("allow read * *, deny all bob o*, deny read bob new", same, "")

	f("allow read ann old 10.0.0.1", "allow read ann new", "more hosts")
	f("allow read ann old 10.0.0.0/8", "allow read ann new 10.1.0.1", "")
	f("allow read ann old 10.0.0.0/9", "allow read ann new 10.0.0.0/8", "such as 10.128.0.0.")
	f("allow read ann old 0.0.0.0/0", "allow read ann new", "such as ::.")
	f("allow read ann *, deny read * old 10.0.0.7", same, "such as 10.0.0.7.")

	f("allow read ann old, "+none, same, "")
	f("allow read ann old, "+all, same, "cluster has "+all)
	f("allow write ann old", same, "doesn't show whether")
	f("", same, "")
	f("", "", "doesn't show whether")
	f("", "allow read ann new", "User:ann")
	f(all, "open", "")

	f("open", "unknown", "")
	f("allow read ann old", "open", "no authorizer")
	f("allow read ann old", "unknown", "cluster doesn't show who")
	f("allow read ann *", "allow read ann *, authorizer.class.name=Other", "cluster doesn't show who")
	f("unknown", same, "point doesn't show who")
	f("unknown", none, "")

	f("super.users=User:ann", "allow read ann new, super.users=", "")
	f("super.users=", none+", super.users=User:bob", "User:bob could read it as")
	f("", none+", super.users=User:bob", "")
}
