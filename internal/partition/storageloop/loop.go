package storageloop

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// Options configures a Loop. An interval of 0 means Kafka's default.
type Options struct {
	Dirs []*storage.Dir
	Log  *slog.Logger

	RecoveryThreads int // num.recovery.threads.per.data.dir
	// QuickRecoveryThreads takes its place for logs with little to recover, if it is larger.
	QuickRecoveryThreads int

	InitialDelay            time.Duration // log.initial.task.delay.ms
	RetentionCheck          time.Duration // log.retention.check.interval.ms
	RecoveryPointCheckpoint time.Duration // log.flush.offset.checkpoint.interval.ms
	StartOffsetCheckpoint   time.Duration // log.flush.start.offset.checkpoint.interval.ms
	HighWatermarkCheckpoint time.Duration // replica.high.watermark.checkpoint.interval.ms
	ProducerExpirationCheck time.Duration // producer.id.expiration.check.interval.ms
	// DeletedPartitionDelay is log.segment.delete.delay.ms. …-delete directories that existed at
	// startup are removed after this time.
	DeletedPartitionDelay time.Duration
	// SyncInterval is highwater.log.sync.interval.ms. 0 means no periodic syncs.
	SyncInterval time.Duration
	// WritebackBytes is highwater.log.writeback.bytes. Unless it is 0, StartWriteback must be set.
	WritebackBytes int64
	StartWriteback func(f vfs.File, from, to int64) error

	Cleaner         CleanerOptions
	DirFailed       func(d *storage.Dir, err error)
	PartitionFailed func(d *storage.Dir, p kafka.TopicPartition, err error)
	// SegmentsDeleted, if not nil, is called after retention has shortened a log.
	SegmentsDeleted func(kafka.TopicPartition)
}

// tick is how often each directory is checked for pending work. Flushes for flush.ms and removals
// can be late by this much.
const tick = time.Second

// Loop does the background work for all log directories.
type Loop struct {
	o    Options
	list atomic.Pointer[[]*dirLoop] // see dirs

	stop chan struct{}
	done sync.WaitGroup

	threads atomic.Int32 // current value of RecoveryThreads
	clean   cleaners
	scrub   scrubbing

	mu      sync.Mutex
	started bool
	stopped bool
}

// dirLoop does the work for one directory.
type dirLoop struct {
	*Loop
	dir  *storage.Dir
	wake chan struct{} // wakes sync when a segment has rolled or the directory has failed

	mu       sync.Mutex
	removals []removal // deleted partitions
	failed   bool      // DirFailed was called
	released bool      // DirFailed has returned
	// refused is nil unless the directory is between Recover and Adopt. It then takes the place of
	// the callbacks.
	refused map[kafka.TopicPartition]error
}

type removal struct {
	name string
	due  time.Time
}

// New returns a Loop. It is idle until Load or Start.
func New(o Options) *Loop {
	byDefault := func(d *time.Duration, kafkas time.Duration) {
		if *d <= 0 {
			*d = kafkas
		}
	}
	byDefault(&o.InitialDelay, 30*time.Second)
	byDefault(&o.RetentionCheck, 5*time.Minute)
	byDefault(&o.RecoveryPointCheckpoint, time.Minute)
	byDefault(&o.StartOffsetCheckpoint, time.Minute)
	byDefault(&o.HighWatermarkCheckpoint, 5*time.Second)
	byDefault(&o.ProducerExpirationCheck, 10*time.Minute)
	byDefault(&o.DeletedPartitionDelay, time.Minute)
	if o.RecoveryThreads <= 0 {
		o.RecoveryThreads = 2
	}
	if o.DirFailed == nil {
		o.DirFailed = func(*storage.Dir, error) {}
	}
	if o.PartitionFailed == nil {
		o.PartitionFailed = func(*storage.Dir, kafka.TopicPartition, error) {}
	}
	l := &Loop{o: o, stop: make(chan struct{})}
	l.SetRecoveryThreads(o.RecoveryThreads)
	o.Cleaner.setDefaults()
	l.clean = cleaners{
		options: o.Cleaner, busy: map[*storage.Log]bool{}, aside: map[*storage.Log]error{},
		postponed: map[*storage.Log]time.Time{}, last: map[int]lastClean{},
	}
	var dirs []*dirLoop
	for _, d := range o.Dirs {
		dirs = append(dirs, l.newDirLoop(d))
	}
	l.list.Store(&dirs)
	return l
}

