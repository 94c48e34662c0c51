package group

import (
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

// Options contains a Shard's dependencies.
type Options struct {
	// Config returns the broker's current configuration, which may change while the shard is
	// running.
	Config func() *config.Broker
	// NewID returns a random id, for members without one.
	NewID func() kafka.UUID
	// Note logs an event that operators should know about, such as a rebalance. The arguments are
	// key-value pairs, as in log/slog. It may be nil.
	Note func(msg string, args ...any)
	// Warn is like Note, for an event that someone should look at.
	Warn func(msg string, args ...any)
	// Count counts n events for metrics. It may be nil.
	Count func(e Event, n int)
	// Expiring gets the commits that are about to expire. It may be nil, and must not block.
	Expiring func([]*lag.Facts)
}

// Shard coordinates the groups of one partition.
type Shard struct {
	opts      Options
	image     *metadata.Image // nil until the log is loaded
	groups    map[string]group
	offsets   offsets
	consumers consumers
	timers    coordinator.Timers[timer]
	committed committed
	watches   watches
	facts     facts

	rebalances rebalances // nil once the log is loaded
}

// timer is the key of a timer.
type timer struct {
	kind   timerKind
	group  string // "" if the timer belongs to the shard
	member string // "" if the timer belongs to the group
}

type timerKind int8

// The kinds of timers. Classic members of a consumer group have a consumer's timers.
const (
	expireOffsets timerKind = iota // per shard
	moveOffsets                    // per shard

	assignmentEnd // per group; see noteAssigned

	classicSession // per member
	classicJoin    // per group: deadline for joining
	classicSync    // per group: deadline for requesting assignments
	classicWrite   // per group: deadline for committing the assignment

	consumerSession   // per member
	consumerRebalance // per member: deadline for revoking partitions
	consumerJoin      // per classic member: deadline for rejoining
	consumerSync      // per classic member: deadline for requesting its assignment
	consumerRegex     // per group: search for the topics of its regular expressions

	shareSession        // per member
	shareInitialization // per topic, whose id is in member: wait for the share coordinators

	streamsSession   // per member
	streamsRebalance // per member: deadline for revoking tasks
	streamsDelay     // per group: wait for more members before the first assignment
)

// New returns an empty Shard. Its state must then be loaded with Replay.
func New(o Options) *Shard {
	if o.Note == nil {
		o.Note = func(string, ...any) {}
	}
	if o.Warn == nil {
		o.Warn = o.Note
	}
	s := &Shard{opts: o, groups: map[string]group{}, rebalances: rebalances{}}
	s.watches.byGroup = map[string]*watch{}
	c := &s.committed
	c.groups.Limit, c.members.Limit, c.offsets.Limit = coordinator.UsualLimit, coordinator.UsualLimit, coordinator.UsualLimit
	c.offsets.Small = true
	return s
}

// Replay applies a record; see coordinator.Shard.
func (s *Shard) Replay(r *coordinator.Record, from coordinator.Position) {
	if k, ok := r.Key.(*schema.OffsetCommitKey); ok {
		v, _ := r.Value.(*schema.OffsetCommitValue)
		s.replayOffset(k, v, from)
		return
	}
	s.offsets.last.topics = nil // the record may delete the group
	s.countRebalance(r)
	if s.rebalances != nil {
		s.rebalances.replay(r, from.LeaderEpoch)
	}
	switch k := r.Key.(type) {
	case *schema.LegacyOffsetCommitKey:
		s.replayLegacyOffset(k, r.Value, from)
	case *schema.GroupMetadataKey:
		v, _ := r.Value.(*schema.GroupMetadataValue)
		s.replayClassic(k, v)
	default:
		if !s.replayShare(r) && !s.replayStreams(r, from.Timestamp) {
			s.replayConsumer(r, from.Timestamp)
		}
	}
}

// EndTransaction commits or discards the offsets of a producer's open transaction.
func (s *Shard) EndTransaction(producer kafka.ProducerID, epoch kafka.ProducerEpoch, committed bool) {
	s.endOffsets(producer, committed)
}

// Loaded starts serving the groups loaded from the log.
func (s *Shard) Loaded(now time.Time, image *metadata.Image) coordinator.Result {
	s.image, s.watches.since = image, now
	s.consumers.newTopics = image.Provenance().Offset // topics may have been created in the meantime
	var out coordinator.Result
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		if !g.empty() {
			s.note(now, name, "loaded a group with members", "type", g.kind(), "state", g.state())
		}
		g.loaded(s, now, &out)
	}
	if begun := s.readFacts(now, true); begun != nil {
		out.Records, out.Write = append(out.Records, begun...), coordinator.Split{}
	}
	forks := pair.Index(pair.Receipt.Read(image))
	if moves := append(s.clampToForks(forks), s.settleKeptAt(forks)...); moves != nil {
		out.Records, out.Write = append(out.Records, moves...), coordinator.Split{}
	}
	if removals := s.removeInheritedMembers(now); removals != nil {
		out.Records, out.Write = append(out.Records, removals...), coordinator.Split{}
	}
	s.rebalances = nil
	s.scheduleExpiry(now)
	return out
}

// MetadataChanged makes the groups react to changed topics and partitions.
func (s *Shard) MetadataChanged(now time.Time, image *metadata.Image, changes *metadata.Changes) coordinator.Result {
	old := s.image
	s.image = image
	s.consumerMetadataChanged(now, changes)
	out := s.deleteOffsetsOfTopics(changes)
	out.Records = append(out.Records, s.forgetSharedTopics(old, changes)...)
	if begun := s.readFacts(now, false); begun != nil {
		out.Records, out.Write = append(out.Records, begun...), coordinator.Split{}
	}
	if movesOffsets(image, changes) {
		out.Records, out.Write = append(out.Records, s.settleKept()...), coordinator.Split{}
	}
	return out
}

// Tick runs the next due timer.
func (s *Shard) Tick(now time.Time) coordinator.Result { return s.timers.Tick(now) }

// Deadline returns the time at which the next timer is due.
func (s *Shard) Deadline() time.Time { return s.timers.Deadline() }

var _ coordinator.Shard = (*Shard)(nil)

// recordsByGroup returns the records for all groups, in the order of their names. It sorts only the
// few groups that have any, so records is called in any order, and must not affect other groups.
func recordsByGroup[V any](groups map[string]V, records func(string, V) []coordinator.Record) (out []coordinator.Record) {
	found := map[string][]coordinator.Record{}
	for name, g := range groups { // any order
		if r := records(name, g); len(r) > 0 {
			found[name] = r
		}
	}
	for _, name := range sortedKeys(found) {
		out = append(out, found[name]...)
	}
	return out
}
