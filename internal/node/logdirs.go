package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/readloop"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/node/logdirs"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// logDirs has the log directories of a node, including that of the metadata log.
type logDirs struct {
	*shared
	fs           vfs.FS
	files        *storage.Files
	openFiles    int // the limit of files
	spaceMonitor *storageloop.SpaceMonitor
	flushes      meter.Histogram
	syncs        sync.Map // see syncsOf
	// release unlocks the directories. It depends on how far the start has come: abandon, then
	// leave, then closeLogs.
	release func() error

	// Once the node runs, a change of list or of the maps in identity needs Node.applyMu and mu.
	mu       sync.RWMutex
	list     []*replica.Dir
	identity identity
}

// openDirs checks and locks every log directory.
func (n *Node) openDirs(context.Context) error {
	var err error
	if n.dirs.identity, err = checkDirs(n.opts.FS, n.static); err != nil {
		return err
	}
	if err := n.refuseStoredTiered(); err != nil {
		return err
	}
	err = n.dirs.open(func() {
		if n.broker != nil {
			n.broker.replicas.SpaceFreed(time.Now())
		}
	})
	n.opts.FS = n.dirs.fs // the quorum's state and snapshots wait for space and descriptors too
	return err
}

func (l *logDirs) open(spaceFreed func()) error {
	if l.openFiles <= 0 {
		l.openFiles = 1024
	}
	files := storage.NewFiles(l.fs, l.openFiles)
	files.SetRecentBytes(4 << 20) // a second of records at a few MB/s; more speed needs larger batches
	files.SetWait((&descriptorWait{shared: l.shared}).wait)
	l.spaceMonitor = l.newSpaceMonitor(files, spaceFreed)
	l.files, l.fs = files, files.FS()
	for _, path := range allDirs(l.static) {
		if l.identity.lost[path] != nil {
			continue
		}
		d, err := l.openDir(path)
		if unreadable(err) && path != l.static.MetadataLogDir {
			l.identity.lost[path] = err
			continue
		}
		if err != nil {
			return errors.Join(dirError(path, err), l.abandon())
		}
		l.list = append(l.list, &replica.Dir{Dir: d, ID: l.identity.dirs[path], Name: absolute(path)})
	}
	l.release = l.abandon
	if l.static.IsBroker && len(l.forPartitions()) == 0 {
		return errors.Join(noDirError(l.identity.lost), l.abandon())
	}
	for _, d := range l.forPartitions() {
		// A foreign directory among the partitions aborts the start, so look for one before
		// anything is written.
		if err := l.listPartitions(d.Dir); err != nil && l.static.IsBroker {
			return errors.Join(loadError(err), l.abandon())
		}
	}
	for path, err := range l.identity.lost {
		fix := cmp.Or(vfs.PermissionAdvice(path, err), "repair or replace the disk")
		l.log.Error("could not read log directory; it remains offline", "dir", path, "error", err, "fix", fix+", and run: "+repair.ReviveCommand(l.id, absolute(path))+" --bootstrap-server …")
	}
	return nil
}

// listPartitions must be called before the logs of a directory are opened.
func (l *logDirs) listPartitions(d *storage.Dir) error {
	aliases, err := d.IgnoreAliases(l.static.LogDirs)
	for _, a := range aliases {
		if d.RemoveAlias(a) {
			l.log.Warn("removed a symbolic link to a log that is in log.dirs already", "link", a.Link, "log", a.Of)
			continue
		}
		l.log.Warn("ignoring a symbolic link to a log that is in log.dirs already", "link", a.Link, "log", a.Of, "fix", "remove the link")
	}
	return err
}

// outOfFiles implements api.Broker.OutOfFiles. Idle files are closed at the limit.
func (l *logDirs) outOfFiles() bool { return l.files.Open() > l.openFiles }

func (l *logDirs) openDir(path string) (*storage.Dir, error) {
	c := l.Config()
	d, err := storage.OpenDir(path, storage.Options{
		FS: l.fs, Files: l.files, Rand: newRand(), ProducerExpiration: c.ProducerIDExpiration(),
		Verification: c.TransactionPartitionVerificationEnable(), Reserve: c.HighwaterLogDirReserveBytes(),
		TimeFlush: l.timeFlush, TimeAwaitedSync: timeSyncs(l.syncsOf(path)),
		Reads: readloop.New(l.gates.Dir(path), osfs.FindPageCache(l.fs, path+"/"+logfile.MetaFile)),
	})
	if err != nil {
		return nil, err
	}
	l.devices.Find(path)
	_, withheld := l.devices.FileSystem(path)
	d.Space().SetWithheld(withheld)
	for _, note := range d.TakeNotes() {
		l.log.Warn(note.Text, append([]any{"dir", path}, note.Args...)...)
	}
	return d, nil
}

