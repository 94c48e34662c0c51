package backups

import (
	"cmp"
	"errors"
	"time"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutExpire = `Removes old points, and the objects that no other point needs. It never removes the newest point, and may run beside a backup.

  highwater backup expire --store s3://backups/east --keep 7d --dry-run
  highwater backup expire --store s3://backups/east --keep 7d
  highwater backup expire --store s3://backups/east --keep 2d --keep-hourly 2w --keep-daily 1y

It doesn't ask. It can be repeated after an interruption. The exit status is 2 for an error.
`

func expireCommand(c *command) error {
	keepOption := c.Value("keep", "duration", "REQUIRED: Keep the points of this long a time, such as 36h, 7d or 4w.")
	hourly := c.Value("keep-hourly", "duration", "Also keep the first point of each hour for this long.")
	daily := c.Value("keep-daily", "duration", "Also keep the first point of each day, in UTC, for this long.")
	unchecked := c.Flag("skip-check", "Don't read records to see that an intact point stays, and give up old points whose state is lost.")
	dryRun := c.addDryRun("Show what would be removed, and change nothing.")
	if err := c.parse(aboutExpire); err != nil {
		return err
	}
	if !c.Has(keepOption) {
		return errors.New("say how long points are kept, for example with --keep 7d")
	}
	now := time.Now()
	since := func(text string) (time.Time, error) {
		d, err := parseKeep(text)
		return now.Add(-d), err
	}
	keep := archive.Keep{Unchecked: c.Has(unchecked)}
	var bad [3]error
	keep.All, bad[0] = valueOf(c, keepOption, since)
	keep.Hourly, bad[1] = valueOf(c, hourly, since)
	keep.Daily, bad[2] = valueOf(c, daily, since)
	if err := cmp.Or(bad[:]...); err != nil {
		return err
	}
	if err := c.openStore(); err != nil {
		return err
	}
	c.Env.Stoppable()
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
	for _, damage := range e.Damaged {
		c.Env.Errorf("Warning: %v", damage)
	}
	if c.Has(dryRun) {
		c.Env.Println("Nothing was changed (--dry-run).")
	}
	return nil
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
