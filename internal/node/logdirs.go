package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/vfs"
)

// openDirs checks and locks every log directory.
func (n *Node) openDirs(context.Context) error {
	var err error
	if n.identity, err = checkDirs(n.opts.FS, n.static); err != nil {
		return err
	}
	if err := n.refuseStoredTiered(); err != nil {
		return err
	}
	open := n.opts.OpenFiles
	if open <= 0 {
		open = 1024
	}
	files := storage.NewFiles(n.opts.FS, open)
	files.SetWait((&descriptorWait{shared: n.shared}).wait)
	n.room = n.newRoomWatch(files)
	n.opts.FS = files.FS() // for the quorum's state and snapshots too
	for _, path := range allDirs(n.static) {
		if n.identity.lost[path] != nil {
			continue
		}
		d, err := storage.OpenDir(path, storage.Options{
			FS: n.opts.FS, Files: files, Rand: newRand(), ProducerExpiration: n.static.ProducerIDExpiration(),
			Verification: n.static.TransactionPartitionVerificationEnable(), Reserve: n.static.HighwaterLogDirReserveBytes(),
		})
		if unreadable(err) && path != n.static.MetadataLogDir {
			n.identity.lost[path] = err
			continue
		}
		if err != nil {
			return errors.Join(dirError(path, err), n.abandonDirs())
		}
		for _, note := range d.TakeNotes() {
			n.log.Warn(note.Text, append([]any{"dir", path}, note.Args...)...)
		}
		n.dirs = append(n.dirs, &replica.Dir{Dir: d, ID: n.identity.dirs[path], Name: absolute(path)})
	}
	n.releaseDirs = n.abandonDirs
	n.outOfFiles = func() bool { return files.Open() > open } // idle files are closed at the limit
	if n.static.IsBroker && len(n.brokerDirs()) == 0 {
		return errors.Join(noDirError(n.identity.lost), n.abandonDirs())
	}
	for _, d := range n.brokerDirs() {
		// A foreign directory among the partitions aborts the start, so look for one before
		// anything is written.
		if _, err := d.Partitions(); err != nil && n.static.IsBroker {
			return errors.Join(loadError(err), n.abandonDirs())
		}
	}
	for path, err := range n.identity.lost {
		n.log.Error("could not read log directory; it remains offline", "dir", path, "error", err)
	}
	return nil
}

func (n *Node) closeDirs(context.Context) error { return n.releaseDirs() }

// abandonDirs releases the log directories as they are, without marking a clean shutdown.
func (n *Node) abandonDirs() error {
	var errs []error
	for _, d := range n.dirs {
		errs = append(errs, d.Abandon())
	}
	return errors.Join(errs...)
}

// leaveDirs releases the log directories of a broker that may have registered, but has not
// recovered its logs.
func (n *Node) leaveDirs() error {
	_, epoch := n.broker.uplink.State()
	var errs []error
	for _, d := range n.dirs {
		errs = append(errs, d.Leave(epoch))
	}
	return errors.Join(errs...)
}

// closeLogs closes the recovered logs, marks a clean shutdown, and releases the log directories.
func (n *Node) closeLogs() error {
	_, epoch := n.broker.uplink.State()
	if n.broker.replicas.MayHaveLostUnreported() || context.Cause(n.life) == errKilled {
		epoch = -1 // the logs are clean, but the next registration doesn't claim a clean shutdown
	}
	err := n.broker.disks.Close(epoch)
	for _, d := range n.dirs {
		// This is the separate metadata log directory. Its log is already closed.
		if !slices.Contains(n.brokerDirs(), d) {
			err = errors.Join(err, d.Abandon())
		}
	}
	return err
}

// brokerDirs returns the open log directories that may contain partitions. It omits a metadata log
// directory that is not in log.dirs.
func (n *Node) brokerDirs() []*replica.Dir {
	var out []*replica.Dir
	for _, path := range n.static.LogDirs {
		for _, d := range n.dirs {
			if d.Path() == path {
				out = append(out, d)
			}
		}
	}
	return out
}

