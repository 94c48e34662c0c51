package maintain

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutLag = `Shows how far each group is behind, when retention reaches it, and why it lags. Changes nothing.

  highwater lag --bootstrap-server HOST:PORT [--group GROUP] [--json]

The causes are none, no-members, rebalancing, transaction, stuck, throttled, offline, slow and unknown.
The exit status is 0 even if groups lag, 1 if some groups could not be examined, and 2 for an error.
`

// RunLag implements highwater lag.
func RunLag(e *tool.Env) int { return runMaintenance(e, lagCommand) }

func lagCommand(m *maintenance) error {
	m.Is(tool.Reads | tool.NeedsNoArgs)
	group := m.Value("group", "name", "Show only this group, with its partitions.")
	asJSON := m.Flag("json", "Print JSON.")
	if err := m.parseArgs(aboutLag); err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; name a group with --group", m.Rest[0])
	}
	name, err := m.Get(group)
	if err != nil {
		return err
	}
	var q lag.Query
	if m.Has(group) {
		q = lag.Query{Groups: []string{name}, WithPartitions: true}
	}
	if err := m.connect(); err != nil {
		return err
	}
	r, err := clusterview.Reader{Links: m.Links}.Lag(q)
	switch {
	case err != nil:
		return err
	case m.Has(group) && len(r.Groups) > 0:
		r.Incomplete = nil
	case m.Has(group) && len(r.Incomplete) == 0:
		return fmt.Errorf("group %q doesn't exist, doesn't consume, or is hidden by ACLs", name)
	}
	if m.Has(asJSON) {
		text, _ := json.MarshalIndent(r, "", "  ") // never fails for plain values
		m.Env.Println(tool.PrintableJSON(text))
	} else {
		m.printLag(r, q.WithPartitions)
	}
	if len(r.Incomplete) > 0 {
		return tool.Exit(1)
	}
	return nil
}

func (m *maintenance) printLag(r *lag.Report, detailed bool) {
	var groups, partitions, sentences []string
	for _, g := range r.Groups {
		name := quoteIfOdd(g.Name)
		groups = append(groups, fmt.Sprintf("%s\t%s\t%d\t%s\t%s\t%s", name, cmp.Or(g.Type, "?"), g.Members, lagColumns(g.Amount), g.Trend, g.Cause))
		if g.Cause != lag.None || detailed {
			sentences = append(sentences, name+": "+g.Explanation)
		}
		if g.Loss != "" {
			sentences = append(sentences, name+": "+g.Loss)
		}
		if g.MovedBack != "" {
			sentences = append(sentences, name+": "+g.MovedBack)
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				reader := "-\t-"
				if p.Reader != nil {
					reader = quoteIfOdd(p.Reader.ID) + "\t" + quoteIfOdd(p.Reader.Host)
				}
				offset := "-"
				if p.Offset >= 0 {
					offset = fmt.Sprint(p.Offset)
				}
				partitions = append(partitions, fmt.Sprintf("%s-%d\t%s\t%s\t%s\t%s", t.Name, p.Partition, offset, lagColumns(p.Amount), p.Cause, reader))
			}
		}
	}
	const amount = "RECORDS\tBEHIND\tEXPIRES-IN\tMISSED"
	parts := slices.DeleteFunc([]string{
		lagTable("GROUP\tTYPE\tMEMBERS\t"+amount+"\tTREND\tCAUSE", groups),
		lagTable("PARTITION\tOFFSET\t"+amount+"\tCAUSE\tCLIENT-ID\tHOST", partitions),
		strings.Join(append(sentences, r.Incomplete...), "\n"),
	}, func(s string) bool { return s == "" })
	m.Env.Println(cmp.Or(strings.Join(parts, "\n\n"), "There are no groups that you may see."))
}

func lagTable(header string, rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, header, "\n", strings.Join(rows, "\n"))
	_ = w.Flush() // a Builder never fails
	return text.String()
}

func lagColumns(a lag.Amount) string {
	records, behind, expires := fmt.Sprint(a.Records), lag.FormatSeconds(a.Seconds), "-"
	if a.AtLeast {
		behind = ">=" + behind
	}
	if a.Partial {
		records, expires = ">="+records, "?"
	}
	if a.Partial && a.Records == 0 {
		records, behind = "?", "?"
	}
	if a.ExpiresIn != nil {
		expires = lag.FormatSeconds(*a.ExpiresIn)
	}
	return fmt.Sprintf("%s\t%s\t%s\t%d", records, behind, expires, a.Missed)
}

// quoteIfOdd keeps a user's text from acting on the terminal, or from looking like two columns.
func quoteIfOdd(text string) string {
	if quoted := strconv.Quote(text); text == "" || len(quoted) != len(text)+2 || strings.Contains(text, " ") {
		return quoted
	}
	return text
}

// addLaggingGroups is doctor's part. Groups belong to applications, so they are no finding.
func (m *maintenance) addLaggingGroups(c *checkup) {
	r, err := clusterview.Reader{Links: m.Links}.Lag(lag.Query{})
	if err != nil {
		return // the diagnosis says which brokers don't answer
	}
	var lagging, missed []string
	for _, g := range r.Groups {
		if g.Lags() && g.Cause != lag.Offline { // the diagnosis lists those partitions
			line := fmt.Sprintf("%s (%s): %s", quoteIfOdd(g.Name), g.Cause, g.Explanation)
			if g.ExpiresIn != nil && *g.ExpiresIn < 24*3600 {
				line += fmt.Sprintf(" Retention reaches it in %s.", lag.FormatSeconds(*g.ExpiresIn))
			}
			lagging = append(lagging, line)
		}
		if g.Loss != "" {
			missed = append(missed, quoteIfOdd(g.Name)+": "+g.Loss)
		}
	}
	if len(lagging) > 0 {
		lagging = append(r.Incomplete, lagging...) // first, because a long list is shortened
	}
	c.addList(levelNote, "lag", "Groups that lag (see highwater lag):", lagging, "")
	c.addList(levelNote, "missed-records", "Groups whose commit a deletion has passed:", missed, "")
}
