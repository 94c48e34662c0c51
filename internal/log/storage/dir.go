package storage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/ledger"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// Options configures a Dir.
type Options struct {
	FS    vfs.FS
	Files *Files     // shared by all Dirs of a node
	Rand  *rand.Rand // for segment jitter; each Dir needs its own. nil means no jitter

	ProducerExpiration time.Duration // producer.id.expiration.ms; see SetProducerExpiration
	Verification       bool          // transaction.partition.verification.enable; see SetVerification
	// SyncAllFrom is the number of logs that must need a sync on close before CanSyncAll prefers a
	// single sync for all of them. 0 means 64.
	SyncAllFrom int
	// Reserve is the free space below which the directory is full; see package disk. -1 derives it
	// from the size of the disk.
	Reserve int64
	// Reads schedules the reads that miss the page cache. It may be nil.
	Reads disk.Scheduler
	// JournalBytes limits the size of the journal. 0 derives it from the size of the disk.
	JournalBytes int64
	// TimeFlush is called before records are synced, and its result afterwards. It may be nil.
	TimeFlush func() (end func())
	// TimeAwaitedSync is the same for the syncs that an acknowledgement waits for.
	TimeAwaitedSync func() (end func())
}

// Dir is one log directory, locked by this process, with its open logs.
type Dir struct {
	path  string
	o     Options
	lock  vfs.Unlocker
	clean bool
	epoch kafka.BrokerEpoch
	// needRecovery has the logs to recover although clean is set; see short.go.
	needRecovery map[kafka.TopicPartition]bool
	needCheck    []kafka.TopicPartition // see RequireCheck

	recovered atomic.Int64 // bytes that recovery has read; see RecoveredBytes
	// LogsToRecover is set by the caller of Open. SegmentsToRecover counts only in the logs that
	// are being recovered, as in Kafka.
	LogsToRecover, SegmentsToRecover atomic.Int64

	// saving lets one SaveTail run at a time, so that its check of the free space holds. It is
	// taken before a Log's locks.
	saving sync.Mutex

	missing MissingLogs
	losses  *ledger.Ledger
	boot    bootNote

	mu   sync.Mutex // guards the fields below; taken after a Log's locks
	logs map[kafka.TopicPartition]*Log
	// sorted contains logs in order, as of the last call of logsLocked. added and removed have the
	// changes since then. All are nil before the first call.
	sorted, added, removed []*Log
	// futures contains the logs of replicas moving into this directory.
	futures  map[kafka.TopicPartition]*Log
	deleted  map[string]int64               // the sizes of the logs that await RemovePartition
	metadata *Log                           // see OpenLog
	listed   []logfile.PartitionDir         // see Partitions
	refused  map[kafka.TopicPartition]error // errors of logs that couldn't be opened
	notes    []Note                         // see TakeNotes
	err      error
	onFail   func() // see NotifyFailure
	closed   bool
	begun    bool // Begin was called

	settings Settings

	checkpoints Checkpoints
	repairQueue RepairQueue
	waits       Waits
	pendingWork PendingWork
	syncer      Syncer
	journal     Journal
	kept        KeptLogs
	space       *disk.Space

	naming sync.Mutex // guards dirty; taken last
	dirty  bool       // a partition directory was created since the last sync of the names

	formatted bool // meta.properties existed when the directory was opened
}

// OpenDir locks a log directory and reads its small files. It fails with vfs.ErrLocked if another
// process holds the lock. The clean-shutdown mark is kept until Begin.
func OpenDir(path string, o Options) (*Dir, error) {
	o.FS = o.Files.Wrap(o.FS)
	lock, err := o.FS.Lock(path + "/" + logfile.LockFile)
	if err != nil {
		return nil, fmt.Errorf("lock log directory %s: %w", path, err)
	}
	d := &Dir{
		path: path, o: o, lock: lock, epoch: -1, futures: map[kafka.TopicPartition]*Log{},
		refused: map[kafka.TopicPartition]error{}, losses: ledger.New(o.FS, path),
	}
	d.checkpoints.dir, d.pendingWork.dir, d.syncer.dir, d.kept.dir = d, d, d, d
	d.space = o.Files.NewSpace(o.FS, path, o.Reserve, d)
	d.settings.SetProducerExpiration(o.ProducerExpiration)
	d.settings.SetVerification(o.Verification)
	if d.syncer.fs, err = o.FS.OpenSyncer(path); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, errors.Join(fmt.Errorf("open log directory %s: %w", path, err), lock.Unlock())
	}
	if err := d.readSmallFiles(); err != nil {
		return nil, errors.Join(err, d.release())
	}
	d.repairQueue.dir = d
	d.logs = make(map[kafka.TopicPartition]*Log, d.checkpoints.count())
	d.space.Open()
	d.journal.init(d)
	o.Files.add(d)
	return d, nil
}

