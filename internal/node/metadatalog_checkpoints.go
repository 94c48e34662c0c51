package node

import (
	"cmp"
	"context"
	"time"
)

// metadataCheckpoints saves the metadata log's recovery point on a node that is only a controller.
// A broker saves it with those of its partitions. Without it, a start would take damage anywhere
// in the log for an unfinished write, and truncate committed records.
type metadataCheckpoints struct {
	dirs  *logDirs
	fail  func(error)
	ticks ticker
}

func (c *metadataCheckpoints) start(context.Context) error {
	dir := c.dirs.metadataDir()
	c.ticks.start(cmp.Or(c.dirs.static.LogFlushOffsetCheckpointInterval(), time.Minute), func(time.Time) {
		if dir.Space().Usage().Full { // the log needs the space more
			return
		}
		if err := dir.Checkpoints().WriteEarlierMetadataRecoveryPoint(); err != nil {
			c.fail(err)
		}
	})
	return nil
}

func (c *metadataCheckpoints) stop(context.Context) error {
	c.ticks.stop()
	return nil
}
