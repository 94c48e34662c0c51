package admin

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/term"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/security/auth"
)

// aclsTool implements kafka-acls.
type aclsTool struct {
	aclOptions
	admin *client.Admin
}

// aclResource is a resource pattern, or a filter for such patterns.
type aclResource struct {
	kind    kmsg.ACLResourceType
	name    string
	pattern kmsg.ACLResourcePatternType
}

func (r aclResource) String() string {
	return fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)", r.kind, r.name, r.pattern)
}

// aclEntry is an ACL without its resource.
type aclEntry struct {
	principal, host string
	operation       kmsg.ACLOperation
	permission      kmsg.ACLPermissionType
}

func (e aclEntry) String() string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%v)", e.principal, e.host, auth.OperationName(e.operation), e.permission)
}

// aclSet contains ACLs by resource.
type aclSet map[aclResource][]aclEntry

func (s aclSet) sorted() []aclResource {
	return slices.SortedFunc(maps.Keys(s), func(a, b aclResource) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name), cmp.Compare(a.pattern, b.pattern))
	})
}

// aclLines returns an indented line for each distinct entry, in sorted order.
func aclLines(entries []aclEntry) string {
	var lines []string
	for _, e := range entries {
		lines = append(lines, "\t"+e.String()+"\n")
	}
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "")
}

// RunACLs implements kafka-acls.
func RunACLs(e *tool.Env) int {
	t := &aclsTool{aclOptions: aclOptions{CommandLine: tool.NewCommandLine(e)}}
	return tool.Run(t.run, func(err error) {
		e.Failf("Error while executing ACL command: %s\n", err.Error())
		var trace strings.Builder
		tool.PrintTrace(&tool.Env{Stderr: &trace}, err)
		e.Warnf("%s", trace.String())
	})
}

func (t *aclsTool) run() error {
	t.define()
	if err := t.check(); err != nil {
		return err
	}
	option, key := t.server, "bootstrap.servers"
	if t.Has(t.controller) {
		option, key = t.controller, "bootstrap.controllers"
	}
	props, err := t.AdminProps(t.commandConfig, key, option)
	if err != nil {
		return err
	}
	if t.admin, err = t.Env.NewAdmin(props); err != nil {
		return err
	}
	defer t.admin.Close()
	resources, err := t.resources()
	switch {
	case err != nil:
		return err
	case t.Has(t.list):
		return t.listACLs(resources)
	case t.Has(t.add):
		return t.change(resources, t.addACLs)
	}
	return t.change(resources, t.removeACLs)
}

// change checks the entries of all resources, and then applies them.
func (t *aclsTool) change(resources []aclResource, apply func(aclSet) error) (err error) {
	if len(resources) == 0 {
		return t.Usage("You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>")
	}
	set := aclSet{}
	for _, r := range resources {
		if len(t.operations(r.kind)) == 0 {
			continue // for example, a group with --producer
		}
		if set[r], err = t.entries(r.kind); err != nil {
			return err
		}
	}
	return apply(set)
}

// aclsPerRequest stays far below what a controller changes at once. A filter can match many ACLs.
const aclsPerRequest = 200

