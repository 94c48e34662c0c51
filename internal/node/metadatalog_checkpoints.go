package node

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// metadataCheckpoints saves the metadata log's recovery point on a node that is only a controller.
// A broker saves it with those of its partitions. Without it, a start would take damage anywhere
// in the log for an unfinished write, and truncate committed records.
type metadataCheckpoints struct {
	dirs    *logDirs
	fail    func(error)
	stopped chan struct{}
	running sync.WaitGroup
}

func (c *metadataCheckpoints) start(context.Context) error {
	c.stopped = make(chan struct{})
	c.running.Go(c.run)
	return nil
}

func (c *metadataCheckpoints) run() {
	dir := c.dirs.metadataDir()
	due := time.NewTicker(cmp.Or(c.dirs.static.LogFlushOffsetCheckpointInterval(), time.Minute))
	defer due.Stop()
	for {
		select {
		case <-c.stopped:
			return
		case <-due.C:
		}
		if dir.Space().Usage().Full { // the log needs the space more
			continue
		}
		if err := dir.Checkpoints().WriteEarlierMetadataRecoveryPoint(); err != nil {
			c.fail(err)
			return
		}
	}
}

func (c *metadataCheckpoints) stop(context.Context) error {
	close(c.stopped)
	c.running.Wait()
	return nil
}
