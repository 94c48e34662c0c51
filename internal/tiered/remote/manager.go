package remote

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/readcache"
)

// Options configures a Manager. All functions may be called concurrently.
type Options struct {
	ID         kafka.BrokerID
	Replicas   func() *replica.Set
	Config     func() *config.Broker
	Store      tiered.Store
	Reads      ReadOptions
	MaxCopiers int // the uploads that the memory allows at a time; 0 means no limit
	Topic      Topic
	Partitions int32 // of Topic
	// AwaitMetadata waits until Replicas has all metadata that was committed before the call.
	AwaitMetadata func(context.Context) error
	// HoldsDeletions reports whether nothing may be deleted, as when the metadata may be too old.
	HoldsDeletions func(*metadata.Image) bool
	// NeverDeletes is set if HoldsDeletions always holds. Such a broker writes no heartbeats, so it
	// can't take the bucket from its original.
	NeverDeletes bool
	Cluster      func() string // returns its ID
	// MetadataTime returns the timestamp of a batch in the local metadata log, or 0 without it.
	MetadataTime func(kafka.Offset) int64
	// OfOriginal reports whether a segment belongs to the cluster that this one was restored from.
	// It gets the leader epoch of the partition here, and may be nil.
	OfOriginal func(segment kafka.UUID, leader kafka.LeaderEpoch) bool
	// RecoveryEpochStep is by how much a recovery raises the epoch of the quorum.
	RecoveryEpochStep kafka.LeaderEpoch

	Go         func(func(context.Context)) // must not wait for the function
	Sleep      func(context.Context, time.Duration) error
	Await      readcache.Await
	Now        func() time.Time
	NewID      func() kafka.UUID
	Info, Warn func(msg string, args ...any)
}

// copiers returns the number of uploads at a time.
func (o *Options) copiers() int {
	threads := o.Config().RemoteLogManagerCopierThreadPoolSize()
	if o.MaxCopiers > 0 {
		return min(threads, o.MaxCopiers)
	}
	return threads
}

// Manager does the work for all tiered partitions of a broker. It implements replica.Remote.
type Manager struct {
	o       Options
	shards  []*shard
	woken   atomic.Bool
	planned time.Time       // only Tick uses it
	noted   *metadata.Image // likewise; see noteUploadEpochs

	copiers, deleters     pool
	confirmers            pool
	comparers             pool // producers wait for these, so they don't queue behind read-backs
	copyQuota, fetchQuota limiter
	copiesBack            atomic.Bool // a copy from the store is running under the fetchQuota
	consumers, repairs    *readers
	followers, searches   *downloads
	skipReads             cache[kafka.TopicIDPartition, readRow]
	source                source
	meters                meters

	mu     sync.Mutex // guards the fields below, and those of each task
	tasks  map[*replica.Replica]*task
	warned map[string]time.Time
	owning owning
	// ownerUnreadable is set while the shard with the Ownership keeps failing.
	ownerUnreadable error
}

// task is the state of one tiered replica.
type task struct {
	replica *replica.Replica
	id      tiered.Partition

	copying, deleting bool
	forking           bool
	confirmations     confirmations
	losses            losses
	ending            ending
	comparison        *comparison // may be nil
	findings          tieredmsg.Findings
	prefixFailure     prefixFailure
	failures          int       // of uploads, in a row
	retry             time.Time // no upload begins earlier
	waiting           time.Time // since when an upload is due without one finishing, or zero
	stats             PartitionStats
}

// New returns a Manager. It does nothing until Tick is called.
func New(o Options) *Manager {
	m := &Manager{o: o, warned: map[string]time.Time{}}
	for n := range o.Partitions {
		m.shards = append(m.shards, newShard(m, n))
	}
	m.copiers.start, m.copiers.size = o.Go, o.copiers
	m.deleters.start, m.deleters.size = o.Go, func() int { return o.Config().RemoteLogManagerExpirationThreadPoolSize() }
	m.confirmers.start, m.confirmers.size = o.Go, m.deleters.size
	m.comparers.start, m.comparers.size = o.Go, m.deleters.size
	m.copyQuota.limit, m.fetchQuota.limit = copyLimit, fetchLimit
	m.source.store = watchedStore{o.Store, m.downloadFailed}
	m.consumers, m.repairs = newReaders(&m.o, m.source.store, o.Reads), newReaders(&m.o, m.source.store, o.Reads.forRepairs())
	m.followers, m.searches = newDownloads(&m.o), newDownloads(&m.o)
	return m
}