func (t *aclsTool) addACLs(set aclSet) error {
	for _, entries := range set {
		if len(entries) == 0 {
			return t.Usage("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
		}
	}
	existing, err := t.describe(set.sorted()...)
	if err != nil {
		return err
	}
	var creations []kmsg.CreateACLsRequestCreation
	for _, r := range set.sorted() {
		var added []aclEntry
		for _, e := range set[r] {
			if slices.Contains(existing[r], e) {
				t.Env.Printf("Acl (pattern=%v, entry=%v) already exists.\n", r, e)
				continue
			}
			added = append(added, e)
			creations = append(creations, kmsg.CreateACLsRequestCreation{
				ResourceType: r.kind, ResourceName: r.name, ResourcePatternType: r.pattern,
				Principal: e.principal, Host: e.host, Operation: e.operation, PermissionType: e.permission,
			})
		}
		if len(added) > 0 {
			t.Env.Printf("Adding ACLs for resource `%v`: \n %s\n", r, aclLines(added))
		}
	}
	for some := range slices.Chunk(creations, aclsPerRequest) {
		if err := t.create(&kmsg.CreateACLsRequest{Creations: some}); err != nil {
			return err
		}
	}
	return nil
}

func (t *aclsTool) create(req *kmsg.CreateACLsRequest) error {
	resp, err := t.admin.Controller("createAcls", req)
	if err != nil {
		return client.ExecutionError(err)
	}
	for _, x := range resp.(*kmsg.CreateACLsResponse).Results {
		if err := client.CodeError(x.ErrorCode, x.ErrorMessage); err != nil {
			return client.ExecutionError(err)
		}
	}
	return nil
}

func (t *aclsTool) removeACLs(set aclSet) error {
	var filters []kmsg.DeleteACLsRequestFilter
	for _, r := range set.sorted() {
		confirmed, err := t.confirmedFilters(r, set[r])
		if err != nil {
			return err
		}
		filters = append(filters, confirmed...)
	}
	for some := range slices.Chunk(filters, aclsPerRequest) {
		if err := t.delete(&kmsg.DeleteACLsRequest{Filters: some}); err != nil {
			return err
		}
	}
	return nil
}

// confirmedFilters returns none if the user declines. Without entries, the filter matches all ACLs
// of the resource.
func (t *aclsTool) confirmedFilters(r aclResource, entries []aclEntry) (filters []kmsg.DeleteACLsRequestFilter, _ error) {
	filter := kmsg.DeleteACLsRequestFilter{
		ResourceType: r.kind, ResourceName: &r.name, ResourcePatternType: r.pattern, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	action := "remove ACLs: \n " + aclLines(entries) + " from"
	if len(entries) == 0 {
		action, filters = "delete all ACLs for", append(filters, filter)
	}
	for _, e := range entries {
		filter.Principal, filter.Host, filter.Operation, filter.PermissionType = &e.principal, &e.host, e.operation, e.permission
		filters = append(filters, filter)
	}
	if yes, err := t.confirm(fmt.Sprintf("Are you sure you want to %s resource filter `%v`? (y/n)", action, r)); !yes {
		return nil, err
	}
	return filters, nil
}

func (t *aclsTool) delete(req *kmsg.DeleteACLsRequest) error {
	resp, err := t.admin.Controller("deleteAcls", req)
	if err != nil {
		return client.ExecutionError(err)
	}
	for _, x := range resp.(*kmsg.DeleteACLsResponse).Results {
		err := client.CodeError(x.ErrorCode, x.ErrorMessage)
		for _, a := range x.MatchingACLs {
			err = cmp.Or(err, client.CodeError(a.ErrorCode, a.ErrorMessage))
		}
		if err != nil {
			return client.ExecutionError(err)
		}
	}
	return nil
}

// confirm asks the user. Like Kafka's tool, it only accepts an answer from a terminal.
func (t *aclsTool) confirm(question string) (bool, error) {
	if t.Has(t.force) {
		return true, nil
	}
	t.Env.Println(question)
	t.Env.Flush()
	if in, ok := t.Env.Stdin.(*os.File); !ok || !term.IsTerminal(int(in.Fd())) {
		return false, errors.New("standard input is not a terminal; use --force to remove ACLs without being asked")
	}
	answer, err := bufio.NewReader(t.Env.Stdin).ReadString('\n')
	return strings.EqualFold(strings.TrimSpace(answer), "y"), err
}

func (t *aclsTool) listACLs(filters []aclResource) error {
	principals, err := principalsOf(t.CommandLine, t.principal)
	if err != nil {
		return err
	}
	if len(filters) == 0 {
		filters = []aclResource{{kind: kmsg.ACLResourceTypeAny, pattern: kmsg.ACLResourcePatternTypeAny}}
	}
	set, err := t.describe(filters...)
	if err != nil {
		return err
	}
	if len(principals) > 0 {
		set = set.of(principals...)
	}
	t.Env.Result(set.report(), func() {
		show := func(set aclSet) {
			for _, r := range set.sorted() {
				t.Env.Printf("Current ACLs for resource `%v`:\n%s\n", r, aclLines(set[r]))
			}
		}
		if len(principals) == 0 {
			show(set)
		}
		for _, p := range principals {
			t.Env.Printf("ACLs for principal `%s`\n", p)
			show(set.of(p))
		}
	})
	return nil
}

// of returns the ACLs of some principals.
func (s aclSet) of(principals ...string) aclSet {
	some := aclSet{}
	for r, entries := range s {
		for _, e := range entries {
			if slices.Contains(principals, e.principal) {
				some[r] = append(some[r], e)
			}
		}
	}
	return some
}

// aclsReport is the JSON form of --list, which is a public interface.
type aclsReport struct {
	ACLs []aclReport `json:"acls"`
}

type aclReport struct {
	ResourceType string `json:"resourceType"`
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Operation    string `json:"operation"`
	Permission   string `json:"permissionType"`
}

func (s aclSet) report() (out aclsReport) {
	for _, r := range s.sorted() {
		entries := slices.SortedFunc(slices.Values(s[r]), func(a, b aclEntry) int {
			return cmp.Or(cmp.Compare(a.principal, b.principal), cmp.Compare(a.host, b.host), cmp.Compare(a.operation, b.operation), cmp.Compare(a.permission, b.permission))
		})
		for _, e := range slices.Compact(entries) { // several filters may match one ACL
			out.ACLs = append(out.ACLs, aclReport{r.kind.String(), r.name, r.pattern.String(), e.principal, e.host, auth.OperationName(e.operation), e.permission.String()})
		}
	}
	return out
}

// fewFilters is the number of filters that get a request each. DescribeAcls takes no list.
const fewFilters = 8

// describe returns the ACLs that match any of the filters.
func (t *aclsTool) describe(filters ...aclResource) (aclSet, error) {
	set, byType := aclSet{}, map[aclResource]map[string]bool{}
	for _, f := range filters {
		if len(filters) <= fewFilters || f.pattern == kmsg.ACLResourcePatternTypeMatch {
			if err := t.describeInto(set, f, nil); err != nil {
				return nil, err
			}
			continue
		}
		nameless := aclResource{kind: f.kind, pattern: f.pattern}
		if byType[nameless] == nil {
			byType[nameless] = map[string]bool{}
		}
		byType[nameless][f.name] = true
	}
	for f, names := range byType {
		if err := t.describeInto(set, f, names); err != nil {
			return nil, err
		}
	}
	return set, nil
}

// describeInto adds the ACLs that match a filter. names, if any, replace the filter's name.
func (t *aclsTool) describeInto(set aclSet, f aclResource, names map[string]bool) error {
	req := &kmsg.DescribeACLsRequest{ResourceType: f.kind, ResourcePatternType: f.pattern, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	if f.kind != kmsg.ACLResourceTypeAny && names == nil {
		req.ResourceName = &f.name
	}
	m, err := t.admin.Controller("describeAcls", req)
	if err != nil {
		return client.ExecutionError(err)
	}
	resp := m.(*kmsg.DescribeACLsResponse)
	if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return client.ExecutionError(err)
	}
	for _, x := range resp.Resources {
		if names != nil && !names[x.ResourceName] {
			continue
		}
		r := aclResource{x.ResourceType, x.ResourceName, x.ResourcePatternType}
		for _, a := range x.ACLs {
			set[r] = append(set[r], aclEntry{a.Principal, a.Host, a.Operation, a.PermissionType})
		}
	}
	return nil
}
