package backups

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/objstore"
)

const aboutList = `Shows the newest points of a store, and what the last of them lacks. With --at or --point, the list ends at that point.

  highwater backup list --store s3://backups/east
  highwater backup list --store s3://backups/east --at "2h ago" --limit 1 --verbose
  highwater backup list --store s3://backups/east --all --json

The JSON has the points, oldest first, the number of older ones that are not shown, and the time of the oldest.
A point has everything that was committed by "began", and nothing from after "time". "whole" is false if partitions are
behind, or topics are missing. If a point has "error", it can't be read, and only its "id" and "time" are valid.

Times are in UTC. The exit status is 1 if a point can't be read, and 2 for another error or a store without points.
`

// parallelReads is a guess. With 100 ms for a request, 10,000 points take half a minute.
const parallelReads = 32

// pointRow is a point as list shows it.
type pointRow struct {
	ID         string    `json:"id"`
	Time       string    `json:"time"`
	Began      string    `json:"began,omitempty"`
	Cluster    string    `json:"cluster,omitempty"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Whole      bool      `json:"whole"`
	Lacks      []lackRow `json:"lacks"`
	Error      string    `json:"error,omitempty"`

	err     error
	summary *backup.Summary // only in the last row, because each may have thousands of names
}

type lackRow struct {
	Kind  backup.LackKind `json:"kind"`
	Text  string          `json:"text"`
	Count int             `json:"count"`
	Names []string        `json:"names,omitempty"`
}

func listCommand(c *command) error {
	choice := newPointChoice(c)
	limitOption := c.Value("limit", "number", "How many points to show.").Default("20")
	all := c.Flag("all", "Show all points. Each takes a request to the store.")
	asJSON := c.Flag("json", "Print one JSON object. With --verbose, its lacks have their names.")
	if err := c.parse(aboutList); err != nil {
		return err
	}
	limit, _, err := c.Int(limitOption)
	if err != nil || limit < 1 || (c.Has(all) && c.Has(limitOption)) {
		return errors.New("use either --all, or --limit with a positive number")
	}
	if err := choice.read(); err != nil {
		return err
	}
	points, err := choice.list()
	if err != nil {
		return err
	}
	older := max(0, len(points)-limit)
	if c.Has(all) {
		older = 0
	}
	rows, err := c.readRows(points[older:], c.Has(asJSON) && c.Has(c.verbose))
	if err != nil {
		return err
	}
	if c.Has(asJSON) {
		e := json.NewEncoder(c.Env.Stdout)
		e.SetEscapeHTML(false)
		e.SetIndent("", "  ")
		err = e.Encode(map[string]any{"older": older, "oldest": formatTime(points[0].Time), "points": rows})
	} else {
		if older > 0 {
			c.Env.Printf("Not shown: %s, back to %s. Use --at, --limit or --all.\n", tool.Many(older, "older point"), formatTime(points[0].Time))
		}
		err = c.printRows(rows)
	}
	for _, r := range rows {
		if r.err != nil {
			c.Env.Errorf("highwater backup list: %v", r.err)
			err = cmp.Or[error](err, tool.Exit(1))
		}
	}
	return err
}

// readRows goes on after a damaged point, so that the operator can find a good one.
func (c *command) readRows(points []archive.Listed, withNames bool) ([]pointRow, error) {
	rows := make([]pointRow, len(points))
	backup.Each(c.runtime, len(points), parallelReads, func(i int) {
		r := &rows[i]
		r.ID, r.Time, r.Lacks = points[i].ID, formatTime(points[i].Time), []lackRow{}
		s, err := c.store.Summary(c.ctx, r.ID)
		if err != nil {
			r.err, r.Error = err, err.Error()
			return
		}
		r.Began, r.Cluster, r.Topics, r.Partitions = formatTime(s.Began), s.Cluster, s.Topics, s.Partitions
		r.Whole = backup.Judge(s).Whole()
		for _, l := range s.Lacks {
			row := lackRow{Kind: l.Kind, Text: l.Text, Count: len(l.Names)}
			if withNames {
				row.Names = l.Names
			}
			r.Lacks = append(r.Lacks, row)
		}
		if i == len(points)-1 {
			r.summary = s
		}
	})
	if keyFitsSome := slices.ContainsFunc(rows, func(r pointRow) bool { return !errors.Is(r.err, archive.ErrKey) }); !keyFitsSome {
		return nil, rows[len(rows)-1].err
	}
	return c.withoutExpired(rows)
}

// withoutExpired drops the points that expire has removed since they were listed.
func (c *command) withoutExpired(rows []pointRow) ([]pointRow, error) {
	if !slices.ContainsFunc(rows, func(r pointRow) bool { return errors.Is(r.err, objstore.ErrMissing) }) {
		return rows, nil
	}
	points, err := c.store.Points(c.ctx)
	listed := map[string]bool{}
	for _, p := range points {
		listed[p.ID] = true
	}
	return slices.DeleteFunc(rows, func(r pointRow) bool { return !listed[r.ID] }), err
}

func (c *command) printRows(rows []pointRow) error {
	w := tabwriter.NewWriter(c.Env.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TIME\tPOINT\tTOPICS\tPARTITIONS\tLACKS")
	var last *backup.Summary
	for _, r := range rows {
		last = r.summary
		if r.err != nil {
			fmt.Fprintf(w, "%s\t%s\t?\t?\tunreadable\n", r.Time, r.ID)
			continue
		}
		var kinds []string
		for _, l := range r.Lacks {
			kinds = append(kinds, string(l.Kind))
		}
		slices.Sort(kinds)
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\n", r.Time, r.ID, r.Topics, r.Partitions, cmp.Or(strings.Join(slices.Compact(kinds), ","), "-"))
	}
	err := w.Flush()
	if last != nil {
		c.printLacks("The last of these points lacks:", last.Lacks)
		c.printVerdict(last)
	}
	return err
}