func (l *logDirs) close(context.Context) error {
	err := l.release()
	for _, d := range l.all() {
		if d.Journal().Remains() {
			l.log.Warn("log directory keeps its journal, which may have the only copy of acknowledged records", "dir", d.Path(),
				"fix", "before Kafka or an older release uses it, start this one, wait until it serves, and stop it")
		}
	}
	return err
}

// abandon releases the log directories as they are, without marking a clean shutdown.
func (l *logDirs) abandon() error {
	var errs []error
	for _, d := range l.list {
		errs = append(errs, d.Abandon())
	}
	return errors.Join(errs...)
}

// leave releases the log directories of a broker that may have registered, but has not
// recovered its logs.
func (l *logDirs) leave(b *brokerSide) error {
	_, epoch := b.uplink.State()
	var errs []error
	for _, d := range l.list {
		errs = append(errs, d.AbandonAtStart(epoch))
	}
	return errors.Join(errs...)
}

// closeLogs closes the recovered logs, marks a clean shutdown, and releases the log directories.
func (l *logDirs) closeLogs(b *brokerSide) error {
	_, epoch := b.uplink.State()
	epoch = logdirs.StopEpoch(b.replicas, epoch)
	if context.Cause(l.life) == errKilled {
		epoch = logdirs.Unclean
	}
	err := b.disks.Close(epoch)
	for _, d := range l.list {
		// This is the separate metadata log directory. Its log is already closed.
		if !slices.Contains(l.forPartitions(), d) {
			err = errors.Join(err, d.Abandon())
		}
	}
	return err
}

// all returns the directories that could be opened. The caller must not modify the slice.
func (l *logDirs) all() []*replica.Dir {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.list
}

// forPartitions returns the open log directories that may contain partitions. It omits a metadata
// log directory that is not in log.dirs.
func (l *logDirs) forPartitions() []*replica.Dir {
	var out []*replica.Dir
	for _, path := range l.static.LogDirs {
		for _, d := range l.all() {
			if d.Path() == path {
				out = append(out, d)
			}
		}
	}
	return out
}

func storageDirs(dirs []*replica.Dir) (out []*storage.Dir) {
	for _, d := range dirs {
		out = append(out, d.Dir)
	}
	return out
}

// put adds a revived directory, in the place of the one with its path. It runs between images.
func (l *logDirs) put(d *replica.Dir) {
	d.Settings().SetProducerExpiration(l.Config().ProducerIDExpiration())
	d.Settings().SetVerification(l.Config().TransactionPartitionVerificationEnable())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(slices.DeleteFunc(slices.Clone(l.list), func(old *replica.Dir) bool { return old.Path() == d.Path() }), d)
	l.identity.dirs[d.Path()] = d.ID
	delete(l.identity.lost, d.Path())
}

