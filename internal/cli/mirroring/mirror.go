package mirroring

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/mirror"
)

const aboutMirror = `Looks at a mirror, and moves consumers between its clusters. It asks only the clusters, so it works from any machine.

  highwater mirror status mm2.properties
  highwater mirror switch mm2.properties --from A --to B --group GROUP

highwater mirror COMMAND --help shows the options. highwater mirror-maker mm2.properties runs the mirror itself.`

// command is what status and switch share.
type command struct {
	*tool.CommandLine
	json, verbose *tool.Option
	config        *mirror.Config
}

// RunMirror implements highwater mirror. It returns 0 for success, 1 for a no or a refusal, and 2
// for an error.
func RunMirror(e *tool.Env) int {
	c := &command{CommandLine: tool.NewCommandLine(e)}
	c.json = c.Flag("json", "Print one JSON object.")
	c.verbose = c.Flag("verbose", "List every partition.")
	err := c.Dispatch(aboutMirror,
		tool.Command{Name: "status", Summary: "show the lag of topics and groups", Run: func() error { return showStatus(c) }},
		tool.Command{Name: "switch", Summary: "move consumer groups to the other cluster", Run: func() error { return switchGroups(c) }})
	if status, ok := errors.AsType[tool.Exit](err); ok || err == nil {
		return int(status)
	}
	e.Errorf("%s: %v", c.Title("mirror"), err)
	return 2
}

// parse reads the command line and the file.
func (c *command) parse(about string) error {
	if err := c.Parse(); err != nil {
		return fmt.Errorf("%w; --help lists the options", err)
	}
	if err := c.HelpOrVersion(about); err != nil {
		return err
	}
	if len(c.Rest) != 1 {
		return errors.New("name one file, the mirror's mm2.properties")
	}
	text, err := os.ReadFile(c.Rest[0])
	if err == nil {
		c.config, _, err = load(c.Rest[0], text)
	}
	return err
}

// duration returns the value of an option, or a default.
func (c *command) duration(o *tool.Option, otherwise time.Duration) (time.Duration, error) {
	text, err := c.Get(o)
	if err != nil || !c.Has(o) {
		return otherwise, err
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("--timeout needs a duration with a unit, such as 30s or 5m, not %q", text)
	}
	return d, nil
}

func (c *command) printJSON(v any) error {
	e := json.NewEncoder(c.Env.Stdout)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// table prints rows whose cells are separated by tabs. Without --verbose it shortens a long table.
func (c *command) table(header string, rows []string) {
	const most = 20
	w := tabwriter.NewWriter(c.Env.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, header)
	shown := rows
	if !c.Has(c.verbose) {
		shown = rows[:min(len(rows), most)]
	}
	for _, row := range shown {
		fmt.Fprintln(w, row)
	}
	_ = w.Flush() // the tool reports a failure of standard output when it ends
	if len(shown) < len(rows) {
		c.Env.Printf("and %d more (--verbose lists them)\n", len(rows)-len(shown))
	}
}