// release unlocks the directory.
func (d *Dir) release() error {
	if d.o.Reads != nil {
		d.o.Reads.Wait()
	}
	d.journal.close()
	d.o.Files.remove(d)
	d.space.Close()
	if d.syncer.fs != nil {
		_ = d.syncer.fs.Close() // nothing is written through it, so the error doesn't matter
	}
	return d.lock.Unlock()
}

func (d *Dir) readSmallFiles() error {
	b, err := d.o.FS.ReadFile(d.path+"/"+logfile.CleanShutdownFile, logfile.MaxCleanShutdownSize)
	switch {
	case err == nil:
		d.clean, d.epoch = true, logfile.DecodeCleanShutdown(b)
	case !logfile.IsNotExist(err):
		return fmt.Errorf("read log directory %s: %w", d.path, err)
	}
	if err := d.checkpoints.read(d.o.FS, d.path, d.note); err != nil {
		return fmt.Errorf("read log directory %s: %w", d.path, err)
	}
	_, err = d.o.FS.Stat(d.path + "/" + logfile.MetaFile)
	d.formatted = err == nil
	d.dirty = !d.clean
	d.readBoot()
	return nil
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// TakeNotes returns the messages for the server log that have come up since the last call, in
// OpenDir or while a log was read.
func (d *Dir) TakeNotes() []Note {
	d.mu.Lock()
	defer d.mu.Unlock()
	notes := d.notes
	d.notes = nil
	return notes
}

// maxNotes limits the notes that wait for TakeNotes. Further ones are dropped.
const maxNotes = 200

func (d *Dir) note(text string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.notes) < maxNotes {
		d.notes = append(d.notes, Note{text, args})
	}
}

// FS returns the file system of the directory.
func (d *Dir) FS() vfs.FS { return d.o.FS }

// Meta reads meta.properties.
func (d *Dir) Meta() (logfile.Meta, error) { return logfile.ReadMeta(d.o.FS, d.path) }

// Space returns the state of the directory's free space.
func (d *Dir) Space() *disk.Space { return d.space }

// Clean reports whether the previous process shut this directory down cleanly, and the broker epoch
// of that process (-1 if unknown).
func (d *Dir) Clean() (clean bool, epoch kafka.BrokerEpoch) { return d.clean, d.epoch }

// Begin durably removes the clean-shutdown mark because from now on the logs need recovery after a
// crash. Call it before the first Open.
func (d *Dir) Begin() error {
	d.mu.Lock()
	d.begun = true
	d.mu.Unlock()
	if err := cmp.Or(d.noteBoot(), d.journal.begin()); err != nil || !d.clean {
		return err
	}
	err := d.o.FS.Remove(d.path + "/" + logfile.CleanShutdownFile)
	if err == nil || logfile.IsNotExist(err) {
		err = d.o.FS.SyncDir(d.path)
	}
	if err != nil {
		return fmt.Errorf("remove the clean-shutdown mark of %s: %w", d.path, err)
	}
	return nil
}

// ForeignDirError indicates that a subdirectory of the log directory doesn't belong to a partition.
type ForeignDirError struct{ Path, Name string }

// Error returns the same text as Kafka.
func (e *ForeignDirError) Error() string {
	return fmt.Sprintf("Found directory %s, '%s' is not in the form of topic-partition or topic-partition.uniqueId-delete (if marked for deletion).\n"+
		"Kafka's log directories (and children) should only contain Kafka topic data.", e.Path, e.Name)
}

