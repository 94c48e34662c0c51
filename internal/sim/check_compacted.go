package sim

// This file checks the replicas of compacted logs, those of the coordinators included. A deletion
// is a tombstone or a transaction's marker.
//   - Every replica in the ISR gives read_committed the committed value of each key, and is stuck
//     at no transaction that has ended (D30).
//   - A copy begins again only if a cleaner may have dropped a deletion that it lacks (D31).
//   - It ends, however often its leader cleans (D32).
//   - A clean removes old values although a replica is away (D33).

import (
	"maps"
	"path"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
)

// These are names in Stats.
const (
	tombstoneMissed   = "tombstones dropped before a replica had them"
	commitMissed      = "commit markers dropped before a replica had them"
	abortMissed       = "abort markers dropped before a replica had them"
	coordinatorMissed = "deletions of a coordinator dropped before a replica had them"
	cleanedWhileAway  = "old values removed while a replica was away"
	valuesCompared    = "values of replicas in sync compared"

	copiedAgain = "copying a compacted log again" // a message of package replica
)

// compactedCheck is the state of these checks.
type compactedCheck struct {
	// coordinatorRecords has the coordinators' committed records, if their logs are compacted.
	coordinatorRecords map[kafka.TopicPartition][]ledgerRecord
	// Below expired, a clean has met deletions whose time was over. Below dropped, it removed one.
	expired, dropped map[kafka.TopicPartition]kafka.Offset
	ends             map[replicaPlace]kafka.Offset // the last known log end of each replica
	inSync           map[*replica.Replica]bool     // at its last step
	attempts         map[replicaPlace]attempts
	hadEarlierCopy   map[replicaPlace]bool
	hadUnclean       map[kafka.TopicPartition]bool
}

type replicaPlace struct {
	broker    kafka.BrokerID
	partition kafka.TopicPartition
}

// attempts counts how often a copy has begun again without getting through the compacted part.
type attempts struct {
	copy, source *storage.Log
	epoch        kafka.LeaderEpoch
	goal         kafka.Offset // the source's border at the first attempt
	count        int
}

func newCompactedCheck() compactedCheck {
	return compactedCheck{
		coordinatorRecords: map[kafka.TopicPartition][]ledgerRecord{},
		expired:            map[kafka.TopicPartition]kafka.Offset{}, dropped: map[kafka.TopicPartition]kafka.Offset{},
		ends: map[replicaPlace]kafka.Offset{}, inSync: map[*replica.Replica]bool{}, attempts: map[replicaPlace]attempts{},
		hadEarlierCopy: map[replicaPlace]bool{}, hadUnclean: map[kafka.TopicPartition]bool{},
	}
}

// compacts reports whether a topic is compacted at some time of the run.
func (d *partitions) compacts(topic string) bool {
	if topic == topicName {
		return d.cfg.Files.Policy != ""
	}
	return d.cfg.Files.CompactsCoordinators
}

// committedRecords returns the ledger of a compacted partition, indexed by offset.
func (d *partitions) committedRecords(tp kafka.TopicPartition) []ledgerRecord {
	if tp.Topic == topicName {
		return d.records[tp.Partition]
	}
	return d.coordinatorRecords[tp]
}

// lookAtCompacted is called after each step of a replica. It checks one that has joined the ISR.
func (d *partitions) lookAtCompacted(b *broker, r *replica.Replica) {
	tp, l := r.Partition(), r.Log()
	if !d.compacts(tp.Topic) || (b.offline != nil && l.Dir() == b.offline.Dir) {
		return
	}
	if known := kafka.Offset(len(d.coordinatorRecords[tp])); tp.Topic != topicName && known < r.HighWatermark() && online(r) {
		for _, batch := range d.batches(l, known, r.HighWatermark()) {
			d.coordinatorRecords[tp] = appendRecords(d.coordinatorRecords[tp], batch)
		}
	}
	d.ends[replicaPlace{b.n.id, tp}] = l.EndOffset()
	was := d.inSync[r]
	d.inSync[r] = b.inISR(tp)
	if d.inSync[r] && !was && !b.n.hadFault(tp) {
		d.checkValues(b.n, r)
	}
}