func (l *Loop) newDirLoop(d *storage.Dir) *dirLoop {
	dl := &dirLoop{Loop: l, dir: d, wake: make(chan struct{}, 1)}
	d.NotifyFailure(dl.wakeUp)
	return dl
}

// dirs returns the current directories. Adopt replaces the list.
func (l *Loop) dirs() []*dirLoop { return *l.list.Load() }

// SetRecoveryThreads changes how many logs of a directory are opened or closed concurrently. It
// takes effect at the next Load or Close.
func (l *Loop) SetRecoveryThreads(n int) { l.threads.Store(int32(max(n, 1))) }

// Start starts the goroutines.
func (l *Loop) Start() {
	l.clean.changing.Lock()
	defer l.clean.changing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.started || l.stopped {
		return
	}
	l.started = true
	for _, d := range l.dirs() {
		d.start()
	}
	l.startCleaners()
}

func (d *dirLoop) start() {
	d.done.Go(d.sync)
	d.done.Go(d.tendJournal)
	d.done.Go(d.keep)
	d.done.Go(d.reportGaps)
	d.done.Go(d.checkpoint)
	d.done.Go(d.prepareRolls)
	d.done.Go(d.writeAgain)
	d.done.Go(d.writeEpochs)
	if d.o.SyncInterval > 0 {
		d.done.Go(d.syncPeriodically)
	}
	if d.o.WritebackBytes > 0 {
		d.done.Go(d.writeBack)
	}
}

// Stop stops the goroutines and waits until they have exited. It may be called more than once.
func (l *Loop) Stop() {
	l.mu.Lock()
	if !l.stopped {
		l.stopped = true
		close(l.stop)
	}
	l.mu.Unlock()
	l.clean.changing.Lock()
	l.stopCleaners()
	l.clean.changing.Unlock()
	l.done.Wait()
}

