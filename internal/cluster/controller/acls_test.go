package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

func TestACLs(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	create := func(principal, host string, want error, total int) {
		t.Helper()
		q := kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "a", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: principal, Host: host, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		}
		resp := k.do(&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{q, q}}).(*kmsg.CreateACLsResponse)
		if got, n := resp.Results[1].ErrorCode, len(slices.Collect(k.c.Image().ACLs())); got != kerr.Code(want) || n != total {
			t.Errorf("%s from %s: code %d and %d ACLs, want %v and %d", principal, host, got, n, want, total)
		}
	}
	create("User:a", "*", nil, 1)
	create("User:a", "*", nil, 1)
	create("User:b", "10.0.0.0/8", nil, 2)
	create("User:c", "*", nil, 3)
	create("d", "*", kerr.InvalidRequest, 3)
	create("User:d", "", kerr.InvalidRequest, 3)
	create("User:d", "10.0.0.0/33", kerr.InvalidRequest, 3)

	// Removing one ACL of a resource keeps the others (CVE-2024-27309).
	filter := kmsg.DeleteACLsRequestFilter{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1, Principal: new("User:a")}
	got := k.do(&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{filter, filter, {}}}).(*kmsg.DeleteACLsResponse).Results
	if len(got[0].MatchingACLs) != 1 || len(got[1].MatchingACLs) != 1 || got[2].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("%+v", got)
	}
	create("User:b", "10.0.0.0/8", nil, 2)
	create("User:c", "*", nil, 2)
	k.checkReplay()

	k = newCluster(t, bootstrap(25))
	create("User:b", "10.0.0.0/8", kerr.UnsupportedVersion, 0)
}