// Partitions lists the partition directories by name. If there is any other directory, it returns a
// *ForeignDirError. The only exception is lost+found, which every ext4 file system has in its root.
// The list doesn't contain __cluster_metadata-0, since its log belongs to package raft.
// Nor does it contain kept logs; see Kept. It does contain symbolic links; see links.go.
//
// The list is cached until Loaded because listing 100,000 names takes a while. This is safe because
// no other process may change a locked directory.
func (d *Dir) Partitions() ([]logfile.PartitionDir, error) {
	d.mu.Lock()
	listed := d.listed
	d.mu.Unlock()
	if listed != nil {
		return listed, nil
	}
	entries, err := d.o.FS.List(d.path)
	if err != nil {
		return nil, fmt.Errorf("list log directory %s: %w", d.path, err)
	}
	d.journal.noteNames(entries)
	if err := d.losses.Load(entries); err != nil {
		return nil, err
	}
	out := make([]logfile.PartitionDir, 0, len(entries))
	for _, e := range entries {
		if logfile.IsPartitionLink(e) {
			d.syncer.linked.Store(true)
		} else if !e.IsDir() || e.Name() == logfile.RemoteIndexCacheDir || e.Name() == logfile.LostAndFoundDir {
			continue
		}
		p, ok := logfile.ParseDirName(e.Name())
		if !ok {
			return nil, &ForeignDirError{Path: d.path + "/" + e.Name(), Name: e.Name()}
		}
		if p.Partition.Topic != kafka.ClusterMetadataTopic && (p.Kind != logfile.Deleted || !d.kept.find(p)) {
			out = append(out, p)
		}
	}
	d.mu.Lock()
	d.listed = out
	d.mu.Unlock()
	return out, nil
}

// Open opens a partition's log and recovers it if the directory wasn't closed cleanly. It may be
// called concurrently for different partitions.
func (d *Dir) Open(p logfile.PartitionDir, c Config, now time.Time) (*Log, Recovery, error) {
	switch {
	case !d.clean:
		return d.open(p, c, now, afterCrash)
	case d.needRecovery[p.Partition]:
		return d.open(p, c, now, afterFailure)
	}
	return d.open(p, c, now, afterShutdown)
}

// lastUse says how the last use of a log has ended.
type lastUse int8

const (
	afterFailure  lastUse = iota // the log needs a recovery
	afterCrash                   // the same, and the power may have failed
	afterShutdown                // it was closed
	afterDeletion                // it was closed while writes were waiting for their replication
)

func (d *Dir) open(p logfile.PartitionDir, c Config, now time.Time, last lastUse) (*Log, Recovery, error) {
	if err := d.journal.begin(); err != nil {
		return nil, Recovery{}, err
	}
	l := d.newLog(p.Partition, d.path+"/"+p.Name, c)
	l.future = p.Kind == logfile.Future
	o := d.checkpoints.restore(l)
	o.clean = last == afterShutdown || last == afterDeletion
	o.crashed, o.cutWrites = last == afterCrash, last == afterDeletion
	o.now, o.entries = now, p.Entries
	listed := l.listed.Load()
	r, err := d.load(l, o)
	if r.replay.kept != nil {
		defer r.replay.kept.Close()
	}
	var bad *logfile.CorruptError
	if err != nil && !errors.As(err, &bad) && !l.future {
		// The disk returned an error. Like Kafka, take the whole directory offline.
		return nil, r, d.fail(err)
	}
	if err != nil {
		if !l.future { // the current replica, from which it was copied, may be intact
			d.mu.Lock()
			d.refused[p.Partition] = err
			d.mu.Unlock()
		}
		return nil, r, err
	}
	if err := l.finishReplay(&r.replay); err != nil {
		return nil, r, d.fail(err)
	}
	l.startOnDisk.deleting.Store(!o.clean && len(r.leftovers) > 0) // their renames may be unsynced
	if !listed && l.Segments() > 1 {
		// With the recovery point 0, the next recovery would take the gaps of compaction for
		// losses.
		if err := l.Flush(l.EndOffset()); err != nil {
			return nil, r, err
		}
	}
	if err := d.register(l); err != nil {
		return nil, r, err
	}
	if err := l.closeIfEndInDoubt(now); err != nil {
		return nil, r, err
	}
	l.Health().checkMarked(r.suspects)
	if slices.Contains(d.needCheck, p.Partition) {
		l.Health().Suspect(l.EndOffset())
	}
	l.Health().forgetHealedTears()
	if l.Damage() != nil {
		d.repairQueue.add(l)
	}
	if l.RecoveryPoint() < o.recoveryPoint {
		// Write the lower recovery point now. Otherwise, after the next crash, batches between the
		// new end and the old recovery point would be trusted although they were never synced.
		if err := d.checkpoints.WriteRecoveryPoints(); err != nil {
			return nil, r, err
		}
	}
	if r.mark != nil {
		if err := errors.Join(d.checkpoints.WriteStartOffsets(), d.checkpoints.WriteHighWatermarks()); err != nil {
			return nil, r, err
		}
		if err := l.unmarkTruncation(r.mark); err != nil {
			return nil, r, err
		}
	}
	if cleaned, end := l.cleaned.Load(), l.EndOffset(); cleaned > end {
		// The next records must not count as compacted, or their tombstones would expire without
		// deleting anything. A follower may have them before the cleaner looks at the log.
		if wasTruncating := l.Size() == 0 || r.mark != nil; wasTruncating {
			l.cleaned.Store(end)
		} else {
			r.Notes = append(r.Notes, l.restartCompaction(cleaned, l.LocalStartOffset(), end))
		}
		if err := d.checkpoints.WriteCleanedOffsets(); err != nil {
			return nil, r, err
		}
	}
	return l, r, nil
}

