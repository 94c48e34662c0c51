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
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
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
	files.SetRecentBytes(4 << 20) // a second of records at a few MB/s; more speed needs larger batches
	files.SetWait((&descriptorWait{shared: n.shared}).wait)
	n.room = n.newRoomWatch(files)
	n.files, n.opts.FS = files, files.FS() // for the quorum's state and snapshots too
	for _, path := range allDirs(n.static) {
		if n.identity.lost[path] != nil {
			continue
		}
		d, err := n.openDir(path)
		if unreadable(err) && path != n.static.MetadataLogDir {
			n.identity.lost[path] = err
			continue
		}
		if err != nil {
			return errors.Join(dirError(path, err), n.abandonDirs())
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
		n.log.Error("could not read log directory; it remains offline", "dir", path, "error", err, "fix", "repair or replace the disk, and run: "+repair.ReviveCommand(n.id, absolute(path))+" --bootstrap-server …")
	}
	return nil
}

func (n *Node) openDir(path string) (*storage.Dir, error) {
	c := n.Config()
	d, err := storage.OpenDir(path, storage.Options{
		FS: n.opts.FS, Files: n.files, Rand: newRand(), ProducerExpiration: c.ProducerIDExpiration(),
		Verification: c.TransactionPartitionVerificationEnable(), Reserve: c.HighwaterLogDirReserveBytes(),
	})
	if err != nil {
		return nil, err
	}
	for _, note := range d.TakeNotes() {
		n.log.Warn(note.Text, append([]any{"dir", path}, note.Args...)...)
	}
	return d, nil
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
	if r := n.broker.replicas; r.MayHaveLostUnreported() || r.MayBeOverrated() || context.Cause(n.life) == errKilled {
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

// openedDirs returns the directories that could be opened. The caller must not modify the slice.
func (n *Node) openedDirs() []*replica.Dir {
	n.dirsMu.RLock()
	defer n.dirsMu.RUnlock()
	return n.dirs
}

// brokerDirs returns the open log directories that may contain partitions. It omits a metadata log
// directory that is not in log.dirs.
func (n *Node) brokerDirs() []*replica.Dir {
	var out []*replica.Dir
	for _, path := range n.static.LogDirs {
		for _, d := range n.openedDirs() {
			if d.Path() == path {
				out = append(out, d)
			}
		}
	}
	return out
}

// lostDirs returns the absolute paths of the log directories that could not be opened.
func (n *Node) lostDirs() []string {
	n.dirsMu.RLock()
	defer n.dirsMu.RUnlock()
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
	for _, l := range failed.All() { // those without a replica
		failed.Drop(l)
	}
	if err := failed.Abandon(); err != nil { // so that the disk can be unmounted
		n.log.Warn("could not unlock failed log directory", "dir", failed.Path(), "error", err)
	}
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

// revivals has the attempts of highwater revive-dir. One runs at a time.
type revivals struct {
	mu      sync.Mutex
	last    map[string]repair.Revival // by the directory's path in log.dirs
	cancel  context.CancelFunc        // of the attempt that runs, or nil
	stopped bool
	done    chan struct{} // closed when the last attempt has ended
}

func (r *revivals) set(path string, state repair.Revival) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last[path] = state; state.Step == "" {
		r.cancel()
		r.cancel = nil
	}
}

// revivalPatience is how long a stop waits for a revival whose disk hangs. It is a guess.
const revivalPatience = 10 * time.Second

// stop cancels the attempt that runs. One that it leaves behind takes no directory into service.
func (r *revivals) stop() {
	r.mu.Lock()
	r.stopped = true
	cancel, done := r.cancel, r.done
	r.mu.Unlock()
	if cancel == nil {
		return
	}
	cancel()
	select {
	case <-done:
	case <-time.After(revivalPatience):
	}
}

// revive implements api.Broker.Revive.
func (n *Node) revive(q repair.Revive) repair.Revival {
	var names []string
	for _, path := range n.static.LogDirs {
		names = append(names, absolute(path))
	}
	i := slices.Index(names, filepath.Clean(q.Dir))
	if i < 0 {
		return repair.Revival{Error: "it is not in log.dirs, which has " + strings.Join(names, ", ")}
	}
	path, r := n.static.LogDirs[i], &n.broker.revivals
	r.mu.Lock()
	defer r.mu.Unlock()
	switch last, tried := r.last[path]; {
	case last.Step != "" || tried && q.Poll:
		return last
	case q.Poll:
		return repair.Revival{Error: "the broker was restarted meanwhile; run highwater doctor"}
	case r.stopped || !n.phase.is(running):
		return repair.Revival{Error: "the broker is starting or stopping"}
	case r.cancel != nil:
		return repair.Revival{Error: "the broker is reviving another directory; try again after that"}
	case r.last == nil:
		r.last = map[string]repair.Revival{}
	}
	ctx, cancel := context.WithCancel(n.life)
	r.cancel, r.last[path] = cancel, repair.Revival{Step: "checking the directory"}
	done := make(chan struct{})
	r.done = done
	go func() {
		defer close(done)
		state, err := n.reviveDir(ctx, path, q.Replace, func(step string) { r.set(path, repair.Revival{Step: step}) })
		if err != nil {
			state.Error = err.Error()
			n.log.Warn("could not revive log directory", "dir", path, "error", err)
		} else {
			n.log.Info("log directory is online again", "dir", path, "replaced", q.Replace, "recovered", state.Recovered, "copying", state.Copying, "offline", state.Offline)
		}
		r.set(path, state)
	}()
	return r.last[path]
}

// outcomeTimeout is how long a broker waits for a reaction of the controller. It is a guess.
const outcomeTimeout = time.Minute

// awaitOutcome waits until a condition holds. The error says that what didn't happen.
func awaitOutcome(ctx context.Context, what string, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() != nil || !holds() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w", what, ctx.Err())
		case <-tick.C:
		}
	}
	return nil
}