// lost returns the absolute paths of the log directories that could not be opened.
func (l *logDirs) lost() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var out []string
	for _, path := range l.static.LogDirs {
		if l.identity.lost[path] != nil {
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

// assignIDs assigns an ID to each log directory that lacks one because it was created by Kafka
// before 3.7. Later versions of Kafka do the same. It must run before anything needs the IDs, and
// after every check that may abort the start without changing the disk.
func (l *logDirs) assignIDs() error {
	for _, d := range l.list {
		if !d.ID.IsZero() {
			continue
		}
		m, err := d.Meta()
		if err != nil {
			return fmt.Errorf("read meta.properties of %s: %w", d.Path(), err)
		}
		m.DirectoryID = randomUUID()
		if err := logfile.WriteMeta(l.fs, d.Path(), m); err != nil {
			return fmt.Errorf("write meta.properties of %s: %w", d.Path(), err)
		}
		d.ID, l.identity.dirs[d.Path()] = m.DirectoryID, m.DirectoryID
		l.log.Info("assigned ID to log directory", "dir", d.Path(), "directoryId", m.DirectoryID.String())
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
func (l *logDirs) isCordoned(path string) bool {
	return slices.ContainsFunc(l.Config().CordonedLogDirs, func(d string) bool { return absolute(d) == path })
}

// cordoned returns the IDs of the directories in cordoned.log.dirs. It returns nil if the cluster's
// metadata.version does not support cordoning.
func (l *logDirs) cordoned() []kafka.DirectoryID {
	if !l.Image().MetadataVersion().Facts().CordonedLogDirsSupported {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	ids := []kafka.DirectoryID{}
	for _, path := range l.Config().CordonedLogDirs {
		if id := l.identity.dirs[path]; !id.IsZero() {
			ids = append(ids, id)
		}
	}
	return ids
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

// offlineDirs takes a broker's log directories out of service, and back into it.
type offlineDirs struct {
	*shared
	dirs          *logDirs
	broker        *brokerSide
	fail          func(error) // ends the node
	betweenImages func(func())
	revivals      revivals
}

// dirFailed takes the replicas in a log directory offline and informs the controller. If the
// directory contains the metadata log, or no other directory is left, the node shuts down.
func (o *offlineDirs) dirFailed(failed *storage.Dir, err error) {
	if fatal := logdirs.Fail(o.broker.replicas, failed, err, o.static.MetadataLogDir, o.broker.uplink.DirsFailed); fatal != nil {
		o.fail(fatal)
		return
	}
	if err := failed.Abandon(); err != nil { // so that the disk can be unmounted
		o.log.Warn("could not unlock failed log directory", "dir", failed.Path(), "error", err)
	}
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
	r.last[path] = state
	if state.Step == "" {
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
func (o *offlineDirs) revive(q repair.Revive) repair.Revival {
	var names []string
	for _, path := range o.static.LogDirs {
		names = append(names, absolute(path))
	}
	i := slices.Index(names, filepath.Clean(q.Dir))
	if i < 0 {
		return repair.Revival{Error: "it is not in log.dirs, which has " + strings.Join(names, ", ")}
	}
	path, r := o.static.LogDirs[i], &o.revivals
	r.mu.Lock()
	defer r.mu.Unlock()
	switch last, tried := r.last[path]; {
	case last.Step != "" || (tried && q.Poll):
		return last
	case q.Poll:
		return repair.Revival{Error: "the broker was restarted meanwhile; run highwater doctor"}
	case r.stopped || !o.phase.is(running):
		return repair.Revival{Error: "the broker is starting or stopping"}
	case r.cancel != nil:
		return repair.Revival{Error: "the broker is reviving another directory; try again after that"}
	case r.last == nil:
		r.last = map[string]repair.Revival{}
	}
	ctx, cancel := context.WithCancel(o.life)
	r.cancel, r.last[path] = cancel, repair.Revival{Step: "checking the directory"}
	done := make(chan struct{})
	r.done = done
	go func() {
		defer close(done)
		state, err := o.reviveDir(ctx, path, q.Replace, func(step string) { r.set(path, repair.Revival{Step: step}) })
		if err != nil {
			state.Error = err.Error()
			o.log.Warn("could not revive log directory", "dir", path, "error", err)
		} else {
			o.log.Info("log directory is online again", "dir", path, "replaced", q.Replace, "recovered", state.Recovered, "copying", state.Copying, "offline", state.Offline)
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

// reviveDir runs a logdirs.Revival.
func (o *offlineDirs) reviveDir(ctx context.Context, path string, replace bool, step func(string)) (repair.Revival, error) {
	b := o.broker
	var logs *storageloop.Recovered
	r := logdirs.Revival{
		Path: path, Name: absolute(path), Replace: replace,
		ID: o.id, ClusterID: o.dirs.identity.clusterID, FS: o.dirs.fs, Replicas: b.replicas, Image: o.Image, NewID: randomUUID,
		Known: o.dirs.identity.dirs, // only a revival changes the map
		Step:  step, Released: b.disks.Released, Open: o.dirs.openDir, Assign: b.uplink.Assign, Unregister: b.uplink.DirsFailed,
		Register: func(id kafka.DirectoryID) { o.betweenImages(func() { b.uplink.DirRevived(id) }) },
		Await:    func(what string, holds func() bool) error { return awaitOutcome(ctx, what, holds) },
		Recover: func(d *storage.Dir) (_ map[kafka.TopicPartition]error, err error) {
			if err := o.dirs.listPartitions(d); err != nil {
				return nil, err
			}
			image := o.Image()
			logs, err = b.disks.Recover(ctx, d, func(tp kafka.TopicPartition) storage.Config {
				return b.assembled.RecoveryConfig(image, tp)
			})
			if err != nil {
				return nil, err
			}
			return logs.Refused, nil
		},
		Adopt: func(d *replica.Dir, startReplicas func(time.Time)) {
			o.devices.Find(path) // the disk may be another one
			o.betweenImages(func() {
				o.dirs.put(d)
				startReplicas(time.Now())
				b.disks.Adopt(logs)
			})
		},
	}
	return r.Run()
}

func (l *logDirs) timeFlush() (end func()) {
	start := time.Now()
	return func() { l.flushes.Add(time.Since(start), 1) }
}

// nearlyFull reports whether all directories that take new replicas are nearly full.
func (l *logDirs) nearlyFull() bool {
	cordoned, found := l.cordoned(), false
	for _, d := range l.forPartitions() {
		if d.Err() != nil || slices.Contains(cordoned, d.ID) {
			continue
		}
		if d.Space().UsedPercent() <= disk.NearlyFull {
			return false
		}
		found = true
	}
	return found
}
