package storage

// A log needs leader-epoch-checkpoint only when it syncs records. But operators read the file after
// a failover, and expect the new epoch there, as in Kafka. A change of leaders must not wait for
// thousands of syncs. So the log only gets in line, and the background work writes the file.

import (
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// assignEpoch records that a leader epoch begins at an offset, unless that is known.
func (l *Log) assignEpoch(epoch kafka.LeaderEpoch, start kafka.Offset) {
	if !l.epochs.assign(epoch, start) || l.hasNewEpoch.Swap(true) {
		return
	}
	c := &l.dir.pendingWork
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newEpochs = append(c.newEpochs, l)
}

// TakeNewEpochs returns the logs in which a leader epoch has begun, the earliest first. The caller
// must call WriteEpochs for each, or the log doesn't get in line again.
func (c *PendingWork) TakeNewEpochs() []*Log {
	c.mu.Lock()
	defer c.mu.Unlock()
	logs := c.newEpochs
	c.newEpochs = nil
	return logs
}

// WriteEpochs brings leader-epoch-checkpoint up to date, also with an epoch that has no records
// yet. A full directory leaves that to the next sync of records.
func (l *Log) WriteEpochs() error {
	l.hasNewEpoch.Store(false)
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.epochs.written(math.MaxInt64) || l.isClosed() || l.Err() != nil || l.dir.space.Full() {
		return nil
	}
	// The names come first. A history without its segments would look like a loss.
	err := l.syncNames(l.path)
	if err == nil {
		err = l.epochs.write(l.fs, l.path, math.MaxInt64)
		if vfs.NoSpace(err) {
			return nil // the file has its old content
		}
	}
	if logfile.UnlessNotExist(err) != nil { // a removed log must not take the others offline
		return l.fail(err)
	}
	return nil
}