// maxKeptEntries is the maximum number of directory entries that EstimateRecovery keeps for Open.
// It is enough for a partition with one segment, which is the most common case. Keeping more would
// use too much memory with 100,000 partitions, and listing the directory again is cheap.
const maxKeptEntries = 12

// EstimateRecovery returns about how many bytes recovery of a partition has to read: those after
// its resume point, or the segments from its recovery point on. It ignores files that can't be
// read, because the subsequent Open reports them.
func (d *Dir) EstimateRecovery(p *logfile.PartitionDir) int64 {
	entries, err := d.o.FS.List(d.path + "/" + p.Name)
	if err != nil {
		return 0
	}
	if len(entries) <= maxKeptEntries {
		p.Entries = entries
	}
	point := d.checkpoints.RecoveryPoint(p.Partition)
	var total int64
	var saved *logfile.ResumePoint
	for i := len(entries) - 1; i >= 0; i-- { // names sort by offset, and letters come after them
		if entries[i].Name() == logfile.ResumeFile {
			saved = readResumePoint(d.o.FS, d.path+"/"+p.Name, point)
		}
		base, suffix, ok := logfile.ParseSegmentName(entries[i].Name())
		if !ok || suffix != logfile.LogSuffix {
			continue
		}
		if st, err := d.o.FS.Stat(d.path + "/" + p.Name + "/" + entries[i].Name()); err == nil {
			total += st.Size()
		}
		if base < point {
			if saved != nil && saved.Segment == base {
				total = max(total-saved.Position, 0)
			}
			break
		}
	}
	return total
}

// RecoveredBytes returns the number of bytes that recovery has read so far, for all logs of this
// directory.
func (d *Dir) RecoveredBytes() int64 { return d.recovered.Load() }

// Corruption returns the reason why the directory must not get a clean-shutdown mark although it is
// still online: a log was refused, and may still need recovery. It returns nil if there is none.
func (d *Dir) Corruption() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.refused) == 0 {
		return nil
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(d.refused)), comparePartitions)
	return d.refused[first]
}

func (d *Dir) newLog(p kafka.TopicPartition, path string, c Config) *Log {
	l := &Log{dir: d, folder: folder{fs: d.o.FS, partition: p, path: path}, files: d.o.Files}
	l.snapshots.folder, l.tier.folder, l.tears.folder, l.border.folder = &l.folder, &l.folder, &l.folder, &l.folder
	l.deletions.folder = &l.folder
	l.missing.init(&l.folder)
	l.list = segmentList{folder: &l.folder, view: &l.view, epochs: &l.epochs, border: &l.border, wanted: l.hasCheckpoints()}
	l.config.Store(d.settings.shared(&c))
	l.unstable.Store(-1)
	l.cleaned.Store(-1)
	return l
}

