package backups

import (
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const aboutUpgrade = `Gives a store of release 0.5.0 format 2, which highwater backup run needs.

  highwater backup upgrade --store s3://backups/east

Release 0.5.0 can't use the store afterwards. The command shows its plan, and asks. The exit status is 1 for a refusal, and 2 for an error.
`

func upgradeCommand(c *command) error {
	dryRun := c.addDryRun("Show the plan and change nothing.")
	yes := c.Flag("yes", "Don't ask for confirmation.")
	if err := c.parse(aboutUpgrade); err != nil {
		return err
	}
	if err := c.openStore(); err != nil {
		return err
	}
	format, err := c.store.Format(c.ctx)
	if err != nil {
		return err
	}
	if format == archive.FirstFormat {
		bytes, err := c.store.RecordBytes(c.ctx)
		if err != nil {
			return err
		}
		c.section("The store has format 1. After the upgrade:", []string{
			"Release 0.5.0 can't use the store: it refuses to back up to it, and to expire it. There is no way back.",
			"The backup copies everything again, and completes no point until then.",
			spaceForUpgrade(bytes),
		})
	}
	if c.Has(dryRun) {
		c.Env.Println("Nothing was changed (--dry-run).")
		return nil
	}
	if format == archive.FirstFormat && !c.Has(yes) && !c.Env.Confirm() {
		c.Env.Println("Nothing was changed. In a script, use --yes.")
		return tool.Exit(1)
	}
	if err := c.store.Upgrade(c.ctx); err != nil { // it also finishes an interrupted one
		return err
	}
	c.Env.Println("The store has format 2.")
	return nil
}

func spaceForUpgrade(bytes int64) string {
	return "The old points stay until they expire, so the store needs space for a second copy: up to about " + clusterview.SizeText(bytes) + "."
}
