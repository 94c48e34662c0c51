package assembly

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/node/logdirs"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// Disk is a broker's log directories, with the background work on them. replica.Options describes
// the methods after Dirs. None of them may block.
type Disk interface {
	// Dirs returns the open directories, and the paths of those that could not be opened.
	Dirs() (open []*replica.Dir, lost []string)
	Cordoned(path string) bool
	Sync(leaders []*replica.Replica)
	StoreStart(*replica.Replica)
	Rolled(*storage.Log)
	Moving(*replica.Replica)
	Removed(d *storage.Dir, name string, delay time.Duration)
	Failed(*replica.Replica, error)
}

// Clock is all that differs between two runs with the same input: time, chance and threads.
type Clock struct {
	Now    func() time.Time
	Unique func() [16]byte
	// These are nil in a single thread; see replica.Options.
	Parallel func(n int, f func(int))
	Detach   func(patience time.Duration, f func())
}

// Network reaches the active controller and the other brokers. None of its methods may block.
type Network interface {
	// Ask sends a request to the active controller.
	Ask(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))
	ProducerID(done func(kafka.ProducerID, error))
	// DiscardProducerIDs gives up the unused IDs below first.
	DiscardProducerIDs(first kafka.ProducerID)

	// replica.Options describes the rest.
	Alter(*replica.Replica, *replication.ISRChange)
	Replaceable(*replication.Leader) bool
	Following(*replica.Replica)
	Assigned(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func())
	AssignedSameLog(p kafka.TopicIDPartition, dir kafka.DirectoryID)
	LogEnds(report []byte)
	Damaged(report []byte)
	Prepared(note []byte)
}

// Standby is a broker's part in a pair of clusters; see package standbyagent.
type Standby interface {
	api.Pair
	scrub.Primary
	Apply(image *metadata.Image, changed bool)
	Withheld(*pair.State) bool
}

// Logger is the part of slog.Logger that a Broker uses.
type Logger interface {
	Info(msg string, args ...any)
	Warn(msg string, args ...any)
}

// Options has the parts of a broker other than its disk, clock and network.
type Options struct {
	ID        kafka.BrokerID
	ClusterID string
	Config    func() *config.Broker
	Image     func() *metadata.Image // the one that answers clients
	Log       Logger
	Standby   Standby // nil if the broker can't be in a pair
	// RoleChanged is called after a replica has got another leader or epoch. It starts and stops
	// coordinators and uploads.
	RoleChanged func(*replica.Replica)
	// SegmentBytes, if not 0, is the size of all segments. No config of a broker allows small ones.
	SegmentBytes int32
	// SessionBytes is api.SessionMemory.Limit.
	SessionBytes int64
}

// Broker connects a broker's replicas to its other parts. Call Registered and CreateReplicas, open
// the logs, and call Start. Then call Apply with each further image. These calls must not overlap.
type Broker struct {
	disk     Disk
	clock    Clock
	network  Network
	o        Options
	replicas *replica.Set
	run      logdirs.Run

	sessionMemory api.SessionMemory

	mu       sync.Mutex
	sessions []*api.Sessions // of all listeners, also those that were removed
}

// New returns a broker without replicas. It calls nothing yet.
func New(disk Disk, clock Clock, network Network, o Options) *Broker {
	return &Broker{disk: disk, clock: clock, network: network, o: o}
}

// Registered notes the broker's epoch in its log directories, for the registration after a crash.
func (b *Broker) Registered(epoch kafka.BrokerEpoch) {
	dirs, lost := b.disk.Dirs()
	b.run.Begin(dirs, lost, epoch, b.o.Config())
}

// CreateReplicas returns the broker's empty set of replicas. tier is nil without tiered storage.
// count turns on the counters for metrics. replica.Options describes crashedAt.
func (b *Broker) CreateReplicas(tier *remote.Manager, count bool, crashedAt kafka.Offset) *replica.Set {
	c := b.o.Config()
	o := replica.Options{
		ID:             b.o.ID,
		LagMax:         c.ReplicaLagTimeMax(),
		Session:        c.BrokerSessionTimeout(),
		CrashedAt:      crashedAt,
		ElectionWait:   func() time.Duration { return b.o.Config().HighwaterElectionWait() },
		Config:         b.topicConfig,
		AwaitsReports:  controller.AwaitsReports,
		HoldsDeletions: controller.HoldsDeletions,
		Note:           b.note,
		Moved:          b.moved,
		Count:          count,

		Cordoned:   b.disk.Cordoned,
		Sync:       b.disk.Sync,
		StoreStart: b.disk.StoreStart,
		Rolled:     b.disk.Rolled,
		Moving:     b.disk.Moving,
		Removed:    b.disk.Removed,
		Failed:     b.disk.Failed,

		Now:      b.clock.Now,
		Unique:   b.clock.Unique,
		Parallel: b.clock.Parallel,

		Alter:           b.network.Alter,
		Replaceable:     b.network.Replaceable,
		Following:       b.following,
		Assigned:        b.network.Assigned,
		AssignedSameLog: b.network.AssignedSameLog,
		LogEnds:         b.network.LogEnds,
		Damaged:         b.network.Damaged,
		Prepared:        b.network.Prepared,
	}
	o.Dirs, o.LostDirs = b.disk.Dirs()
	if len(c.LogDirs) > 1 {
		o.Detach = b.clock.Detach
	}
	if tier != nil {
		o.Remote = tier
	}
	if b.o.Standby != nil {
		o.Withheld = b.o.Standby.Withheld
	}
	b.replicas = replica.NewSet(o)
	return b.replicas
}

