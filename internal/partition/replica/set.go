package replica

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/partition/placement"
	"github.com/highwater/highwater/internal/partition/replication"
)

// TopicConfig is the part of a topic's effective configuration that a replica needs.
type TopicConfig struct {
	Log    storage.Config
	MinISR kafka.MinISR

	LeaderThrottled   Throttled // leader.replication.throttled.replicas
	FollowerThrottled Throttled // follower.replication.throttled.replicas
}

// Options configures a Set. Its functions may be called while Set.mu is held, so they must return
// quickly and must not call the Set.
type Options struct {
	ID kafka.BrokerID
	// Dirs contains the log directories that could be opened. A new replica is placed in the one
	// with the fewest logs among those that aren't nearly full, or in the first of several such
	// directories. Set.Dirs has the current list.
	Dirs     []*Dir
	LostDirs []string      // absolute paths of the log directories that could not be opened
	LagMax   time.Duration // replica.lag.time.max.ms
	Session  time.Duration // broker.session.timeout.ms
	// CrashedAt is the end of the metadata log when the last process crashed, or else 0.
	CrashedAt kafka.Offset

	// Config returns the effective configuration of a topic in an image.
	Config func(image *metadata.Image, topic string) TopicConfig
	// Alter sends an ISR change to the controller, and must pass the response to Replica.Altered.
	// It is called without holding any lock.
	Alter func(*Replica, *replication.ISRChange)
	// Replaceable reports whether the controller may have elected another leader. The replica's
	// lock is held during the call. Nil means never.
	Replaceable func(*replication.Leader) bool
	// Following is called when a replica's leader or leader epoch has changed, or when it has
	// stopped following. Replica.Position returns the new state. The replica's lock isn't held
	// during the call. Nil means that nothing is fetched.
	// It is also called when the metadata changes SyncState.CatchingUp.
	Following func(*Replica)
	// Failed is called when a replica goes offline because of its log. The replica's lock is held
	// during the call.
	Failed func(*Replica, error)
	// Assigned is called when a replica is, or will be, in a different directory than the one in
	// the metadata. This must be reported to the controller. accepted, if not nil, must be called
	// without a lock once the controller has committed the directory.
	Assigned func(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func())
	// AssignedSameLog, if not nil, replaces Assigned for a replica that was reported as lost only
	// to get another leader.
	AssignedSameLog func(p kafka.TopicIDPartition, dir kafka.DirectoryID)
	// LogEnds, if not nil, gets the field extension.LogEnds for all further heartbeats.
	LogEnds func(report []byte)
	// Damaged does the same with extension.DamagedReplicas.
	Damaged func(report []byte)
	// Prepared, if not nil, gets the field extension.Prepared for all further heartbeats. A
	// replica's lock may be held during the call.
	Prepared func(note []byte)
	// ElectionWait returns highwater.election.wait.ms. Nil means the default.
	ElectionWait func() time.Duration
	// Moving is called when there is work for Replica.Move. It must not block.
	Moving func(*Replica)
	// Moved, if not nil, is called after a replica has moved between two log directories.
	Moved func(p kafka.TopicPartition, from, to string)
	// Cordoned reports whether the log directory at path accepts no new replicas
	// (cordoned.log.dirs). Nil means that no directory is cordoned.
	Cordoned func(path string) bool
	// Rolled is called without a lock when a log has started a new segment. The previous segment
	// should then be synced.
	Rolled func(*storage.Log)
	// Sync is called without a lock when leaders need a sync. It must not keep
	// the slice, and must pass the leaders to SyncLeaders soon.
	Sync func(leaders []*Replica)
	// StoreStart is called without the replica's lock when somebody waits for its log start offset
	// to be stored. It must pass the replica to StoreStarts soon.
	StoreStart func(*Replica)
	// Parallel calls f with 0 to n-1, possibly at the same time, and waits. Nil means in turn.
	Parallel func(n int, f func(int))
	// Detach calls f on another goroutine, and waits for it for at most the given time. If it is
	// nil, no replica counts as stalled; see stall.go. Otherwise Now must be set too.
	Detach func(patience time.Duration, f func())
	Now    func() time.Time
	// Removed is called after a partition directory was renamed to …-delete. The directory must be
	// removed after delay.
	Removed func(d *storage.Dir, name string, delay time.Duration)
	// Note reports a message for the operator, such as a partition that was set aside or a log that
	// couldn't be created.
	Note func(msg string, partition kafka.TopicPartition, err error)
	// Unique returns 16 random bytes for the new names of renamed directories.
	Unique func() [16]byte
	// AwaitsReports reports whether a recovered quorum has yet to elect a partition's first leader.
	// Nil means never.
	AwaitsReports func(*metadata.Image, *metadata.Partition) bool
	// HoldsDeletions reports whether the metadata may be too old to erase kept logs. It may depend
	// only on the configs of brokers. May be nil.
	HoldsDeletions func(*metadata.Image) bool
	// Remote is nil unless the broker has tiered storage.
	Remote Remote
	// Withheld reports whether this broker of a primary must not serve clients. May be nil.
	Withheld func(*pair.State) bool
	// Count turns on the counters in Stats.
	Count bool
}