// inISR reports whether this process is in a partition's ISR, by the newest metadata.
func (b *broker) inISR(tp kafka.TopicPartition) bool {
	p, registered := b.n.c.stateOf(tp.Topic, tp.Partition), b.n.c.data.newest.Broker(b.n.id)
	return p.InISR(b.n.id) && registered.Incarnation == b.incarnation
}

// checkCompacted checks a broker's replicas in sync. Until the run has healed, one with a fault of
// its own may still be waiting for its repair.
func (b *broker) checkCompacted(healed bool) {
	d := b.n.c.data
	for _, r := range b.all() {
		if tp := r.Partition(); d.compacts(tp.Topic) && !d.copies && b.inISR(tp) && (healed || !b.n.hadFault(tp)) {
			d.checkValues(b.n, r)
		}
	}
}

// checkValues compares the files of a replica in the ISR with the committed records (D30).
func (d *partitions) checkValues(n *raftNode, r *replica.Replica) {
	tp, l := r.Partition(), r.Log()
	committed := d.committedRecords(tp)
	end := kafka.Offset(len(committed))
	if !online(r) || l.Dir().Err() != nil || l.EndOffset() < end { // I2 or D3 covers a short log
		return
	}
	d.c.Stats[valuesCompared]++
	got := d.recordsIn(n, l)
	// After a restart, the cleaner also acts on markers that aren't committed yet.
	uncommitted := slices.DeleteFunc(slices.Clone(got), func(x ledgerRecord) bool { return x.offset < end })
	wantLive, wantOpen := liveValues(slices.Concat(committed, uncommitted))
	gotLive, gotOpen := liveValues(got)
	undecided := map[string]bool{}
	for _, records := range wantOpen { // in any order
		for _, x := range records {
			undecided[x.key] = true
		}
	}
	fail := func(offset kafka.Offset, problem string) {
		d.c.w.failAt(offsetRange{tp, offset, offset + 1}, "D30", "node %d is in the ISR of %v, but %s at offset %d", n.id, tp, problem, offset)
	}
	for _, x := range committed {
		wantAt, wanted := wantLive[x.key]
		gotAt, shown := gotLive[x.key]
		switch {
		case slices.Contains(gotOpen[x.producer], x) && !slices.Contains(wantOpen[x.producer], x):
			fail(x.offset, "lacks the marker for the record")
		case undecided[x.key]:
		case wanted && wantAt == x.offset && (!shown || gotAt < wantAt):
			fail(x.offset, "doesn't show the value")
		case shown && gotAt == x.offset && (!wanted || gotAt > wantAt):
			fail(x.offset, "shows the deleted or aborted record")
		}
	}
	highWatermark := min(r.HighWatermark(), end)
	if stable := l.LastStableOffset(highWatermark); stable < firstOpen(committed[:highWatermark]) {
		fail(stable, "waits for a transaction that has ended,")
	}
}

// firstOpen returns the last stable offset of a ledger.
func firstOpen(records []ledgerRecord) kafka.Offset {
	first := kafka.Offset(len(records))
	_, open := liveValues(records)
	for waiting := range maps.Values(open) {
		first = min(first, waiting[0].offset)
	}
	return first
}

// recordsIn returns the intact records in a log's files.
func (d *partitions) recordsIn(n *raftNode, l *storage.Log) (all []ledgerRecord) {
	for _, s := range d.segmentsOf(n, l.Path()) {
		for _, b := range s.batches() {
			all = appendRecords(all, b)
		}
	}
	return all
}

// mostAttempts is how often a copy may begin again under one leader. It may take a second attempt
// if a clean was under way when the first one began.
const mostAttempts = 2