func (d *Dir) load(l *Log, o openOptions) (Recovery, error) {
	// The metadata log's owner would take that error for damage, and set the link aside.
	if err := d.checkLink(l.path); err != nil && !o.metadata {
		return Recovery{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastFlush.Store(new(o.now))
	opening := opening{Log: l, openOptions: o}
	err := opening.open()
	r := opening.found
	r.replay = opening.replay
	var c *logfile.CorruptError
	if errors.As(err, &c) {
		err = opening.wayOut(err, c)
	}
	if err != nil {
		return r, fmt.Errorf("open log %s: %w", l.path, err)
	}
	if !o.clean {
		// If the previous process was merely killed, all of its files exist but may not have been
		// synced yet.
		l.newDir.Store(true)
		l.namesDirty.Store(true)
	}
	return r, nil
}

// LowerCountAdvice completes the advice to remove a line from a checkpoint.
const LowerCountAdvice = "and lower the count in the file's second line by one"

// wayOut adds advice for the operator to a corruption error. For the metadata log, its owner does
// so.
func (l *opening) wayOut(err error, c *logfile.CorruptError) error {
	var version *logfile.VersionError
	switch {
	case strings.HasSuffix(c.File, logfile.LogSuffix) && l.metadata:
		return fmt.Errorf("%w. The log was not truncated there, because everything after it would be lost too, and %s/%s says that it was synced",
			err, l.dir.path, logfile.RecoveryPointsFile)
	case strings.HasSuffix(c.File, logfile.LogSuffix):
		return fmt.Errorf("%w. The log was not truncated there, because everything after it would be lost too. The replica is copied again once another one leads. "+
			"Or restore the file. Or have the next start truncate the log: remove the partition's line from %s/%s, %s", err, l.dir.path, logfile.RecoveryPointsFile, LowerCountAdvice)
	case l.metadata:
		return err
	case errors.As(err, &version):
		return fmt.Errorf("%w. A later version wrote the file. Start that version", err)
	case strings.HasSuffix(c.File, "/"+logfile.PartitionMetadataFile):
		return fmt.Errorf("%w. Restore the file. Or, if %s certainly belongs to the current topic of that name, move the file elsewhere, so that the next start writes a new one", err, l.path)
	}
	return err
}

func (d *Dir) register(l *Log) error {
	l.journaled.Store(!l.future)
	defer d.journal.logChanged(l.config.Load().Durable)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return ErrClosed
	}
	of := d.logs
	if l.future {
		of = d.futures
	}
	if of[l.partition] != nil {
		return fmt.Errorf("log of %v is already open in %s", l.partition, d.path)
	}
	if l.future {
		d.futures[l.partition] = l
	} else {
		d.listLocked(l)
	}
	d.checkpoints.moved()
	d.pendingWork.enlist(l)
	d.pendingWork.syncs.join(l)
	return nil
}

// listLocked makes l the log of its partition. Only it and unregisterLocked may change logs, so
// that sorted follows.
func (d *Dir) listLocked(l *Log) {
	if old := d.logs[l.partition]; old != nil {
		d.unregisterLocked(old)
	}
	d.logs[l.partition] = l
	if d.sorted != nil {
		d.added = append(d.added, l)
	}
}

// unregisterLocked takes a log off the directory's lists, if it is there.
func (d *Dir) unregisterLocked(l *Log) {
	l.journaled.Store(false)
	if d.logs[l.partition] == l {
		delete(d.logs, l.partition)
		if d.sorted != nil {
			d.removed = append(d.removed, l)
		}
	}
	if d.futures[l.partition] == l {
		delete(d.futures, l.partition)
	}
	d.pendingWork.syncs.leave(l)
}

// OpenLog opens or creates the log of __cluster_metadata. Kafka has no checkpoint for this log: it
// always recovers it from the start and truncates it at the first bad batch, wherever that is. Here
// the log has a recovery point: the given one or the checkpoint's, whichever is larger. Everything
// below it was synced and may be committed, so only a tear may truncate it (torn.go). The owner
// closes the log and calls WriteRecoveryPoints to save the recovery point.
func (d *Dir) OpenLog(p kafka.TopicPartition, id kafka.TopicID, c Config, recoveryPoint, logStart kafka.Offset, now time.Time) (*Log, Recovery, error) {
	if err := d.noteBoot(); err != nil {
		return nil, Recovery{}, err
	}
	path := d.path + "/" + p.String()
	l := d.newLog(p, path, c)
	l.listed.Store(true) // it is never compacted, so it needs no line; see neverCleaned
	if _, err := d.o.FS.Stat(path); logfile.IsNotExist(err) {
		if err := d.makeDir(l, id); err != nil {
			return nil, Recovery{}, err
		}
	}
	synced := d.checkpoints.RecoveryPoint(p)
	r, err := d.load(l, openOptions{recoveryPoint: max(recoveryPoint, synced), startOffset: logStart, now: now, metadata: true})
	if err == nil && l.TopicID().IsZero() {
		err = l.SetTopicID(id)
	}
	if err != nil {
		return nil, r, err
	}
	if l.EndOffset() >= synced {
		synced = 0
	}
	d.checkpoints.swapLostUpTo(synced)
	d.mu.Lock()
	d.metadata = l
	d.mu.Unlock()
	return l, r, nil
}

// makeDir creates a partition's directory and its partition.metadata. The first Flush syncs both.
func (d *Dir) makeDir(l *Log, id kafka.TopicID) error {
	if err := d.o.FS.Mkdir(l.path); err != nil {
		return d.fail(fmt.Errorf("create log %s: %w", l.path, err))
	}
	d.naming.Lock()
	d.dirty = true
	d.naming.Unlock()
	l.newDir.Store(true)
	if id.IsZero() {
		return nil
	}
	f, err := d.o.FS.Create(l.path + "/" + logfile.PartitionMetadataFile)
	if err == nil {
		_, err = f.WriteAt(logfile.EncodePartitionMetadata(id), 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return d.fail(fmt.Errorf("create log %s: %w", l.path, err))
	}
	l.topicID.Store(&id)
	return nil
}

// syncNames makes the names of new partition directories durable. The first log that is flushed
// does this for all of them.
func (d *Dir) syncNames() error {
	d.naming.Lock()
	defer d.naming.Unlock()
	if !d.dirty {
		return nil
	}
	if err := d.o.FS.SyncDir(d.path); err != nil {
		return err
	}
	d.dirty = false
	return nil
}

// Create creates an empty log that begins at offset 0.
func (d *Dir) Create(p kafka.TopicPartition, id kafka.TopicID, c Config, now time.Time) (*Log, error) {
	return d.create(d.newLog(p, d.path+"/"+p.String(), c), id, now)
}

func (d *Dir) create(l *Log, id kafka.TopicID, now time.Time) (*Log, error) {
	if err := d.checkPresent(); err != nil {
		return nil, err
	}
	if _, err := d.o.FS.Stat(l.path); err == nil {
		return nil, fmt.Errorf("create log %s: a file or directory with that name exists", l.path)
	}
	if err := d.admitLog(l); err != nil {
		return nil, err
	}
	if err := d.forget(l.partition); err != nil {
		return nil, err
	}
	if !l.future {
		if err := d.journal.freeName(l.partition); err != nil {
			return nil, err
		}
	}
	if err := d.makeDir(l, id); err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.lastFlush.Store(new(now))
	s, err := l.newSegmentLocked(0, now)
	if err == nil {
		l.view.Store(&view{[]*segment.Segment{s}})
		l.producers = producer.NewState(0)
	}
	l.mu.Unlock()
	if err != nil {
		return nil, d.fail(fmt.Errorf("create log %s: %w", l.path, err))
	}
	l.anchored.Store(true)
	had := d.missing.end(l.partition)
	if had > 0 && l.isReplica() {
		if err := l.Health().MarkEndMissing(had); err != nil {
			return nil, err
		}
	}
	return l, d.register(l)
}

// Log returns the open log of a partition or nil.
func (d *Dir) Log(p kafka.TopicPartition) *Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[p]
}

// Logs returns the open logs sorted by topic and partition, without replicas moving into this
// directory. The caller must not modify the slice. It is shared because sorting 100,000 logs takes
// 100 ms, and checkpoints need it every few seconds.
func (d *Dir) Logs() []*Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logsLocked()
}

