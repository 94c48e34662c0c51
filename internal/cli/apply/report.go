package apply

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/manifest"
	"github.com/highwater/highwater/internal/security/auth"
)

// report is the JSON of apply, which is a public interface.
type report struct {
	State   string                 `json:"state"`
	Changes []change               `json:"changes"`
	Records []manifest.Consequence `json:"records"`
	Moves   []move                 `json:"moves"`
	Reasons []reason               `json:"reasons"` // also those that --force has overridden
	Notes   []string               `json:"notes"`
}

// The states are those of balance.
const (
	notStarted  = "not-started"
	nothingToDo = "nothing-to-do"
	refused     = "refused"
	dryRun      = "dry-run"
	incomplete  = "incomplete"
	complete    = "done"
)

type change struct {
	Action     manifest.Action   `json:"action"`
	Topic      string            `json:"topic,omitempty"`
	User       string            `json:"user,omitempty"`
	Place      manifest.Place    `json:",embed"`
	Partitions int               `json:"partitions,omitzero"`
	Replicas   int               `json:"replicas,omitzero"`
	From       int               `json:"from,omitzero"`
	To         int               `json:"to,omitzero"`
	Values     []manifest.Change `json:"values,omitempty"`
	ACL        *acl              `json:"acl,omitzero"`
	Mechanism  string            `json:"mechanism,omitempty"`
}

// acl has the fields of acls --list --json.
type acl struct {
	ResourceType   string `json:"resourceType"`
	ResourceName   string `json:"resourceName"`
	PatternType    string `json:"patternType"`
	Principal      string `json:"principal"`
	Host           string `json:"host"`
	Operation      string `json:"operation"`
	PermissionType string `json:"permissionType"`
}

type move struct {
	Topic     string           `json:"topic"`
	Partition int32            `json:"partition"`
	To        []kafka.BrokerID `json:"to"`
}

type reason struct {
	Kind      string `json:"kind"`
	Partition string `json:"partition,omitempty"`
	Text      string `json:"text"`
}

func changeOf(s manifest.Step, files *manifest.Files) change {
	c := change{Action: s.Action, Topic: s.Topic, User: s.User, Place: s.At, From: s.From, To: s.To, Values: s.Changes, Mechanism: s.Mechanism}
	switch s.Action {
	case manifest.CreateTopic:
		c.Partitions, c.Replicas = orDefault(files.Topics[s.Topic].Partitions), orDefault(files.Topics[s.Topic].Replicas)
	case manifest.AddACL, manifest.RemoveACL:
		a := creation(s)
		c.ACL = &acl{a.ResourceType.String(), a.ResourceName, a.ResourcePatternType.String(), a.Principal, a.Host, auth.OperationName(a.Operation), a.PermissionType.String()}
	}
	return c
}

func subject(s manifest.Step) string {
	if s.Topic != "" {
		return "topic " + s.Topic
	}
	return "user " + s.User
}

// printPlan prints each topic and user that differs, with its steps and their consequences.
func (a *applier) printPlan(plan *manifest.Plan, cluster *manifest.Cluster) {
	records := map[string]manifest.Consequence{}
	for _, c := range a.report.Records {
		records[c.Topic] = c
	}
	counts := map[string]int{}
	for rest := plan.Steps; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(s manifest.Step) bool { return subject(s) != subject(rest[0]) })
		if n < 0 {
			n = len(rest)
		}
		first, sign := rest[0], "~"
		switch {
		case a.files.Topics[first.Topic] == nil && a.files.Users[first.User] == nil:
			sign = "-"
		case cluster.Topics[first.Topic] == nil && cluster.Users[first.User] == nil:
			sign = "+"
		}
		counts[sign]++
		a.say("%s %s", sign, subject(first))
		var lines []string
		for _, s := range rest[:n] {
			lines = append(lines, a.stepLines(s)...)
		}
		for _, line := range append(lines, consequenceLines(records[first.Topic])...) {
			a.say("    %s", line)
		}
		rest = rest[n:]
	}
	a.say("%d to create, %d to change, %d to remove.", counts["+"], counts["~"], counts["-"])
}

func (a *applier) stepLines(s manifest.Step) (lines []string) {
	switch s.Action {
	case manifest.CreateTopic:
		many := func(n int, what string) string {
			if n == 0 {
				return "the default number of " + what + "s"
			}
			return tool.Many(n, what)
		}
		t := a.files.Topics[s.Topic]
		lines = []string{"+ " + many(t.Partitions, "partition") + " with " + many(t.Replicas, "replica")}
	case manifest.AddPartitions:
		lines = []string{fmt.Sprintf("~ partitions: %d -> %d (keys then go to other partitions, and this can't be undone)", s.From, s.To)}
	case manifest.ChangeReplicas:
		if s.To == 0 {
			return []string{"~ wait for the running move"}
		}
		lines = []string{fmt.Sprintf("~ replicas: %d -> %d", s.From, s.To)}
	case manifest.SetPassword:
		lines = []string{"+ password"}
	case manifest.UpdatePassword:
		lines = []string{"~ password"}
	case manifest.RemoveCredential:
		lines = []string{"- password for " + s.Mechanism}
	case manifest.AddACL:
		lines = []string{"+ " + s.ACL.String()}
	case manifest.RemoveACL:
		lines = []string{"- " + s.ACL.String()}
	}
	shown := func(value *string) string { return cmp.Or(*value, `""`) }
	for _, c := range s.Changes {
		switch {
		case c.From == nil:
			lines = append(lines, "+ "+c.Key+": "+shown(c.To))
		case c.To == nil:
			lines = append(lines, "- "+c.Key+": "+shown(c.From))
		default:
			lines = append(lines, "~ "+c.Key+": "+shown(c.From)+" -> "+shown(c.To))
		}
	}
	return lines
}

func consequenceLines(c manifest.Consequence) (lines []string) {
	if e := c.Expiry; e != nil {
		var text strings.Builder
		text.WriteString("This deletes ")
		if len(e.Notes) > 0 && !e.Estimated { // they say what is unknown
			text.WriteString("at least ")
		}
		if e.Estimated {
			text.WriteString("about ")
		}
		fmt.Fprintf(&text, "%d of %s now", e.Offsets, tool.Many(int(e.Total), "record"))
		if e.Bytes > 0 {
			fmt.Fprintf(&text, " (%s)", clusterview.SizeText(e.Bytes))
		}
		if e.Offsets < e.Total {
			text.WriteString(", and the others sooner")
		}
		lines = append(lines, text.String()+".")
		for _, g := range e.Groups {
			if g.Offsets > 0 {
				lines = append(lines, fmt.Sprintf("Group %s has not read %d of the deleted records.", g.ID, g.Offsets))
			} else {
				lines = append(lines, fmt.Sprintf("Group %s has less time for the %s that it has not read.", g.ID, tool.Many(int(g.Later), "record")))
			}
		}
		lines = append(lines, e.Notes...)
	}
	lines = append(lines, c.Warnings...)
	for i := range lines {
		lines[i] = "! " + lines[i]
	}
	return lines
}
