package backups

import (
	"errors"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutVerify = `Reads a point through as a restore would, and checks every object and batch. It needs no cluster, and changes nothing.

  highwater backup verify --store s3://backups/east
  highwater backup verify --store s3://backups/east --at 2027-01-05T14:30Z

The exit status is 1 if objects are damaged or missing, and 2 for another error.
`

func verifyCommand(c *command) error {
	choice := newPointChoice(c)
	if err := c.parse(aboutVerify); err != nil {
		return err
	}
	if err := choice.read(); err != nil {
		return err
	}
	point, err := choice.load()
	if err != nil {
		return c.notVerified(err)
	}
	c.printPoint(&point.Summary)
	contents, err := c.store.Contents(c.ctx, point, nil)
	if err != nil {
		return c.notVerified(err)
	}
	began := time.Now()
	records, err := contents.Verify(c.ctx, func(done int64) {
		c.progress("%s of %s read%s", clusterview.SizeText(done), clusterview.SizeText(contents.Bytes), clusterview.TimeLeft(time.Since(began), done, contents.Bytes-done))
	})
	if err != nil {
		return c.notVerified(err)
	}
	if err := c.verifyDropped(point); err != nil {
		return err
	}
	if contents.Flaws != nil {
		c.Env.Stdout = c.Env.Stderr
		c.section("All records can be restored, but these objects are damaged:", strings.Split(errors.Join(contents.Flaws...).Error(), "\n"))
		c.Env.Println("A backup writes them again for its later points when it checks the store. highwater backup run --once --check-every 1s does that now.")
		return tool.Exit(1)
	}
	c.Env.Printf("The point is intact: %s, %s in %s.\n", tool.Many(int(records), "record"), clusterview.SizeText(contents.Bytes), tool.Many(contents.Objects, "object"))
	return nil
}

// verifyDropped reads the copies that only this point has.
func (c *command) verifyDropped(p *backup.Point) error {
	if p.Dropped == nil {
		return nil
	}
	contents, err := c.store.Contents(c.ctx, p.WithDropped(), nil)
	if err == nil {
		_, err = contents.Verify(c.ctx, nil)
	}
	if !archive.IsLoss(err) {
		return err
	}
	c.Env.Stdout = c.Env.Stderr
	c.section("The point can be restored, but the copies for restore --dropped are damaged:", strings.Split(err.Error(), "\n"))
	c.Env.Println("With --skip-lost, that restores their other records.")
	return tool.Exit(1)
}

// notVerified tells damage from a store that has only failed to answer.
func (c *command) notVerified(err error) error {
	if !archive.IsLoss(err) {
		return err
	}
	c.Env.Stdout = c.Env.Stderr
	c.section("The point is damaged:", strings.Split(err.Error(), "\n"))
	if c.Has(c.verbose) {
		c.section("These topics need those objects:", archive.LostTopics(err))
	}
	if archive.LostTopics(err) != nil {
		c.Env.Println("highwater backup restore --skip-lost restores the other records.")
	}
	c.Env.Println("Later points may need these objects too. highwater backup run --once --full makes a point that doesn't.")
	return tool.Exit(1)
}
