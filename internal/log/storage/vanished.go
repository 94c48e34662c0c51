package storage

import (
	"fmt"

	"github.com/highwater/highwater/internal/log/logfile"
)

// A log directory can disappear while the node is running because a /tmp cleaner deletes it or its
// file system is unmounted. Open files still accept writes, but their data can never be read again.
// Since no write fails, the node has to check whether the names still exist. It does so before it
// creates a log, and before it writes the high watermarks, which is every 5 seconds. Kafka detects
// the problem at the same points.

// checkPresent takes the directory offline if everything in it is gone. It returns the reason why
// the directory is offline or nil. A single existing log proves that the directory is still there,
// so a healthy directory costs one Stat. The caller must not hold a log's lock.
func (d *Dir) checkPresent() error {
	if err := d.Err(); err != nil {
		return err
	}
	l := d.anyLog()
	if l == nil {
		if _, err := d.o.FS.Stat(d.path + "/" + logfile.MetaFile); !d.formatted || !logfile.IsNotExist(err) {
			return nil
		}
	} else if l.present() {
		return nil
	}
	for _, l := range d.LogsAndFutures() {
		if l.present() {
			return nil
		}
	}
	return d.fail(fmt.Errorf("everything in %s is gone: it was deleted, or its file system is no longer mounted", d.path))
}

// anyLog returns one of the open logs or nil. It prefers the metadata log, which is never renamed.
func (d *Dir) anyLog() *Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.metadata != nil {
		return d.metadata
	}
	for _, l := range d.logs {
		return l
	}
	for _, l := range d.futures {
		return l
	}
	return nil
}

// present reports whether the log's directory still exists. A log renamed during the check counts
// as present.
func (l *Log) present() bool {
	path := l.Path()
	_, err := l.fs.Stat(path)
	return !logfile.IsNotExist(err) || l.Path() != path
}
