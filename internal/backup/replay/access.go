package replay

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/auth"
)

// access is what is known about the readers of a topic.
type access struct {
	topic      string
	kind       backup.Access
	acls       []*metadata.ACL // those that apply to the topic
	index      *auth.Index
	everyone   string   // the value of everyoneKey, or "" if it is unknown
	superUsers []string // nil if they are unknown
}

const everyoneKey = "allow.everyone.if.no.acl.found"

func accessTo(topic string, s *backup.Settings) access {
	c := &s.Catalog
	a := access{topic: topic, kind: s.Access, everyone: c.Defaults[everyoneKey]}
	if c.HasCustomAuthorizer() {
		a.kind = backup.AccessUnknown
	}
	applies := auth.Filter{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &topic, ResourcePatternType: kmsg.ACLResourcePatternTypeMatch,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	for i := range c.ACLs {
		if applies.Matches(&c.ACLs[i]) {
			a.acls = append(a.acls, &c.ACLs[i])
		}
	}
	a.index = auth.NewIndex(slices.Values(a.acls))
	if users, shown := c.Settings["super.users"]; shown {
		for user := range strings.SplitSeq(users, ";") {
			a.superUsers = append(a.superUsers, strings.TrimSpace(user))
		}
	}
	return a
}

// mayRead asks the brokers' own authorizer. It returns ifUnknown if the answer isn't known.
func (a *access) mayRead(c auth.Client, ifUnknown bool) bool {
	if a.kind != backup.AccessByACLs {
		return a.kind == backup.AccessOpen || ifUnknown
	}
	policy := auth.Policy{SuperUsers: a.superUsers, AllowEveryone: a.everyone == "true" || (a.everyone == "" && ifUnknown)}
	return policy.Decide(a.index, c, auth.Action{Operation: kmsg.ACLOperationRead, Type: kmsg.ACLResourceTypeTopic, Name: a.topic}).Allowed
}

func (a *access) hasNoACLs() bool { return a.kind == backup.AccessByACLs && len(a.acls) == 0 }

// widerAccess says who may be able to read the restored topic, and is not known to have been a
// reader of the original. There are two exceptions for what Kafka never shows, because otherwise
// every restore would need the operator's override:
//
//  1. One cluster treats two names without ACLs alike.
//  2. The target's super users count only if those of the source are known.
func widerAccess(original, restored access, sameCluster bool) []string {
	hidden := original.everyone == "" || restored.everyone == ""
	if sameCluster && hidden && original.hasNoACLs() && restored.hasNoACLs() {
		return nil
	}
	if original.superUsers == nil {
		restored.superUsers = nil
	}
	readers := newReaders(&original, &restored)
	switch {
	case readers == nil:
		return nil
	case restored.kind == backup.AccessOpen:
		return []string{"This cluster has no authorizer, so every client could read it."}
	case original.kind != backup.AccessByACLs:
		return []string{"The point doesn't show who could read the original. The backup's login lacked Describe on the cluster, or the source has an authorizer of its own."}
	case restored.kind != backup.AccessByACLs:
		return []string{"This cluster doesn't show who could read it. The login lacks Describe on the cluster, or the cluster has an authorizer of its own."}
	case restored.hasNoACLs() && restored.everyone == "true":
		return []string{"The name has no ACLs, and this cluster has " + everyoneKey + "=true."}
	case restored.hasNoACLs() && restored.everyone == "":
		return []string{"The name has no ACLs, and this cluster doesn't show whether it has " + everyoneKey + "=true."}
	}
	return readers
}

// newReaders tries one client of each kind that the ACLs can tell apart.
func newReaders(original, restored *access) (sentences []string) {
	const anyone = "User:*" // as a client, it matches only the ACLs for all
	acls := slices.Concat(original.acls, restored.acls)
	principals, hosts := append([]string{anyone}, restored.superUsers...), boundaries(acls)
	for _, a := range acls {
		principals = append(principals, a.Principal)
	}
	slices.Sort(principals)
	for _, principal := range slices.Compact(principals) {
		gained := slices.DeleteFunc(slices.Clone(hosts), func(host netip.Addr) bool {
			c := auth.Client{Principal: principal, Host: host}
			return original.mayRead(c, false) || !restored.mayRead(c, true)
		})
		switch {
		case len(gained) == 0 || principal == "":
		case slices.Contains(restored.superUsers, principal):
			sentences = append(sentences, principal+" could read it as one of the super.users.")
		case len(gained) == len(hosts):
			sentences = append(sentences, principal+" could read it.")
		default:
			sentences = append(sentences, fmt.Sprintf("%s could read it from more hosts, such as %v.", principal, gained[0]))
		}
	}
	return sentences
}

// boundaries returns the addresses at which a decision can change: the first of each range, and
// the first after it.
func boundaries(acls []*metadata.ACL) (hosts []netip.Addr) {
	for _, a := range acls {
		prefix := auth.ParseHosts(a.Host).Masked()
		if !prefix.IsValid() {
			continue
		}
		bytes := prefix.Addr().AsSlice()
		for bit := prefix.Bits(); bit < 8*len(bytes); bit++ {
			bytes[bit/8] |= 0x80 >> (bit % 8)
		}
		hosts = append(hosts, prefix.Addr())
		if last, _ := netip.AddrFromSlice(bytes); last.Next().IsValid() {
			hosts = append(hosts, last.Next())
		}
	}
	slices.SortFunc(hosts, netip.Addr.Compare)
	return append(slices.Compact(hosts), netip.IPv4Unspecified(), netip.IPv6Unspecified())
}