// lostDirs returns the absolute paths of the log directories that could not be opened.
func (n *Node) lostDirs() []string {
	var out []string
	for _, path := range n.static.LogDirs {
		if n.identity.lost[path] != nil {
			out = append(out, absolute(path))
		}
	}
	return out
}

// unreadable reports whether an error is a disk error. A missing file, a lock held by another
// process, and a file with invalid contents don't count.
func unreadable(err error) bool {
	var p *fs.PathError
	return errors.As(err, &p) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, vfs.ErrLocked)
}

// noDirError returns the error for a node without a usable log directory.
func noDirError(lost map[string]error) error {
	var names []string
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(lost)) {
		names, errs = append(names, path), append(errs, lost[path])
	}
	return &StartError{
		Text: fmt.Sprintf("Shutdown broker because none of the specified log dirs from %s can be created or validated", strings.Join(names, ", ")),
		Hint: fmt.Sprintf("Check the disk and the permissions: %v.", errors.Join(errs...)),
		Err:  errors.Join(errs...),
	}
}

// nameDirs assigns an ID to each log directory that lacks one because it was created by Kafka
// before 3.7. Later versions of Kafka do the same. It must run before anything needs the IDs, and
// after every check that may abort the start without changing the disk.
func (n *Node) nameDirs() error {
	for _, d := range n.dirs {
		if !d.ID.IsZero() {
			continue
		}
		m, err := d.Meta()
		if err != nil {
			return fmt.Errorf("read meta.properties of %s: %w", d.Path(), err)
		}
		m.DirectoryID = randomUUID()
		if err := storage.WriteMeta(n.opts.FS, d.Path(), m); err != nil {
			return fmt.Errorf("write meta.properties of %s: %w", d.Path(), err)
		}
		d.ID, n.identity.dirs[d.Path()] = m.DirectoryID, m.DirectoryID
		n.log.Info("assigned ID to log directory", "dir", d.Path(), "directoryId", m.DirectoryID.String())
	}
	return nil
}

// absolute returns the form of a log directory's path that requests use.
func absolute(path string) string {
	if a, err := filepath.Abs(path); err == nil {
		return a
	}
	return path
}

// isCordoned reports whether the log directory with this absolute path accepts no new replicas.
func (n *Node) isCordoned(path string) bool {
	return slices.ContainsFunc(n.Config().CordonedLogDirs, func(d string) bool { return absolute(d) == path })
}

// dirFailed takes the replicas in a log directory offline and informs the controller. If the
// directory contains the metadata log, or no other directory is left, the node shuts down.
func (n *Node) dirFailed(failed *storage.Dir, err error) {
	dirs := n.brokerDirs()
	online := slices.ContainsFunc(dirs, func(d *replica.Dir) bool { return d.Dir.Err() == nil })
	switch {
	case failed.Path() == n.static.MetadataLogDir:
		n.fail(fmt.Errorf("shutting down because the metadata log's directory %s failed: %w", failed.Path(), err))
		return
	case !online:
		n.fail(fmt.Errorf("shutting down because all log directories failed, %s last: %w", failed.Path(), err))
		return
	}
	for _, d := range dirs {
		switch {
		case d.Dir != failed:
		case d.ID.IsZero():
			n.fail(fmt.Errorf("shutting down because log directory %s failed, and the controller can't be informed because the directory has no ID: %w", failed.Path(), err))
			return
		default:
			n.broker.uplink.DirsFailed(d.ID)
		}
	}
	n.broker.replicas.DirFailed(failed, err)
}

// newMover returns the mover, which copies replicas between log directories.
func (n *Node) newMover() *storageloop.Mover {
	threads := len(n.static.LogDirs)
	if set, ok := n.static.NumReplicaAlterLogDirsThreads(); ok {
		threads = set
	}
	return storageloop.NewMover(storageloop.MoverOptions{
		Threads: threads,
		Rate:    func() int64 { return n.Config().ReplicaAlterLogDirsIOMaxBytesPerSecond() },
	})
}