// checkCopyAgain is called before a follower empties its log (D31, D32).
func (d *partitions) checkCopyAgain(n *raftNode, tp kafka.TopicPartition) {
	place, p := replicaPlace{n.id, tp}, d.c.stateOf(tp.Topic, tp.Partition)
	if d.copies || !d.compacts(tp.Topic) {
		return
	}
	end, leader := d.ends[place], d.c.node(p.Leader)
	// A repair can't know what its donor has dropped, so a repaired log assumes too much.
	repaired := leader != nil && leader.hadFault(tp)
	if d.expired[tp] <= end && !repaired {
		d.c.w.Fail("D31", "node %d copies %v again, although no cleaner has dropped a deletion from its end %d on", n.id, tp, end)
	}
	if leader == nil || leader.replicaOf(tp.Topic, tp.Partition) == nil {
		return
	}
	source, a := leader.replicaOf(tp.Topic, tp.Partition).Log(), d.attempts[place]
	own := n.replicaOf(tp.Topic, tp.Partition).Log()
	if a.copy != own || a.source != source || a.epoch != p.LeaderEpoch || end >= a.goal {
		a = attempts{copy: own, source: source, epoch: p.LeaderEpoch, goal: source.Border().Offset}
	}
	a.count++
	d.attempts[place] = a
	if a.count > mostAttempts {
		d.c.w.Fail("D32", "node %d has begun %d times to copy %v from node %d in epoch %d, and never got to offset %d", n.id, a.count, tp, p.Leader, a.epoch, a.goal)
	}
}

// beforeClean is what the checks of a clean must know of the log before it.
type beforeClean struct {
	expired []ledgerRecord // the deletions whose time is over
	// cleanable is the end of the sealed segments whose transactions have all ended.
	cleanable kafka.Offset
	away      bool // a replica is outside of the ISR
}

func (d *partitions) beforeClean(n *raftNode, l *storage.Log, now time.Time) (before beforeClean) {
	tp, stable := l.Partition(), l.LastStableOffset(l.HighWatermark())
	for _, s := range d.segmentsOf(n, l.Path()) {
		if base, _, _ := logfile.ParseSegmentName(path.Base(s.name)); base <= stable {
			before.cleanable = base
		}
		for b := range s.intactBatches() {
			if horizon, ok := b.DeleteHorizon(); ok && horizon <= now.UnixMilli() {
				before.expired = appendRecords(before.expired, b)
				d.expired[tp] = max(d.expired[tp], b.NextOffset())
			}
		}
	}
	before.expired = slices.DeleteFunc(before.expired, func(r ledgerRecord) bool { return !r.tombstone && !r.marker })
	p := d.c.stateOf(tp.Topic, tp.Partition)
	before.away = len(p.ISR) < len(p.Replicas)
	return before
}

// afterClean looks at a log whose clean has succeeded.
func (d *partitions) afterClean(n *raftNode, l *storage.Log, before beforeClean, removed int64) {
	tp := l.Partition()
	if d.copies || n.hadFault(tp) || (!before.away && len(before.expired) == 0) {
		return
	}
	left := d.recordsIn(n, l)
	for _, r := range before.expired {
		replaces := func(o ledgerRecord) bool { return r.tombstone && o.key == r.key && o.offset > r.offset }
		if !slices.Contains(left, r) && !slices.ContainsFunc(left, replaces) {
			d.countDrop(tp, r)
		}
	}
	if !before.away {
		return
	}
	d.c.countIf(removed > 0, cleanedWhileAway)
	seen := map[string]bool{}
	for _, r := range left {
		if r.offset < before.cleanable && !r.marker && seen[r.key] {
			d.c.w.Fail("D33", "node %d has cleaned %v while a replica is away, and keeps an old value of the key at offset %d", n.id, tp, r.offset)
		}
		seen[r.key] = true
	}
}

// countDrop counts a deletion that a replica with older records can no longer get from this log.
func (d *partitions) countDrop(tp kafka.TopicPartition, r ledgerRecord) {
	d.dropped[tp] = max(d.dropped[tp], r.offset+1)
	lacks := func(id kafka.BrokerID) bool {
		end := d.ends[replicaPlace{id, tp}]
		return 0 < end && end <= r.offset
	}
	if !slices.ContainsFunc(d.c.stateOf(tp.Topic, tp.Partition).Replicas, lacks) {
		return
	}
	switch kind, _ := record.ParseControlKey([]byte(r.key)); {
	case tp.Topic != topicName:
		d.c.Stats[coordinatorMissed]++
	case !r.marker:
		d.c.Stats[tombstoneMissed]++
	case kind == record.Commit:
		d.c.Stats[commitMissed]++
	default:
		d.c.Stats[abortMissed]++
	}
}
