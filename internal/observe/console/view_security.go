package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

type securityPage struct {
	ACLs   table `json:"acls"`
	Users  table `json:"users"`
	Quotas table `json:"quotas"`
}

// table has sorted rows of text, or a note on why they are missing.
type table struct {
	Rows [][]string `json:"rows"`
	Note string     `json:"note"`
}

var withoutAuthorizer = table{[][]string{}, "The brokers have no authorizer, so every user may do everything. Set authorizer.class.name to use ACLs."}

func securityView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		var failed error
		read := func(operation string, req kmsg.Request, rowsOf func(kmsg.Response) ([][]string, error)) table {
			resp, err := k.Admin.Any("describe", req)
			failed = cmp.Or(failed, err)
			if err != nil {
				return table{}
			}
			rows, err := rowsOf(resp)
			if client.JavaCode(err) == kerr.SecurityDisabled.Code {
				return withoutAuthorizer
			} else if err != nil {
				return table{list(rows), clusterview.NeedsACL(operation, err).Error()}
			}
			slices.SortFunc(rows, slices.Compare)
			return table{Rows: list(rows)}
		}
		anyACL := &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
		page := securityPage{
			ACLs:   withoutAuthorizer,
			Users:  read("Describe", kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), userRows),
			Quotas: read("DescribeConfigs", kmsg.NewPtrDescribeClientQuotasRequest(), quotaRows),
		}
		if !k.target.NoAuthorizer {
			page.ACLs = read("Describe", anyACL, aclRows)
		}
		return page, pauseFor(len(page.ACLs.Rows) + len(page.Users.Rows) + len(page.Quotas.Rows)), failed
	}, nil
}

func aclRows(r kmsg.Response) (rows [][]string, _ error) {
	resp := r.(*kmsg.DescribeACLsResponse)
	for _, resource := range resp.Resources {
		for _, a := range resource.ACLs {
			rows = append(rows, []string{a.Principal, a.PermissionType.String(), a.Operation.String(), resource.ResourceType.String(),
				resource.ResourceName, resource.ResourcePatternType.String(), a.Host})
		}
	}
	return rows, codeError(resp.ErrorCode, nil)
}

func userRows(r kmsg.Response) (rows [][]string, _ error) {
	resp := r.(*kmsg.DescribeUserSCRAMCredentialsResponse)
	for _, user := range resp.Results {
		for _, c := range user.CredentialInfos {
			rows = append(rows, []string{user.User, fmt.Sprint("SCRAM-SHA-", 256*int(c.Mechanism)), fmt.Sprint(c.Iterations)})
		}
	}
	return rows, codeError(resp.ErrorCode, nil)
}

func quotaRows(r kmsg.Response) (rows [][]string, _ error) {
	resp := r.(*kmsg.DescribeClientQuotasResponse)
	for _, e := range resp.Entries {
		var parts []string
		for _, part := range e.Entity {
			parts = append(parts, part.Type+" "+*cmp.Or(part.Name, new("(default)")))
		}
		slices.Sort(parts)
		for _, v := range e.Values {
			rows = append(rows, []string{strings.Join(parts, ", "), v.Key, strconv.FormatFloat(v.Value, 'f', -1, 64)})
		}
	}
	return rows, codeError(resp.ErrorCode, nil)
}
