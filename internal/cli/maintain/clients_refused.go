package maintain

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// listRefusals implements highwater clients --refused.
func (m *maintenance) listRefusals(q activity.Query, asJSON bool) error {
	found, err := clusterview.Reader{Links: m.Links}.Refusals(q.User)
	if err != nil {
		return err
	}
	answered := slices.DeleteFunc(slices.Clone(found.Nodes), func(n activity.RefusalReport) bool { return n.Error != "" })
	if asJSON {
		text, _ := json.MarshalIndent(found, "", "  ") // never fails for plain values
		m.Env.Println(tool.PrintableJSON(text))
	} else {
		if len(answered) > 0 {
			m.printRefusals(found.Refusals, q.Limit)
		}
		if found.OnlyOwn {
			m.Env.Println("You see only your own user's refusals. The others need Describe on the cluster.")
		}
		for _, gap := range found.Gaps() {
			m.Env.Println(tool.Printable(gap))
		}
	}
	switch len(answered) {
	case 0:
		return errors.New("no node could answer")
	case len(found.Nodes):
		return nil
	}
	return tool.Exit(1)
}

// printRefusals prints a row for each refusal, and below it what to do. A limit of 0 prints all.
func (m *maintenance) printRefusals(all []activity.Refusal, limit int) {
	if len(all) == 0 {
		m.Env.Println("No refusal matches.")
		return
	}
	shown := all[:min(len(all), cmp.Or(limit, len(all)))]
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "AGO\tCOUNT\tUSER\tADDRESS\tREFUSED")
	for _, r := range shown {
		fmt.Fprintf(w, "%v\t%d\t%s\t%s\t%s\n", wholeSeconds(r.AgoMs), r.Count, clusterview.Escaped(cmp.Or(r.User, "-")), r.Address, refusedText(r))
	}
	_ = w.Flush() // a Builder never fails
	rows := strings.Split(table.String(), "\n")
	m.Env.Println(rows[0])
	for i, r := range shown {
		m.Env.Println(rows[i+1])
		m.Env.Println("  " + remedy(r))
	}
	if more := len(all) - len(shown); more > 0 {
		m.Env.Printf("and %d more (--verbose lists them)\n", more)
	}
}

func refusedText(r activity.Refusal) string {
	if r.IsLogin() {
		text := "login on " + clusterview.Escaped(r.Login.Listener)
		if r.Login.ClientID != "" {
			text += " by client " + clusterview.Escaped(r.Login.ClientID)
		}
		return text
	}
	d := r.Denial
	kind := tool.Printable(strings.ToLower(strings.ReplaceAll(d.ResourceType, "_", " ")))
	resource := kind + " " + clusterview.Escaped(d.Resource)
	switch {
	case d.ResourceType == "CLUSTER":
		resource = "the cluster"
	case d.AnyResource:
		resource = "any " + kind
	case d.Hidden || d.TooLong:
		resource = "a " + kind
	}
	return clusterview.Escaped(d.Operation) + " on " + resource
}

// resourceOptions has the option of highwater acls for each type of resource that has a name.
var resourceOptions = map[string]string{
	"TOPIC": "--topic", "GROUP": "--group", "TRANSACTIONAL_ID": "--transactional-id", "DELEGATION_TOKEN": "--delegation-token", "USER": "--user-principal",
}

// remedy returns the line below a refusal. A client chooses the names, and an administrator pastes
// the command. So there is only a command if it grants exactly what the row says.
func remedy(r activity.Refusal) string {
	d := r.Denial
	option, named := resourceOptions[d.ResourceType]
	resource := "--cluster"
	if named {
		resource = option + " " + tool.ShellWord(d.Resource)
	}
	_, userName, _ := strings.Cut(r.User, ":")
	userIsExact := isExactName(r.User) && userName != "*"
	namesAreExact := userIsExact && (d.ResourceType == "CLUSTER" || (named && isExactName(d.Resource)))
	switch {
	case r.IsLogin():
		return "reason: " + tool.Printable(r.Login.Reason)
	case d.Hidden:
		return "You may not describe it. A user who may sees its name here."
	case d.TooLong:
		return "The names are too long to keep. The node's log has them."
	case d.AnyResource && userIsExact:
		return "An idempotent producer needs WRITE on at least one topic. Put its topic into: highwater acls --add --allow-principal " +
			tool.ShellWord(r.User) + " --operation WRITE --topic TOPIC"
	case d.AnyResource:
		return "An idempotent producer needs WRITE on at least one topic. Grant that on its topic."
	case d.Operation == "CLUSTER_ACTION":
		return "Only nodes need this. If this user is a node's, add it to super.users."
	case !namesAreExact:
		return "No command is shown, because it could grant something else with these names."
	case d.ByDenyACL:
		return "An ACL denies it. Find it with: highwater acls --list --resource-pattern-type " + listedPattern(named) + " " + resource
	}
	return fmt.Sprintf("grant: highwater acls --add --allow-principal %s --operation %s %s", tool.ShellWord(r.User), tool.ShellWord(d.Operation), resource)
}

// listedPattern returns the pattern type that finds a resource's ACLs. The tool ignores --cluster
// with any other type than literal.
func listedPattern(named bool) string {
	if named {
		return "match"
	}
	return "literal"
}

// isExactName reports whether a name reaches an ACL as it is, and means only itself there. The tool
// trims blanks, * is a wildcard, and JSON has replaced the bytes that aren't UTF-8.
func isExactName(name string) bool {
	unprintable := func(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }
	return name != "" && name != "*" && name[0] != '-' && name == strings.TrimSpace(name) && !strings.ContainsFunc(name, unprintable)
}