func (d *Dir) logsLocked() []*Log {
	if d.sorted == nil && len(d.logs) > 0 {
		d.sorted = make([]*Log, 0, len(d.logs))
		for _, l := range d.logs {
			d.sorted = append(d.sorted, l)
		}
		slices.SortFunc(d.sorted, compareLogs)
	}
	if len(d.removed) > 0 {
		slices.SortFunc(d.removed, compareLogs)
		d.sorted = withoutLogs(d.sorted, d.removed)
	}
	if added := slices.DeleteFunc(d.added, func(l *Log) bool { return d.logs[l.partition] != l }); len(added) > 0 {
		slices.SortFunc(added, compareLogs)
		d.sorted = mergeLogs(d.sorted, slices.Compact(added))
	}
	d.added, d.removed = nil, nil
	return d.sorted
}

// withoutLogs returns a sorted list without the partitions of another. It is fast if removed is
// short.
func withoutLogs(sorted, removed []*Log) []*Log {
	out := make([]*Log, 0, len(sorted))
	for _, l := range removed {
		if i, found := slices.BinarySearchFunc(sorted, l, compareLogs); found {
			out, sorted = append(out, sorted[:i]...), sorted[i+1:]
		}
	}
	return append(out, sorted...)
}

// mergeLogs merges two sorted lists into a new one. It is fast if added is short.
func mergeLogs(sorted, added []*Log) []*Log {
	out := make([]*Log, 0, len(sorted)+len(added))
	for _, l := range added {
		i, _ := slices.BinarySearchFunc(sorted, l, compareLogs)
		out, sorted = append(append(out, sorted[:i]...), l), sorted[i:]
	}
	return append(out, sorted...)
}

func compareLogs(a, b *Log) int { return comparePartitions(a.partition, b.partition) }

