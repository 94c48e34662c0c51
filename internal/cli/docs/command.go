package docs

import (
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/highwater/highwater/internal/cli/tool"
)

const about = `Searches the manual of this release, or prints one of its pages.

  highwater docs                       prints the manual's parts
  highwater docs "reset offsets"       lists the pages that match the words best
  highwater docs runbooks/disk-full    prints a page; add #HEADING for one section

Write a heading in lower case, with hyphens for spaces. The links in a printed page are such names.
It also takes the path or the URL of a page from a message or an alert. The exit status is 1 if nothing is found.`

// listed pages fit on a screen.
const listed = 10

// Run is highwater docs.
func Run(e *tool.Env) int {
	if slices.Contains(e.Args, "--help") || slices.Contains(e.Args, "-h") {
		e.Println(about)
		return 0
	}
	query := strings.Join(e.Args, " ")
	if p, anchor, exists := find(query); exists {
		e.Printf("%s", p.render(anchor))
		return 0
	}
	matches := search(allPages(), query)
	if len(matches) == 0 {
		e.Errorf("No page matches %q. Try other words, or begin with highwater docs.", query)
		return 1
	}
	table := tabwriter.NewWriter(e.Stdout, 0, 0, 2, ' ', 0)
	for _, m := range matches[:min(len(matches), listed)] {
		row := nameOf(m.file) + "\t" + m.title()
		if m.heading != "" {
			row += " > " + m.heading
		}
		_, _ = table.Write([]byte(row + "\n")) // the output's last flush reports errors
	}
	_ = table.Flush()
	e.Printf("\nTo read the first one: highwater docs %s\n", nameOf(matches[0].file))
	return 0
}
