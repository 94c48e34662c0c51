package auth

import (
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
)

// Policy contains the settings of an authorizer.
type Policy struct {
	SuperUsers    []string // super.users
	AllowEveryone bool     // allow.everyone.if.no.acl.found
}

// Client is the sender of a request.
type Client struct {
	Principal string // "User:alice"
	Host      netip.Addr
}

// Action is an operation on a resource.
type Action struct {
	Operation kmsg.ACLOperation
	Type      kmsg.ACLResourceType
	// AnyName asks whether the operation is allowed on at least one resource of this type, whether
	// or not it exists (KIP-679). Name is ignored.
	AnyName bool
	// Quiet is set if a denial is routine, as when a list is filtered. It only affects logging.
	Quiet bool
	Name  string
}

// ClusterName is the name of the only resource of type CLUSTER.
const ClusterName = "kafka-cluster"

// TwoPhaseCommit is the newest operation (KIP-939). kmsg has no constant for it.
const TwoPhaseCommit kmsg.ACLOperation = 15

// Decision is the answer to an Action.
type Decision struct {
	Allowed bool
	Reason  string        // for the log
	ACL     *metadata.ACL // the ACL that decided, or nil
}

// Decide decides whether a client may perform an action. acls is nil until the metadata is loaded.
func (p *Policy) Decide(acls *Index, c Client, a Action) Decision {
	if slices.Contains(p.SuperUsers, c.Principal) {
		return Decision{Allowed: true, Reason: "super user"}
	}
	if acls == nil {
		return Decision{Reason: "only super.users are allowed until the metadata is loaded"}
	}
	if c.Host.Is6() {
		c.Host = c.Host.Unmap().WithZone("")
	}
	t := &acls.types[a.Type]
	if a.AnyName {
		return p.decideAny(t, &c, a.Operation)
	}
	return p.decide(t.find(a.Name), &c, a.Operation)
}

// decide applies the ACLs of a pattern and of all wider ones. first may be nil.
func (p *Policy) decide(first *pattern, c *Client, op kmsg.ACLOperation) Decision {
	if first == nil {
		return Decision{Allowed: p.AllowEveryone, Reason: "the resource has no ACLs"}
	}
	d := Decision{Reason: noMatch}
	for at := first; at != nil; at = at.wider {
		for _, rules := range [...][]rule{at.rulesOf(c.Principal), at.everyone} {
			for i := range rules {
				r := &rules[i]
				if r.operations&(1<<op) == 0 || (!r.anyHost && !r.hosts.Contains(c.Host)) {
					continue
				}
				d = (Decision{Allowed: r.allow, Reason: "matching ACL", ACL: r.acl})
				if !r.allow {
					return d
				}
			}
		}
	}
	return d
}

const noMatch = "no ACL allows it"

// probeName is the resource that Kafka tries first for AnyName. It matters with AllowEveryone.
const probeName = "hardcode"

// decideAny looks for a pattern with an ALLOW that no DENY covers completely.
func (p *Policy) decideAny(t *patterns, c *Client, op kmsg.ACLOperation) Decision {
	if d := p.decide(t.find(probeName), c, op); d.Allowed {
		return d
	}
	for _, principal := range [...]string{c.Principal, everyone} {
		for _, at := range t.byPrincipal[principal] {
			if d := p.decide(at, c, op); d.Allowed {
				return d
			}
		}
	}
	return Decision{Reason: noMatch}
}