// Close frees the records that were kept for readers. Call it after the work has ended.
func (m *Manager) Close() {
	m.consumers.close()
	m.repairs.close()
}

// Wake makes the next Tick begin a round. Call it when a tiered replica has changed its role.
func (m *Manager) Wake() { m.woken.Store(true) }

const (
	// TickInterval is how often Tick should be called.
	TickInterval = 100 * time.Millisecond
	// hurriedRound is the pause between rounds after Wake, and on a full disk. It is a guess.
	hurriedRound = time.Second
)

// Tick begins the work that is due.
func (m *Manager) Tick() {
	now := m.o.Now()
	m.consumers.tick(now)
	m.repairs.tick(now)
	m.followers.tick(now)
	m.searches.tick(now)
	if !m.o.Replicas().Serving() { // in a pair of clusters, only the primary can use its catalogue
		return
	}
	if m.noted != m.o.Replicas().Image() {
		m.noteUploadEpochs()
	}
	pause := m.o.Config().RemoteLogManagerTaskInterval()
	if m.woken.Load() || slices.ContainsFunc(m.o.Replicas().Dirs(), func(d *replica.Dir) bool { return d.Space().Full() }) {
		pause = min(pause, hurriedRound)
	}
	if now.Sub(m.planned).Abs() < pause {
		return
	}
	m.planned = now
	m.woken.Store(false)
	byShard := m.plan(now)
	m.noteUploadEpochs() // for the new tasks
	for n, tasks := range byShard {
		for _, t := range tasks {
			m.compareWithStore(t)
		}
		switch s := m.shards[n]; {
		case len(tasks) == 0 && !s.sweeps() && !s.hasOwnership():
			s.unload()
		case s.inRound.Swap(true):
			m.Wake()
		default:
			m.o.Go(func(ctx context.Context) {
				defer s.inRound.Store(false)
				m.round(ctx, s, tasks)
			})
		}
	}
}

// plan returns the tasks of each shard.
func (m *Manager) plan(now time.Time) [][]*task {
	replicas := m.o.Replicas().All()
	m.meters.keepTopics(m.o.Replicas().Image())
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.warned, func(_ string, at time.Time) bool { return now.Sub(at).Abs() > time.Minute })
	tasks, byShard := map[*replica.Replica]*task{}, make([][]*task, len(m.shards))
	for _, r := range replicas {
		if log := r.Log(); log.Tier().On() || log.Config().Tier.WasOn || log.Config().Tier.Mode == storage.TierDeleted {
			t := m.tasks[r]
			if t == nil {
				t = &task{replica: r, id: partitionOf(r.Partition(), r.TopicID())}
			}
			n := m.shardOf(t.id).number
			tasks[r], byShard[n] = t, append(byShard[n], t)
		}
	}
	m.tasks = tasks
	for _, tasks := range byShard {
		slices.SortFunc(tasks, func(a, b *task) int { return a.id.Compare(b.id) })
	}
	return byShard
}

func partitionOf(p kafka.TopicPartition, id kafka.TopicID) tiered.Partition {
	return tiered.Partition{Topic: p.Topic, TopicID: id, Index: p.Partition}
}

func (m *Manager) shardOf(p tiered.Partition) *shard {
	return m.shards[tiered.CatalogPartition(p, m.o.Partitions)]
}

func (m *Manager) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// warn logs a failure, about once a minute for each message and topic. It leaves out those that
// only mean that the replica or the broker has moved on.
func (m *Manager) warn(msg string, p tiered.Partition, err error) {
	if err == nil || superseded(err) {
		return
	}
	known := false
	m.locked(func() {
		if _, known = m.warned[msg+p.Topic]; !known {
			m.warned[msg+p.Topic] = m.o.Now()
		}
	})
	if !known {
		m.o.Warn(msg, "partition", p.String(), "error", err)
	}
}

func superseded(err error) bool {
	return errors.Is(err, storage.ErrChanged) || errors.Is(err, storage.ErrClosed) || errors.Is(err, context.Canceled)
}