// LogsAndFutures returns the open logs, including the copies of replicas that are moving into this
// directory. Use it only to sync, list or close them, because only its move may change a copy. The
// caller must not modify the slice.
func (d *Dir) LogsAndFutures() []*Log {
	logs, _ := d.allAndMetadata()
	return logs
}

// allAndMetadata is like LogsAndFutures, but also returns the metadata log or nil.
func (d *Dir) allAndMetadata() (logs []*Log, metadata *Log) {
	d.mu.Lock()
	defer d.mu.Unlock()
	logs = d.logsLocked()
	if len(d.futures) > 0 {
		logs = mergeLogs(logs, slices.SortedFunc(maps.Values(d.futures), compareLogs))
	}
	return logs, d.metadata
}

// CompactedLogs returns those of Logs that have cleanup.policy compact.
func (d *Dir) CompactedLogs() []*Log {
	var out []*Log
	for _, l := range d.Logs() {
		if l.config.Load().Compact {
			out = append(out, l)
		}
	}
	return out
}

func comparePartitions(a, b kafka.TopicPartition) int {
	if c := cmp.Compare(a.Topic, b.Topic); c != 0 {
		return c
	}
	return cmp.Compare(a.Partition, b.Partition)
}

// Delete renames a log's directory to …-delete and closes the log, also for its current users,
// returning the new name for RemovePartition. unique becomes part of the name, as 32 hexadecimal
// digits.
func (d *Dir) Delete(l *Log, unique [16]byte) (name string, err error) {
	size := l.Size()
	name, err = d.retire(l, logfile.RenamedDir(l.partition, unique, logfile.DeleteDirSuffix), true)
	if err == nil {
		d.noteDeleted(name, size)
	}
	if err == nil && d.isLink(name) {
		if err := d.markTarget(name); err != nil {
			d.note("could not mark the log behind a symbolic link as deleted", "partition", l.partition, "error", err)
		}
	}
	return name, err
}

// MarkStray syncs and closes a log that isn't in the metadata, and renames its directory to
// …-stray. A log that has failed is renamed as it is, or it would block the partition's name.
func (d *Dir) MarkStray(l *Log, unique [16]byte) (name string, err error) {
	if err := l.Close(); err != nil && (l.Err() == nil || d.Err() != nil) {
		return "", err
	}
	from := l.Path()
	if name, err = d.retire(l, logfile.RenamedDir(l.partition, unique, logfile.StrayDirSuffix), true); err == nil {
		d.losses.FilesMoved(from, d.path+"/"+name)
	}
	return name, err
}

// MarkStrayOpen is like MarkStray, but the log stays open. The caller must close or delete it.
func (d *Dir) MarkStrayOpen(l *Log, unique [16]byte) (name string, err error) {
	return d.retire(l, logfile.RenamedDir(l.partition, unique, logfile.StrayDirSuffix), false)
}

// retire removes a log from the directory's list and renames its directory. It closes the log if
// shut is set.
func (d *Dir) retire(l *Log, name string, shut bool) (_ string, err error) {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	to := d.path + "/" + name
	if err := d.o.FS.Rename(l.path, to); err != nil {
		return "", d.fail(fmt.Errorf("rename log %s: %w", l.path, err))
	}
	d.mu.Lock()
	d.unregisterLocked(l)
	d.mu.Unlock()
	d.checkpoints.markStale(l)
	if shut {
		l.path = to
		err = l.shutLocked(ErrClosed)
	} else {
		l.renamedLocked(to)
	}
	if serr := d.o.FS.SyncDir(d.path); serr != nil {
		err = errors.Join(err, serr)
	}
	if err != nil {
		return name, d.fail(fmt.Errorf("close the renamed log %s: %w", to, err))
	}
	return name, nil
}

// RemovePartition removes the directory of a deleted partition and all files in it. The name must
// end in -delete.
func (d *Dir) RemovePartition(name string) error {
	p, ok := logfile.ParseDirName(name)
	if !ok || p.Kind != logfile.Deleted {
		return fmt.Errorf("remove partition: %s is not the name of a deleted partition", name)
	}
	if target := d.o.FS.LinkTarget(d.path + "/" + name); target != "" {
		if err := d.emptyTarget(name); err != nil { // another disk must not take this one offline
			d.note("the files behind the symbolic link of a deleted partition stay until you remove them", "link", name, "target", target, "error", err)
		}
	}
	if err := d.o.FS.RemoveAll(d.path + "/" + name); err != nil {
		return d.fail(fmt.Errorf("remove deleted log: %w", err))
	}
	d.noteDeleted(name, 0)
	return nil
}