// Close stops the background work, closes all logs, several at a time, writes the checkpoints, and
// unlocks the directories. In directories without a failure it also writes the clean-shutdown mark
// with the broker epoch.
func (l *Loop) Close(epoch kafka.BrokerEpoch) error {
	l.Stop()
	errs := make([]error, len(l.dirs()))
	var wg sync.WaitGroup
	for i, d := range l.dirs() {
		wg.Go(func() { errs[i] = d.close(epoch) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (d *dirLoop) close(epoch kafka.BrokerEpoch) error {
	d.mu.Lock()
	offline := d.failed
	d.mu.Unlock()
	if offline {
		return d.dir.Abandon() // the failure was already reported
	}
	all, failed := d.dir.Syncer().CanSyncAll()
	if failed != nil {
		return errors.Join(failed, d.dir.Abandon())
	}
	closeLog := (*storage.Log).Close
	if all {
		closeLog = (*storage.Log).CloseUnsynced
	}
	logs, work := d.dir.LogsAndFutures(), make(chan *storage.Log)
	var wg sync.WaitGroup
	var mu sync.Mutex // guards failed
	for range min(int(d.threads.Load()), len(logs)) {
		wg.Go(func() {
			for log := range work {
				if err := closeLog(log); err != nil {
					mu.Lock()
					failed = errors.Join(failed, fmt.Errorf("close log %v: %w", log.Partition(), err))
					mu.Unlock()
				}
			}
		})
	}
	for _, log := range logs {
		work <- log
	}
	close(work)
	wg.Wait()
	if all {
		failed = errors.Join(failed, d.dir.Syncer().SyncClosed())
	}
	if err := d.dir.Corruption(); err != nil && failed == nil {
		d.o.Log.Warn("not marking shutdown as clean; the next start will check all logs", "dir", d.dir.Path(), "error", err)
	}
	return d.dir.Finish(epoch, failed)
}

// Rolled requests a sync of a segment that has just been completed (storage.Appended.Rolled). It
// doesn't block.
func (l *Loop) Rolled(log *storage.Log) {
	for _, d := range l.dirs() {
		if d.dir == log.Dir() {
			d.wakeUp()
		}
	}
}

// wakeUp wakes the sync goroutine without blocking.
func (d *dirLoop) wakeUp() {
	select {
	case d.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// RemovePartition removes a partition directory after delay. Its name must end in -delete.
func (l *Loop) RemovePartition(dir *storage.Dir, name string, delay time.Duration) {
	for _, d := range l.dirs() {
		if d.dir == dir {
			d.remove(name, delay)
		}
	}
}

func (d *dirLoop) remove(name string, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removals = append(d.removals, removal{name, time.Now().Add(delay)})
}

// stopping reports whether Stop was called. It is checked during long rounds so that they end
// early.
func (l *Loop) stopping() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// reportFailure reports whether the directory is offline. The first time, it also logs the error
// and calls DirFailed.
func (d *dirLoop) reportFailure() bool {
	err := d.dir.Err()
	if err == nil {
		return false
	}
	d.mu.Lock()
	alreadyFailed := d.failed || d.refused != nil
	d.failed = true
	d.mu.Unlock()
	if !alreadyFailed {
		log := d.o.Log.With("dir", d.dir.Path(), "partitions", len(d.dir.Logs()), "error", err)
		if fix := vfs.PermissionAdvice(d.dir.Path(), err); fix != "" {
			log.Error("log directory failed and its partitions are offline; the node may not use one of its files",
				"fix", fix+"; then start the node, or run highwater revive-dir if it still runs")
		} else {
			log.Error("log directory failed and its partitions are offline; repair or replace the disk, and run highwater revive-dir")
		}
		d.o.DirFailed(d.dir, err)
		d.mu.Lock()
		d.released = true
		d.mu.Unlock()
	}
	return true
}

// sync is the goroutine that flushes logs, either because a segment has rolled or because flush.ms
// has passed.
func (d *dirLoop) sync() {
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-d.stop:
			return
		case <-d.wake:
		case <-t.C:
		}
		if d.reportFailure() {
			return
		}
		now := time.Now()
		for _, log := range d.dir.PendingWork().FlushDue(now) {
			if d.stopping() {
				return
			}
			if err := log.FlushAt(now); err != nil && !errors.Is(err, storage.ErrClosed) {
				d.o.Log.Error("could not sync log", "partition", log.Partition(), "error", err)
			}
		}
	}
}

// keep is the goroutine that deletes old data. It applies retention, removes deleted files after
// their delay, and expires idle producers.
func (d *dirLoop) keep() {
	t := time.NewTicker(tick)
	defer t.Stop()
	began := time.Now()
	retention, producers := began.Add(min(d.o.InitialDelay, d.o.RetentionCheck)), began.Add(d.o.ProducerExpirationCheck)
	var retained time.Time
	for {
		select {
		case <-d.stop:
			return
		case <-t.C:
		}
		if d.dir.Err() != nil {
			return
		}
		now := time.Now()
		full := d.dir.Space().Full()
		dueForSpace := full && now.Sub(retained) >= fullRetentionCheck
		if !now.Before(retention) || dueForSpace {
			retained, retention = now, now.Add(d.o.RetentionCheck)
			d.retain(now)
		}
		if !now.Before(producers) {
			producers = now.Add(d.o.ProducerExpirationCheck)
			for _, log := range d.dir.Logs() {
				log.ExpireProducers(now)
			}
		}
		if full {
			// No reader needs the delay: it keeps its file open, or tries the current segments.
			now = now.Add(afterAnyDelay)
		}
		d.removeDue(now)
		d.giveUpKept()
		for _, n := range d.dir.TakeNotes() {
			d.o.Log.Warn(n.Text, n.Args...)
		}
	}
}

// prepareRolls is the goroutine that prepares first rolls. It may have to wait for space, so it
// can't be the one that frees it.
func (d *dirLoop) prepareRolls() {
	t := time.NewTicker(tick)
	defer t.Stop()
	for d.dir.Err() == nil {
		select {
		case <-d.stop:
			return
		case <-t.C:
		}
		for _, log := range d.dir.PendingWork().RollsNear() {
			if d.stopping() || d.dir.Space().Full() {
				break
			}
			if err := log.PrepareRoll(); err != nil {
				d.o.Log.Error("could not sync log", "partition", log.Partition(), "error", err)
			}
		}
	}
}

// retain applies retention to every log.
func (d *dirLoop) retain(now time.Time) {
	for _, log := range d.dir.Logs() {
		if d.stopping() || d.dir.Err() != nil {
			return
		}
		deleted, err := log.DeleteOldSegments(now)
		if len(deleted) > 0 && d.o.SegmentsDeleted != nil {
			d.o.SegmentsDeleted(log.Partition())
		}
		for _, s := range deleted {
			d.o.Log.Info("deleted segment", "partition", log.Partition(), "baseOffset", s.BaseOffset, "size", s.Size, "reason", s.Reason)
		}
		if err != nil && !errors.Is(err, storage.ErrClosed) && !errors.Is(err, storage.ErrFailed) {
			d.o.Log.Error("could not delete old segments", "partition", log.Partition(), "error", err)
		}
	}
}

// reportGaps is the goroutine that checks once, after startup, whether records are missing in the
// middle of a log. It reads the end of every segment, which can take a while on a slow disk with
// many segments. It begins at once, because the replicas may lead soon.
func (d *dirLoop) reportGaps() {
	for _, log := range d.dir.Logs() {
		if d.stopping() || d.dir.Err() != nil {
			return
		}
		gaps, err := log.Health().Adopt()
		if err != nil && !errors.Is(err, storage.ErrClosed) {
			d.o.Log.Error("could not check log for gaps", "partition", log.Partition(), "error", err)
		}
		for _, g := range gaps[:min(len(gaps), maxGaps)] {
			d.o.Log.Warn("log has a gap, possibly because a file was deleted; consumers wait until a repair has copied the missing offsets. "+
				"If no other replica has them, consumers skip them; restore the file from a backup while the node is stopped", "partition", log.Partition(), "firstMissing", g.First, "lastMissing", g.Last, "after", g.Before, "before", g.After, "gaps", len(gaps))
		}
	}
	d.learnTimestamps()
}

// maxGaps limits the number of gaps that are logged per log.
const maxGaps = 10

// removeDue removes the deleted segments and partitions that are past their delay.
func (d *dirLoop) removeDue(now time.Time) {
	for _, log := range d.dir.PendingWork().RemovalDue(now) {
		if _, err := log.RemoveDeleted(now); err != nil && !errors.Is(err, storage.ErrClosed) {
			d.o.Log.Error("could not remove deleted segment", "partition", log.Partition(), "error", err)
		}
	}
	d.mu.Lock()
	var due []string
	kept := d.removals[:0]
	for _, r := range d.removals {
		if r.due.After(now) {
			kept = append(kept, r)
		} else {
			due = append(due, r.name)
		}
	}
	d.removals = kept
	d.mu.Unlock()
	for _, name := range due {
		if d.stopping() {
			return // the next start removes the rest
		}
		if err := d.dir.RemovePartition(name); err != nil {
			d.o.Log.Error("could not remove deleted partition", "name", name, "error", err)
			continue
		}
		d.o.Log.Info("removed deleted partition", "dir", d.dir.Path(), "name", name)
	}
}

// checkpoint is the goroutine that writes the checkpoint files.
func (d *dirLoop) checkpoint() {
	hw := time.NewTicker(d.o.HighWatermarkCheckpoint)
	defer hw.Stop()
	recovery := time.NewTicker(d.o.RecoveryPointCheckpoint)
	defer recovery.Stop()
	start := time.NewTicker(d.o.StartOffsetCheckpoint)
	defer start.Stop()
	for {
		var err error
		select {
		case <-d.stop:
			return
		case <-hw.C:
			if !d.exhausted() {
				err = d.dir.Checkpoints().WriteMovedHighWatermarks()
			}
		case <-recovery.C:
			if !d.exhausted() {
				err = d.dir.Checkpoints().WriteRecoveryPoints()
			}
		case <-start.C:
			err = d.dir.Checkpoints().WriteStartOffsets()
		}
		if err != nil {
			return // the directory is offline; sync reports it
		}
	}
}
