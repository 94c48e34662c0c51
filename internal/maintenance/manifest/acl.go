package manifest

// This file compares ACLs, and decides when each one comes and goes.
//
// Adding all new ALLOWs first would leave an interrupted run with the old rights and the new ones.
// Removing the old ones first would stop an application whose topic only moves under a prefix. So
// the rights first shrink and then grow, but an ALLOW that changes nothing is out of that order:
//
//  1. Add the DENYs.
//  2. Add the ALLOWs that an old one covers.
//  3. Remove the ALLOWs that no new one covers. From here on, all rights are new ones.
//  4. Add the other ALLOWs.
//  5. Remove the other ALLOWs.
//  6. Remove the DENYs.
//
// With allow.everyone.if.no.acl.found, step 3 could open a resource to everybody. So all ALLOWs
// are then added in step 2, and removed in step 5. Each right in between is an old or a new one.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/auth"
)

// ACL is one right of a user.
type ACL struct {
	Type      kmsg.ACLResourceType
	Name      string
	Prefix    bool
	Host      string
	Deny      bool
	Operation kmsg.ACLOperation
}

// Strimzi's names.
var (
	resourceNames = map[kmsg.ACLResourceType]string{
		kmsg.ACLResourceTypeTopic: "topic", kmsg.ACLResourceTypeGroup: "group",
		kmsg.ACLResourceTypeCluster: "cluster", kmsg.ACLResourceTypeTransactionalId: "transactionalId",
	}
	operationNames = map[kmsg.ACLOperation]string{
		kmsg.ACLOperationAll: "All", kmsg.ACLOperationRead: "Read", kmsg.ACLOperationWrite: "Write", kmsg.ACLOperationCreate: "Create",
		kmsg.ACLOperationDelete: "Delete", kmsg.ACLOperationAlter: "Alter", kmsg.ACLOperationDescribe: "Describe",
		kmsg.ACLOperationClusterAction: "ClusterAction", kmsg.ACLOperationDescribeConfigs: "DescribeConfigs",
		kmsg.ACLOperationAlterConfigs: "AlterConfigs", kmsg.ACLOperationIdempotentWrite: "IdempotentWrite",
	}
)

func (a ACL) String() string {
	verb, on := "allow", cmp.Or(resourceNames[a.Type], a.Type.String())
	if a.Deny {
		verb = "deny"
	}
	switch {
	case a.Prefix:
		on += " prefix " + a.Name
	case a.Type != kmsg.ACLResourceTypeCluster:
		on += " " + a.Name
	}
	if a.Host != "*" {
		on += " from " + a.Host
	}
	return fmt.Sprintf("%s %s on %s", verb, cmp.Or(operationNames[a.Operation], auth.OperationName(a.Operation)), on)
}

// expressible reports whether a KafkaUser can have the ACL.
func (a ACL) expressible() bool {
	hasNames := resourceNames[a.Type] != "" && operationNames[a.Operation] != ""
	isText := a.Name != "" && a.Host != "" && utf8.ValidString(a.Name) && utf8.ValidString(a.Host)
	oddCluster := a.Type == kmsg.ACLResourceTypeCluster && (a.Prefix || a.Name != auth.ClusterName)
	return hasNames && isText && !oddCluster
}

// covers reports whether the ALLOW a permits all that the ALLOW b does.
func (a ACL) covers(b ACL) bool {
	return !a.Deny && a.Type == b.Type && (a.Host == "*" || a.Host == b.Host) && a.coversName(b) && a.implies(b.Operation)
}

func (a ACL) isWildcard() bool { return a.Name == "*" && !a.Prefix }

func (a ACL) coversName(b ACL) bool {
	switch {
	case a.isWildcard() || b.isWildcard():
		return a.isWildcard()
	case a.Prefix:
		return strings.HasPrefix(b.Name, a.Name)
	}
	return !b.Prefix && a.Name == b.Name
}

func (a ACL) implies(op kmsg.ACLOperation) bool {
	switch a.Operation {
	case op, kmsg.ACLOperationAll:
		return true
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		return op == kmsg.ACLOperationDescribe
	}
	return a.Operation == kmsg.ACLOperationAlterConfigs && op == kmsg.ACLOperationDescribeConfigs
}

func coveredBy(list []ACL, b ACL) bool {
	return slices.ContainsFunc(list, func(a ACL) bool { return a.covers(b) })
}

func compareACLs(a, b ACL) int {
	number := func(on bool) int {
		if on {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name), number(a.Prefix)-number(b.Prefix),
		cmp.Compare(a.Host, b.Host), number(a.Deny)-number(b.Deny), cmp.Compare(a.Operation, b.Operation))
}

func sortedACLs(list []ACL) []ACL {
	return slices.Compact(slices.SortedFunc(slices.Values(list), compareACLs))
}

// aclSteps returns the steps from one sorted list to another.
func aclSteps(before, after []ACL, allowsEveryone bool) (steps []Step) {
	has := func(list []ACL, a ACL) bool {
		_, found := slices.BinarySearchFunc(list, a, compareACLs)
		return found
	}
	for _, a := range before {
		s := Step{Action: RemoveACL, ACL: a, stage: revoke}
		switch {
		case has(after, a):
			continue
		case a.Deny:
			s.stage = removeDenials
		case allowsEveryone || coveredBy(after, a):
			s.stage = revokeCovered
		}
		steps = append(steps, s)
	}
	for _, a := range after {
		s := Step{Action: AddACL, ACL: a, stage: grant}
		switch {
		case has(before, a):
			continue
		case a.Deny:
			s.stage = addDenials
		case allowsEveryone || coveredBy(before, a):
			s.stage = grantCovered
		}
		steps = append(steps, s)
	}
	return steps
}
