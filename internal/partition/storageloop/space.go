package storageloop

import (
	"log/slog"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/storage"
)

// SpaceOptions configures a SpaceMonitor.
type SpaceOptions struct {
	Files *storage.Files // all directories that use it are watched
	Log   *slog.Logger
	// Freed is called after a directory has stopped being full. Calls may overlap.
	Freed func()
	// GiveUp reports whether a write that has waited this long for space in dir must fail.
	GiveUp func(dir string, waited time.Duration) bool
}

// SpaceMonitor measures the free space of a node's directories, and logs when one becomes full or
// has free space again. It is not part of Loop, because a controller has none, and because the
// goroutines of a Loop may be waiting for space.
type SpaceMonitor struct {
	o SpaceOptions
	// seen has a channel of capacity 1 for each directory, with the result of its last check. It is
	// empty while a check runs.
	seen map[*storage.Dir]chan disk.Usage

	stop chan struct{}
	done sync.WaitGroup

	mu       sync.Mutex
	lastWait map[string]time.Time
}

// NewSpaceMonitor returns a SpaceMonitor, and makes writes wait for space from now on. Call it
// before the first directory is opened.
func NewSpaceMonitor(o SpaceOptions) *SpaceMonitor {
	w := &SpaceMonitor{o: o, stop: make(chan struct{}), lastWait: map[string]time.Time{}}
	o.Files.SetSpaceWait(w.wait)
	return w
}

// Start checks all directories, which creates their reserve files, and then does so once a second.
func (w *SpaceMonitor) Start() {
	w.checkAll()
	w.await(nil)
	w.done.Go(func() {
		t := time.NewTicker(tick)
		defer t.Stop()
		for {
			select {
			case <-w.stop:
				return
			case <-t.C:
				w.checkAll()
			}
		}
	})
}

// checkPatience is how long Stop waits for a check whose disk hangs. It is a guess.
const checkPatience = 5 * time.Second

// Stop ends the checks.
func (w *SpaceMonitor) Stop() {
	close(w.stop)
	w.done.Wait()
	w.await(time.After(checkPatience))
}

// await waits until no check runs, or until late.
func (w *SpaceMonitor) await(late <-chan time.Time) {
	for _, last := range w.seen {
		select {
		case usage := <-last:
			last <- usage
		case <-late:
			return
		}
	}
}

// checkAll starts a check of each directory whose last one has ended. Each has its own goroutine,
// so that a disk that hangs holds up no other.
func (w *SpaceMonitor) checkAll() {
	seen := map[*storage.Dir]chan disk.Usage{}
	for _, d := range w.o.Files.Dirs() {
		last := w.seen[d]
		if last == nil {
			last = make(chan disk.Usage, 1)
			last <- disk.Usage{}
		}
		seen[d] = last
		select {
		case was := <-last:
			go func() { last <- w.check(d, was) }()
		default:
		}
	}
	w.seen = seen
}

func (w *SpaceMonitor) check(d *storage.Dir, was disk.Usage) disk.Usage {
	is := d.Space().Check()
	returned := is.Resumes != was.Resumes
	if !was.Full && (is.Full || returned) {
		w.o.Log.Warn("log directory is full and refuses records; enlarge the disk, delete a topic or lower its retention",
			"dir", d.Path(), "freeBytes", is.Free, "reserveBytes", is.Reserve, "resumesAtBytes", is.Resume)
	}
	if returned {
		w.o.Log.Info("log directory has room again and accepts records", "dir", d.Path(), "freeBytes", is.Free)
		is.Full = false // if it has filled up since, the next check logs that
		select {
		case <-w.stop: // Stop may have returned
		default:
			w.o.Freed()
		}
	}
	return is
}

const (
	// spacePause is the time between two attempts of a write that waits for space.
	spacePause = 50 * time.Millisecond
	// spaceQuiet is the time without a wait after which the next one is logged again.
	spaceQuiet = time.Minute
)

func (w *SpaceMonitor) wait(dir string, err error, waits int) bool {
	if w.o.GiveUp(dir, time.Duration(waits)*spacePause) {
		return false
	}
	w.mu.Lock()
	first := time.Since(w.lastWait[dir]) > spaceQuiet
	w.lastWait[dir] = time.Now()
	w.mu.Unlock()
	if first {
		w.o.Log.Error("disk has no space left, not even in the reserve file; writes wait until you free some", "dir", dir, "error", err)
	}
	time.Sleep(spacePause)
	return true
}

const (
	// fullRetentionCheck is how often a full directory applies retention, at least. It also ends
	// the wait after DeleteRecords. The value is a guess.
	fullRetentionCheck = 3 * time.Second
	// checkpointSpace is the free space below which a full directory skips the checkpoints that
	// only shorten the next start. Each would cost a piece of the reserve file. The value is a
	// guess.
	checkpointSpace = 256 << 10
	// afterAnyDelay is as long as the longest delay before a removal.
	afterAnyDelay = storage.Never
)

// exhausted reports whether the disk is too full for checkpoints that can wait.
func (d *dirLoop) exhausted() bool {
	r := d.dir.Space().Usage()
	return r.Full && r.Free < checkpointSpace
}

// giveUpKept erases the logs of deleted topics while the disk is about to be full. With
// enough space it waits for the next check, which may end the full state.
func (d *dirLoop) giveUpKept() {
	for space := d.dir.Space(); !d.stopping(); {
		erased := d.dir.Kept().GiveUpOldest()
		if erased == nil {
			return
		}
		d.o.Log.Warn("erased the kept logs of a deleted topic, because the disk is nearly full",
			"dir", d.dir.Path(), "topicId", erased[0].TopicID.String(), "first", erased[0].Name, "logs", len(erased))
		if space.Free() >= space.Usage().Resume {
			return
		}
	}
}
