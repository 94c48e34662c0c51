package backups

import (
	"cmp"
	"errors"
	"time"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutExpire = `Removes old points, and the objects that no other point needs. It never removes the newest point, or the last one that has a partition whole. It may run beside a backup.

  highwater backup expire --store s3://backups/east --keep 7d --dry-run
  highwater backup expire --store s3://backups/east --keep 7d
  highwater backup expire --store s3://backups/east --keep 2d --keep-hourly 2w --keep-daily 1y

It doesn't ask. It can be repeated after an interruption. The exit status is 2 for an error.
`

func expireCommand(c *command) error {
	keepOption := c.Value("keep", "duration", "REQUIRED: Keep the points of this long a time, such as 36h, 7d or 4w.")
	hourly := c.Value("keep-hourly", "duration", "Also keep a point of each hour for this long. The store remembers the value, and 0 ends it.")
	daily := c.Value("keep-daily", "duration", "Also keep a point of each day, in UTC, for this long. The store remembers the value, and 0 ends it.")
	giveUp := c.Value("give-up", "name|regex,…", "Remove the last copies of these topics too, although newer points lack them.")
	c.repeatable = append(c.repeatable, giveUp)
	unchecked := c.Flag("skip-check", "Don't read records to see that an intact point stays, and give up old points whose state is lost.")
	dryRun := c.addDryRun("Show what would be removed, and change nothing.")
	if err := c.parse(aboutExpire); err != nil {
		return err
	}
	if !c.Has(keepOption) {
		return errors.New("say how long points are kept, for example with --keep 7d")
	}
	var bad [4]error
	var all time.Duration
	var hours, days *time.Duration
	var givenUp patterns
	all, bad[0] = valueOf(c, keepOption, parseKeep)
	hours, bad[1] = valueOf(c, hourly, parseThinning)
	days, bad[2] = valueOf(c, daily, parseThinning)
	givenUp, bad[3] = valueOf(c, giveUp, parsePatterns)
	if err := cmp.Or(bad[:]...); err != nil {
		return err
	}
	if err := c.openStore(); err != nil {
		return err
	}
	c.Env.Stoppable()
	thinning, err := c.store.ChangeThinning(c.ctx, hours, days, c.Has(dryRun))
	if err != nil {
		return err
	}
	keep := thinning.Keep(time.Now(), all)
	keep.Unchecked, keep.GiveUp = c.Has(unchecked), givenUp.match
	e, err := c.store.Expire(c.ctx, keep, c.Has(dryRun))
	if err != nil {
		return err
	}
	removed, kept := "Removed", "Kept"
	if c.Has(dryRun) {
		removed, kept = "Would remove", "Would keep"
	}
	c.Env.Printf("%s %s.\n", removed, spanOf(e.Points))
	c.Env.Printf("%s %s with %s.\n", removed, tool.Many(e.Objects, "object"), clusterview.SizeText(e.Bytes))
	c.Env.Printf("%s %s.\n", kept, spanOf(e.Kept))
	c.printReasons(thinning, e.LastCopies)
	for _, damage := range e.Damaged {
		c.Env.Errorf("Warning: %v", damage)
	}
	if c.Has(dryRun) {
		c.Env.Println("Nothing was changed (--dry-run).")
	}
	return nil
}

// parseThinning never returns nil without an error.
func parseThinning(text string) (*time.Duration, error) {
	if text == "0" {
		return new(time.Duration), nil
	}
	d, err := parseKeep(text)
	return &d, err
}

// printReasons says why points stay that are older than --keep.
func (c *command) printReasons(t archive.Thinning, lastCopies []archive.LastCopy) {
	if t.Hourly > 0 {
		c.Env.Printf("A point of each hour stays for %s. --keep-hourly 0 ends that.\n", formatKeep(t.Hourly))
	}
	if t.Daily > 0 {
		c.Env.Printf("A point of each day stays for %s. --keep-daily 0 ends that.\n", formatKeep(t.Daily))
	}
	if t.Unknown {
		c.Env.Errorf("Warning: the hourly and daily points of an earlier release stay, and no new ones are kept. Give --keep-hourly and --keep-daily once; 0 removes those points.")
	}
	for _, last := range lastCopies {
		var names []string
		for _, p := range last.Partitions {
			names = append(names, p.String())
		}
		c.Env.Errorf("Warning: point %s stays, because newer points lack %s. If you don't need those records, name their topics in --give-up.", last.ID, tool.Printable(c.someOf(names)))
	}
}

func formatKeep(d time.Duration) string {
	if d%day == 0 {
		return tool.Many(int(d/day), "day")
	}
	return d.String()
}

// spanOf describes points that are sorted by time.
func spanOf(points []archive.Listed) string {
	text := tool.Many(len(points), "point")
	if len(points) > 0 {
		text += ", from " + formatTime(points[0].Time)
	}
	if len(points) > 1 {
		text += " to " + formatTime(points[len(points)-1].Time)
	}
	return text
}