// Err returns the first error that took the directory offline, or nil.
func (d *Dir) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// fail takes the directory offline. Nothing more is written to it, and it gets no clean-shutdown
// mark.
func (d *Dir) fail(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil && !errors.Is(err, ErrClosed) {
		d.err = fmt.Errorf("log directory %s is offline: %w", d.path, err)
		if d.onFail != nil {
			d.onFail()
		}
	}
	return err
}

// NotifyFailure registers a function called once, when the directory goes offline. f must not block
// or call the Dir.
func (d *Dir) NotifyFailure(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onFail = f
}

func (d *Dir) randomJitter(upTo time.Duration) time.Duration {
	if d.o.Rand == nil || upTo <= 0 {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(d.o.Rand.Int64N(int64(min(upTo, Never-1)) + 1))
}

// Close closes the open logs, writes the checkpoints and unlocks the directory. If nothing failed
// and there is no Corruption, it also writes the clean-shutdown mark with the broker's epoch.
func (d *Dir) Close(epoch kafka.BrokerEpoch) error {
	return d.finish(epoch, d.syncer.closeAll)
}

// Finish is like Close, for a caller that has already closed all logs itself, several at a time.
// failed is the error from closing them, or nil.
func (d *Dir) Finish(epoch kafka.BrokerEpoch, failed error) error {
	return d.finish(epoch, func([]*Log) error { return failed })
}

func (d *Dir) finish(epoch kafka.BrokerEpoch, closeLogs func([]*Log) error) error {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil
	}
	d.closed = true
	d.mu.Unlock()
	errs := []error{closeLogs(d.LogsAndFutures()), d.repairQueue.saveDamage()}
	for kind := range checkpointKinds {
		if err := d.Err(); err != nil {
			errs = append(errs, err)
			break
		}
		errs = append(errs, d.checkpoints.write(kind))
	}
	if errors.Join(errs...) == nil {
		errs = append(errs, d.journal.remove())
	}
	if errors.Join(errs...) == nil {
		errs = append(errs, d.forgetBoot(), RemoveRun(d))
	}
	if errors.Join(errs...) == nil && d.Corruption() == nil {
		if err := vfs.WriteFileAtomic(d.o.FS, d.path, logfile.CleanShutdownFile, logfile.EncodeCleanShutdown(epoch)); err != nil {
			errs = append(errs, fmt.Errorf("write the clean-shutdown mark of %s: %w", d.path, err))
		}
	}
	errs = append(errs, d.release())
	return errors.Join(errs...)
}

// AbandonAtStart is like Abandon, for a process that may not have opened the logs yet. If it
// hasn't, and the directory had been closed cleanly, AbandonAtStart updates the clean-shutdown mark
// with the broker epoch under which this process has registered. epoch is -1 if it hasn't
// registered. With an older epoch in the mark, the controller would conclude that this process has
// crashed, and would no longer trust its replicas.
func (d *Dir) AbandonAtStart(epoch kafka.BrokerEpoch) error {
	d.mu.Lock()
	untouched := !d.begun && !d.closed
	d.mu.Unlock()
	var err error
	if untouched {
		err = d.forgetBoot() // the metadata log has noted it
	}
	if err == nil && untouched && d.clean && epoch > d.epoch {
		if err = vfs.WriteFileAtomic(d.o.FS, d.path, logfile.CleanShutdownFile, logfile.EncodeCleanShutdown(epoch)); err != nil {
			err = fmt.Errorf("update the clean-shutdown mark of %s: %w", d.path, err)
		}
	}
	return errors.Join(err, d.Abandon())
}

// Abandon unlocks a failed directory and leaves its files unchanged, as if the process had crashed.
func (d *Dir) Abandon() error {
	d.mu.Lock()
	closed := d.closed
	d.closed = true
	d.mu.Unlock()
	if closed {
		return nil
	}
	d.shut()
	return d.release()
}

// shut closes the files of all logs without syncing them.
func (d *Dir) shut() {
	for _, l := range d.LogsAndFutures() {
		l.mu.Lock()
		_ = l.shutLocked(ErrClosed)
		l.mu.Unlock()
	}
}

// TakeOffline closes a log that must not be used and leaves its files unchanged. Its checkpoint
// entries are preserved.
func (d *Dir) TakeOffline(l *Log) error {
	err := l.Close()
	if l.journaled.Load() {
		err = cmp.Or(d.journal.release(l), err)
	}
	d.checkpoints.keep(l)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs[l.partition] == l {
		d.unregisterLocked(l)
	}
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
