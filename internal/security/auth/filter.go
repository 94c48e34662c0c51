package auth

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// Filter selects the ACLs to describe or delete. A field that is nil or ANY matches every ACL.
type Filter kmsg.DeleteACLsRequestFilter

// Check returns an error if the filter has a value that this version doesn't know.
func (f *Filter) Check() error {
	switch {
	case f.ResourceType < kmsg.ACLResourceTypeAny || f.ResourceType > kmsg.ACLResourceTypeUser,
		f.ResourcePatternType < kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType > kmsg.ACLResourcePatternTypePrefixed:
		return kerr.InvalidRequest.With("Unknown patternFilter.")
	case f.Operation < kmsg.ACLOperationAny || f.Operation > TwoPhaseCommit,
		f.PermissionType < kmsg.ACLPermissionTypeAny || f.PermissionType > kmsg.ACLPermissionTypeAllow:
		return kerr.InvalidRequest.With("Unknown entryFilter.")
	}
	return nil
}

// Matches reports whether the filter selects an ACL. Values are compared exactly, except that the
// pattern type MATCH selects all ACLs that apply to the named resource.
func (f *Filter) Matches(a *metadata.ACL) bool {
	if !sameCode(f.ResourceType, a.ResourceType) || !sameCode(f.Operation, a.Operation) || !sameCode(f.PermissionType, a.Permission) ||
		!sameText(f.Principal, a.Principal) || !sameText(f.Host, a.Host) {
		return false
	}
	switch {
	case f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch:
		return sameCode(f.ResourcePatternType, a.PatternType) && sameText(f.ResourceName, a.ResourceName)
	case sameText(f.ResourceName, a.ResourceName):
		return true
	case a.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed):
		return strings.HasPrefix(*f.ResourceName, a.ResourceName)
	}
	return a.ResourceName == wildcard
}

// anyCode is the value of ANY in all four enums.
const anyCode = 1

func sameCode[T ~int8](want T, have int8) bool { return want == anyCode || int8(want) == have }
func sameText(want *string, have string) bool  { return want == nil || *want == have }

// OperationName returns Kafka's name for an operation.
func OperationName(op kmsg.ACLOperation) string {
	if op == TwoPhaseCommit {
		return "TWO_PHASE_COMMIT"
	}
	return op.String()
}