// reviveDir takes an offline directory into service. replica/revive.go explains the steps. After an
// error, the directory is offline and released as before.
func (n *Node) reviveDir(ctx context.Context, path string, replace bool, step func(string)) (state repair.Revival, err error) {
	b := n.broker
	for _, old := range n.brokerDirs() {
		if old.Path() != path {
			continue
		}
		if old.Err() == nil {
			return state, errors.New("it is online")
		}
		if err := awaitOutcome(ctx, "the calls to the failed disk have returned", func() bool { return b.disks.Released(old.Dir) }); err != nil {
			return state, err
		}
	}
	if v := n.Image().MetadataVersion(); !v.Facts().DirectoryAssignmentSupported {
		return state, fmt.Errorf("with metadata.version %v, the controller knows no directories; restart the broker", v)
	}
	d, err := n.openRevived(path, replace)
	if err != nil {
		return state, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Abandon())
		}
	}()
	step("recovering the logs")
	image := n.Image()
	logs, err := b.disks.Recover(ctx, d.Dir, func(tp kafka.TopicPartition) storage.Config { return topicConfig(n.Config(), image, tp.Topic).Log })
	if err != nil {
		return state, stillBroken(err)
	}
	step("waiting for the controller")
	registered := func() bool { r := n.Image().Broker(n.id); return r != nil && slices.Contains(r.LogDirs, d.ID) }
	if err := awaitOutcome(ctx, "the controller has recorded the failure", func() bool { return !registered() }); err != nil {
		return state, err
	}
	homeless := b.replicas.Homeless(d)
	if err := n.reportLost(ctx, homeless); err != nil {
		return state, err
	}
	n.betweenImages(func() { b.uplink.DirRevived(d.ID) })
	if err := awaitOutcome(ctx, "the controller has registered the directory", registered); err != nil {
		b.uplink.DirsFailed(d.ID)
		return state, err
	}
	n.betweenImages(func() {
		n.dirsMu.Lock()
		n.dirs = append(slices.DeleteFunc(slices.Clone(n.dirs), func(o *replica.Dir) bool { return o.Path() == path }), d)
		n.identity.dirs[path] = d.ID
		delete(n.identity.lost, path)
		n.dirsMu.Unlock()
		d.SetProducerExpiration(n.Config().ProducerIDExpiration())
		d.SetVerification(n.Config().TransactionPartitionVerificationEnable())
		state = b.replicas.Revive(time.Now(), d, logs.Refused, homeless)
		b.disks.Adopt(logs)
	})
	return state, nil
}

