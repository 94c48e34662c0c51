package backups

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
)

// pointChoice has the options that choose a point.
type pointChoice struct {
	c      *command
	at, id *tool.Option
	time   time.Time // zero without --at
}

var errNoPoint = errors.New("the store has no point yet; highwater backup run completes one after its first copy")

func newPointChoice(c *command) *pointChoice {
	return &pointChoice{
		c:  c,
		at: c.Value("at", "time", "Take the last point at or before this time, such as "+timeExamples+". It needs a zone, unless this machine's is UTC. The default is the newest point."),
		id: c.Value("point", "id", "Take the point with this id."),
	}
}

func (p *pointChoice) read() (err error) {
	if p.c.Has(p.at) && p.c.Has(p.id) {
		return errors.New("use only one of --at and --point")
	}
	p.time, err = valueOf(p.c, p.at, func(text string) (time.Time, error) { return parseTime(text, time.Now()) })
	return err
}

func (p *pointChoice) isGiven() bool { return p.c.Has(p.at) || p.c.Has(p.id) }

// list opens the store, and returns its points from the oldest to the chosen one.
func (p *pointChoice) list() ([]archive.Listed, error) {
	if err := p.c.openStore(); err != nil {
		return nil, err
	}
	points, err := p.c.store.Points(p.c.ctx)
	if err != nil {
		return nil, err
	}
	if len(points) == 0 {
		return nil, errNoPoint
	}
	id := p.c.text(p.id)
	if id == "" {
		if id, err = pointAt(points, p.time, time.Now()); err != nil {
			return nil, err
		}
	}
	i := slices.IndexFunc(points, func(l archive.Listed) bool { return l.ID == id })
	if i < 0 {
		return nil, fmt.Errorf("the store has no point %s; highwater backup list shows its points", id)
	}
	return points[:i+1], nil
}

// pointAt refuses a time in the future. That is a wrong zone or date, and would select the newest
// point, which has the very mistake that the operator wants to undo.
func pointAt(points []archive.Listed, at, now time.Time) (id string, _ error) {
	if at.After(now.Add(time.Minute)) && at.After(points[len(points)-1].Time) {
		return "", fmt.Errorf("--at names %s, but it is only %s; check the date and the zone", formatTime(at), formatTime(now))
	}
	found, ok := archive.At(points, at)
	if !ok {
		return "", fmt.Errorf("the store has no point at or before %s; the oldest is from %s", formatTime(at), formatTime(points[0].Time))
	}
	return found.ID, nil
}

// load opens the store, and reads the chosen point.
func (p *pointChoice) load() (*backup.Point, error) {
	points, err := p.list()
	if err != nil {
		return nil, err
	}
	return p.c.store.Point(p.c.ctx, points[len(points)-1].ID)
}

// formatTime shows all of a point's precision, so that --at selects the same point.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func (c *command) printPoint(s *backup.Summary) {
	c.Env.Printf("Point %s of cluster %s\n", s.ID, s.Cluster)
	c.Env.Printf("It is from %s, and has %s.\n", formatTime(s.Time), sizeOf(s))
	c.printLacks("It lacks:", s.Lacks)
	c.printVerdict(s)
	c.Env.Flush()
}

// printVerdict prints nothing for a whole point.
func (c *command) printVerdict(s *backup.Summary) {
	if v := backup.Judge(s); !v.Whole() {
		c.Env.Printf("The point is not whole, with %s behind and %s missing. Earlier points may have more of them.\n",
			tool.Many(v.Count(backup.Behind), "partition"), tool.Many(v.MissingTopics(), "topic"))
	}
}

func sizeOf(s *backup.Summary) string {
	return tool.Many(s.Topics, "topic") + " with " + tool.Many(s.Partitions, "partition")
}

// printLacks shortens the names, but shows every lack.
func (c *command) printLacks(title string, lacks []backup.Lack) {
	const few = 5
	if len(lacks) > 0 {
		c.Env.Println(title)
	}
	for _, l := range lacks {
		c.Env.Printf("  %s: %s\n", l.Kind, tool.Printable(l.Text))
		for i, name := range l.Names {
			if i == few && !c.Has(c.verbose) {
				c.Env.Printf("    and %d more (--verbose lists them)\n", len(l.Names)-few)
				break
			}
			c.Env.Printf("    %s\n", tool.Printable(name))
		}
	}
}