// RecoveryConfig returns the configuration with which a log is opened.
func (b *Broker) RecoveryConfig(image *metadata.Image, tp kafka.TopicPartition) storage.Config {
	return replica.RecoveryConfig(b.topicConfig(image, tp.Topic).Log, image, tp)
}

// Start applies the first image to the open logs.
func (b *Broker) Start(image *metadata.Image) {
	b.replicas.Start(b.clock.Now(), image)
	b.replicas.ApplyHandover(image)
	if b.o.Standby != nil {
		b.o.Standby.Apply(image, true)
	}
}

// Apply applies the next image. reconfigured says that it has changed the broker's own configs,
// from which all topics inherit.
func (b *Broker) Apply(image *metadata.Image, changes *metadata.Changes, reconfigured bool) {
	now, old := b.clock.Now(), b.replicas.Image()
	wasMinISR, wasOrigin := safeguard.ClusterMinISR(old)
	minISR, origin := safeguard.ClusterMinISR(image)
	allTopics := reconfigured || minISR != wasMinISR || origin != wasOrigin
	if pair.Text(old) != pair.Text(image) {
		state := pair.Of(image)
		b.network.DiscardProducerIDs(state.FirstProducerID)
		allTopics = allTopics || !pair.Of(old).SameForLogs(state)
	}
	b.replicas.Apply(now, image, changes)
	b.replicas.ApplyHandover(image)
	if allTopics {
		for _, name := range b.replicas.Names() {
			b.replicas.Configure(now, image, name)
		}
	} else {
		for r := range changes.Configs() {
			if r.Type == metadata.ResourceTopic {
				b.replicas.Configure(now, image, r.Name)
			}
		}
	}
	if b.o.Standby != nil {
		b.o.Standby.Apply(image, !changes.Empty())
	}
}

// Review does the work that waits for time to pass. Call it about once a second after Start, from
// any goroutine.
func (b *Broker) Review(now time.Time) {
	b.replicas.Review(now)
	b.run.Review(b.o.Config())
}

// Handlers completes the handlers of one listener, and returns them. It may be called before
// CreateReplicas. sessions draws the IDs of fetch sessions.
func (b *Broker) Handlers(h *api.Broker, sessions *rand.Rand) *api.Broker {
	c := b.o.Config()
	h.ID, h.ClusterID = b.o.ID, b.o.ClusterID
	h.Image, h.Config = b.o.Image, b.o.Config
	h.Replicas = func() *replica.Set { return b.replicas }
	h.Ask, h.ProducerID = b.network.Ask, b.network.ProducerID
	h.Pair = b.o.Standby
	h.Sessions = api.NewSessions(c.MaxIncrementalFetchSessionCacheSlots(), h.Image, sessions)
	b.addSessions(h.Sessions)
	h.Limits = api.Limits{
		FetchMaxBytes:           c.FetchMaxBytes(),
		MaxRequestPartitionSize: c.MaxRequestPartitionSizeLimit(),
		AutoCreateTopicsEnable:  c.AutoCreateTopicsEnable(),
		RequestTimeout:          c.RequestTimeout(),
		RackAware:               c.ReplicaSelectorClass() == config.RackAwareReplicaSelector,
	}
	return h
}

func (b *Broker) addSessions(s *api.Sessions) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.sessions) == 0 {
		b.sessionMemory.Limit, b.sessionMemory.Followed = b.o.SessionBytes, b.followed
	}
	s.Memory = &b.sessionMemory
	b.sessions = append(b.sessions, s)
}

// followed implements api.SessionMemory.Followed. A follower that has restarted leaves its old
// sessions behind for a while, so each counts twice.
func (b *Broker) followed() (n int) {
	image := b.o.Image()
	for _, r := range b.replicas.All() {
		if t := image.Topic(r.Partition().Topic); t != nil {
			p, _ := t.Partition(r.Partition().Partition)
			n += 2 * max(len(p.Replicas)-1, 0)
		}
	}
	return n
}

// ExpireSessions closes the fetch sessions that nobody uses. Call it about once a minute, from any
// goroutine.
func (b *Broker) ExpireSessions(now time.Time) {
	b.mu.Lock()
	all := b.sessions
	b.mu.Unlock()
	for _, s := range all {
		s.Expire(now)
	}
}

func (b *Broker) topicConfig(image *metadata.Image, topic string) replica.TopicConfig {
	own := b.o.Config()
	c := TopicConfig(own, image, topic)
	if !c.Log.Durable {
		b.run.Cover(own)
	}
	c.Log.SegmentBytes = cmp.Or(b.o.SegmentBytes, c.Log.SegmentBytes)
	return c
}

func (b *Broker) following(r *replica.Replica) {
	b.network.Following(r)
	b.o.RoleChanged(r)
}

func (b *Broker) moved(tp kafka.TopicPartition, from, to string) {
	b.o.Log.Info("replica moved to another log directory", "partition", tp.String(), "from", from, "to", to)
}

func (b *Broker) note(msg string, tp kafka.TopicPartition, err error) {
	if err == nil {
		b.o.Log.Info(msg, "partition", tp.String())
		return
	}
	b.o.Log.Warn(msg, "partition", tp.String(), "error", err)
}