// Set contains all replicas of this broker. A lookup holds a read lock for a few nanoseconds.
type Set struct {
	opts          Options
	dirs          *placement.Dirs
	image         atomic.Pointer[metadata.Image]
	racks         atomic.Pointer[kafka.RackRule] // of image
	pairing       atomic.Pointer[pairing]
	lostBrokers   atomic.Pointer[[]kafka.BrokerID] // see ApplyLiveness; may be nil
	silentBrokers atomic.Pointer[[]kafka.BrokerID] // likewise

	leaderThrottle, followerThrottle, replacementThrottle Throttle
	failures                                              failures
	handover                                              handover

	// changing is held during every change to the existing replicas or their directories, whether
	// caused by metadata, by a move between directories, or by a failed directory. Files and
	// directories may be created while it is held. It is acquired before mu. It guards the
	// fields up to mu, and is held for the calls that change dirs.
	changing   sync.Mutex
	ledger     candidacy.Ledger
	leaderless candidacy.Leaderless
	incomplete incompleteNotes
	unreported map[*Replica]bool      // see earlier_end.go
	claims     []kafka.TopicPartition // see claims.go
	removals   []*removal             // see stall.go
	starting   bool                   // true while Start or Revive runs
	releaseDue bool                   // releaseKept may have work

	mu     sync.RWMutex // guards the fields below, and the topics in the maps
	byName map[string]*topic
	byID   map[kafka.TopicID]*topic
	// removedCounts is the sum of the counters of the topics that are no longer here.
	removedCounts Counts

	active  activeTopics // has its own lock
	damaged damageReport // likewise
	traffic rates.Table  // likewise
}

type topic struct {
	name       string
	id         kafka.TopicID
	partitions []*Replica // by number; nil if this broker has no replica
	counters   counters
}

// NewSet returns an empty set.
func NewSet(o Options) *Set {
	s := &Set{opts: o, byName: make(map[string]*topic), byID: make(map[kafka.TopicID]*topic), unreported: map[*Replica]bool{}}
	s.dirs = placement.New(placement.Options{
		ID: o.ID, Open: o.Dirs, Lost: o.LostDirs,
		Cordoned: o.Cordoned, TakesChanges: s.takesChanges, Removed: o.Removed, Note: o.Note, Unique: o.Unique,
	})
	s.pairing.Store(new(pairing))
	s.setImage(metadata.Empty())
	return s
}

// Image returns the metadata image last passed to Start or Apply.
func (s *Set) Image() *metadata.Image { return s.image.Load() }

// broker implements replication.Cluster with the latest image.
func (s *Set) broker(id kafka.BrokerID) (replication.Broker, bool) {
	b := s.image.Load().Broker(id)
	if b == nil {
		return replication.Broker{}, false
	}
	return replication.Broker{Epoch: b.Epoch, Fenced: b.Fenced, ControlledShutdown: b.ShuttingDown}, true
}

// Broken records that a partition's files failed their check.
func (s *Set) Broken(p kafka.TopicPartition, err error) { s.dirs.MarkBroken(p, err) }

// offlineErr returns the error for clients if a partition has no log in service, or nil.
func (s *Set) offlineErr(p kafka.TopicPartition) error {
	broken, absent := s.dirs.WhyOffline(p)
	if err := cmp.Or(broken, absent); err != nil {
		return kerr.KafkaStorageError.With("Partition %v is offline: %v", p, err)
	}
	return nil
}

// Lookup returns a replica by topic name. The error is UNKNOWN_TOPIC_OR_PARTITION if the partition
// doesn't exist, NOT_LEADER_OR_FOLLOWER if it has no replica on this broker, and
// KAFKA_STORAGE_ERROR if the replica should be here but is offline.
func (s *Set) Lookup(name string, partition int32) (*Replica, error) {
	s.mu.RLock()
	r := s.byName[name].get(partition)
	s.mu.RUnlock()
	if r != nil {
		return r, nil
	}
	if t := s.Image().Topic(name); t != nil && t.Has(partition) {
		if err := s.offlineErr(kafka.TopicPartition{Topic: name, Partition: partition}); err != nil {
			return nil, err
		}
		return nil, kerr.NotLeaderOrFollower
	}
	return nil, kerr.UnknownTopicOrPartition
}

// LookupID returns a replica by topic id. Its errors are those of Lookup and UNKNOWN_TOPIC_ID.
func (s *Set) LookupID(id kafka.TopicID, partition int32) (*Replica, error) {
	s.mu.RLock()
	r := s.byID[id].get(partition)
	s.mu.RUnlock()
	if r != nil {
		return r, nil
	}
	t := s.Image().TopicByID(id)
	switch {
	case t == nil:
		return nil, kerr.UnknownTopicID
	case t.Has(partition):
		if err := s.offlineErr(kafka.TopicPartition{Topic: t.Name, Partition: partition}); err != nil {
			return nil, err
		}
		return nil, kerr.NotLeaderOrFollower
	}
	return nil, kerr.UnknownTopicOrPartition
}

// Intern converts a topic name to a string. It doesn't allocate if the topic has a replica on this
// broker.
func (s *Set) Intern(name []byte) string {
	s.mu.RLock()
	t := s.byName[string(name)]
	s.mu.RUnlock()
	if t != nil {
		return t.name
	}
	return string(name)
}

func (t *topic) get(partition int32) *Replica {
	if t == nil || partition < 0 || int(partition) >= len(t.partitions) {
		return nil
	}
	return t.partitions[partition]
}

// All returns the replicas in no particular order.
func (s *Set) All() []*Replica {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []*Replica
	for _, t := range s.byName {
		for _, r := range t.partitions {
			if r != nil {
				all = append(all, r)
			}
		}
	}
	return all
}

// Names returns the sorted names of the topics with a replica on this broker.
func (s *Set) Names() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	names := make([]string, 0, len(s.byName))
	for name := range s.byName {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