// reportLost waits until the controller has committed that these replicas are lost.
func (n *Node) reportLost(ctx context.Context, keys []kafka.TopicIDPartition) error {
	accepted, next := make([]atomic.Bool, len(keys)), 0
	for i, key := range keys {
		n.broker.uplink.Assign(key, kafka.DirLost, func() { accepted[i].Store(true) })
	}
	return awaitOutcome(ctx, "the controller has recorded the offline replicas", func() bool {
		for ; next < len(keys); next++ {
			if t := n.Image().TopicByID(keys[next].TopicID); t != nil && !accepted[next].Load() {
				if p, _ := t.Partition(keys[next].Partition); p.HasReplica(n.id) {
					return false
				}
			}
		}
		return true
	})
}

func stillBroken(err error) error { return fmt.Errorf("it still doesn't work: %w", err) }

// openRevived checks and locks a directory that returns, and formats it if it is a replacement.
func (n *Node) openRevived(path string, replace bool) (*replica.Dir, error) {
	m, err := n.checkRevived(path, replace)
	if err != nil {
		return nil, err
	}
	d, err := n.openDir(path)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("another process has locked %s/.lock", path)
	} else if err != nil {
		return nil, stillBroken(err)
	}
	if m.DirectoryID.IsZero() {
		m.DirectoryID = randomUUID()
		if err := errors.Join(storage.WriteMeta(n.opts.FS, path, m), d.Abandon()); err != nil {
			return nil, stillBroken(err)
		}
		return n.openRevived(path, replace) // only a formatted Dir notices that it has vanished
	}
	if err := d.Probe(); err != nil {
		return nil, errors.Join(stillBroken(err), d.Abandon())
	}
	return &replica.Dir{Dir: d, ID: m.DirectoryID, Name: absolute(path)}, nil
}

// checkRevived returns the meta.properties of a directory that may return. Its directory ID is zero
// if the file must be written. checkRevived changes nothing.
func (n *Node) checkRevived(path string, replace bool) (m storage.Meta, err error) {
	entries, err := n.opts.FS.List(path)
	if err != nil {
		return m, stillBroken(err)
	}
	used := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() && e.Name() != "lost+found" })
	m, err = storage.ReadMeta(n.opts.FS, path)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && used >= 0:
		return m, fmt.Errorf("it contains %s, but no meta.properties; restore that file, or empty the directory and add --replace", entries[used].Name())
	case missing && !replace:
		return m, errors.New("it has no meta.properties. Is its disk mounted? If it is a new disk, add --replace")
	case missing:
		return storage.Meta{Version: 1, ClusterID: n.identity.clusterID, NodeID: n.id}, nil
	case err != nil:
		return m, stillBroken(err)
	case m.ClusterID != n.identity.clusterID:
		return m, fmt.Errorf("it belongs to cluster %s, and this is cluster %s", m.ClusterID, n.identity.clusterID)
	case m.NodeID != n.id:
		return m, fmt.Errorf("it belongs to node %d", m.NodeID)
	case m.DirectoryID.IsReserved() && !m.DirectoryID.IsZero():
		return m, fmt.Errorf("its meta.properties has the reserved directory.id %v", m.DirectoryID)
	}
	for other, id := range n.identity.dirs { // only a revival changes the map
		if other != path && id == m.DirectoryID {
			return m, fmt.Errorf("it has the directory.id of %s; is the wrong disk mounted?", other)
		}
	}
	switch id, known := n.identity.dirs[path]; {
	case !known || id == m.DirectoryID:
	case used >= 0:
		return m, fmt.Errorf("it has partitions, but not the directory.id %v of the directory that failed; mount that one or an empty one", id)
	case !replace:
		return m, fmt.Errorf("it is empty, and doesn't have the directory.id %v of the directory that failed. If it is a new disk, add --replace", id)
	}
	if replace && used >= 0 {
		return m, fmt.Errorf("it contains %s, so it is no new disk; leave out --replace", entries[used].Name())
	}
	return m, nil
}
