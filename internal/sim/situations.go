package sim

// This file counts the rare situations for which seeds are pinned; see pinned_test.go. A counter
// only looks. It logs nothing, draws no random number and changes no node, so a seed's run is the
// same without it.

import (
	"cmp"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
)

// These are names in Stats. Where the simulator already has a branch for a situation, it counts it
// there. The functions below recognize the others.
const (
	// In the quorum.
	newVoterLostLog = "a leader adds a voter that has lost its log since its last answer"
	bootstrapUnread = "a node without records gets an I/O error for the bootstrap checkpoint"

	// When a follower gets a response.
	outOfRangeInFlight = "a follower is out of range with another fetch in flight"
	tailUncheckable    = "a follower's uncommitted records of an older epoch end at its leader's log start"

	// When leaders change.
	deletedRecordsBack = "a crash has undone a move of a leader's start that nobody was promised"
	unwritableAgain    = "a replica that can't append is elected again"
	unreachedNeeded    = "a leader that no follower reaches is needed for min.insync.replicas"
	preferredTooEarly  = "a preferred election comes while a last leader waits for the comparison"

	// When files are damaged or lost.
	rotDuringCopy  = "a segment rots while its log is copied again"
	copiesAtOnce   = "two replicas copy their partition again at the same time"
	indexesRemoved = "the indexes of a damaged segment are removed while it is in use"
	onlyInOpenFile = "every replica in sync has lost a file, and the leader commits from an open one"
	secondLogMoved = "second logs moved away"

	// In tiered storage.
	searchMeetsLoss = "a search by time meets a lost segment whose records were uploaded again"
)

// sightings is what the counters remember from one step to a later one.
type sightings struct {
	highestStart      map[rotPlace]kafka.Offset // of each replica, in any process
	electedUnwritable map[*storage.Log]bool     // it was elected while it couldn't append
}

func newSightings() sightings {
	return sightings{highestStart: map[rotPlace]kafka.Offset{}, electedUnwritable: map[*storage.Log]bool{}}
}

func (c *RaftCluster) countIf(met bool, situation string) {
	if met {
		c.Stats[situation]++
	}
}

// countResponse looks at a response before the follower handles it.
func (f *fetcher) countResponse(resp *wire.FetchResponse) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			q := &t.Partitions[i]
			if r, err := f.b.replicas.LookupID(t.ID, q.Partition); err == nil && r.Partition().Topic == topicName {
				f.countPartition(r, q)
			}
		}
	}
}

func (f *fetcher) countPartition(r *replica.Replica, q *wire.FetchPartitionResponse) {
	at, follows := r.Position()
	if !follows || at.Leader != f.leader {
		return
	}
	c := f.b.n.c
	c.countIf(q.ErrorCode == kerr.OffsetOutOfRange.Code && len(f.conn.sent) > 0, outOfRangeInFlight)

	accepted := q.ErrorCode == 0 && q.DivergingEndOffset < 0
	olderTail := r.HighWatermark() < at.Offset && at.LastEpoch < at.LeaderEpoch && r.Log().Size() > 0
	c.countIf(accepted && olderTail && q.LogStartOffset == at.Offset, tailUncheckable)
}

// noteStart is called after each step of a replica.
func (b *broker) noteStart(l *storage.Log) {
	if start := l.LogStartOffset(); start > 0 {
		highest, place := b.n.c.data.highestStart, rotPlace{b.n.id, l.Partition().Partition}
		highest[place] = max(highest[place], start)
	}
}

// countElection looks at the log of a new leader.
func (b *broker) countElection(l *storage.Log) {
	c, d := b.n.c, b.n.c.data
	deletedBelow := d.highestStart[rotPlace{b.n.id, l.Partition().Partition}]
	c.countIf(l.LogStartOffset() < min(deletedBelow, l.EndOffset()), deletedRecordsBack)
	if l.Health().AwaitsRepair() {
		c.countIf(d.electedUnwritable[l], unwritableAgain)
		d.electedUnwritable[l] = true
	}
}

// countUnreached looks at the partitions whose followers have long stopped fetching.
func (b *broker) countUnreached(f *liveness.Followers) {
	t, timeouts := b.image.Topic(topicName), b.n.c.data.cfg.Timeouts
	handOverAfter := min(timeouts.Session+time.Second, timeouts.Lag/4*3)
	if t == nil || len(f.NotFetching) == 0 || b.n.clock().Sub(f.Since) < handOverAfter {
		return
	}
	text, _ := b.image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topicName}, minISRKey)
	minISR, _ := strconv.Atoi(text)
	minISR = cmp.Or(minISR, b.n.c.data.cfg.MinISR)
	fetches := func(id kafka.BrokerID) bool { return id != b.n.id && !slices.Contains(f.NotFetching, id) }
	for _, p := range t.Partitions() {
		needed := 1 < len(p.ISR) && len(p.ISR) <= minISR
		b.n.c.countIf(p.Leader == b.n.id && needed && !slices.ContainsFunc(p.ISR, fetches), unreachedNeeded)
	}
}

// countPreferred looks at a request to elect the leaders of all partitions, before it is handled.
func (c *controlling) countPreferred(q *kmsg.ElectLeadersRequest) {
	const preferred = 0
	n, t := c.b.n, c.b.n.c.data.newest.Topic(topicName)
	if q.ElectionType != preferred || q.Topics != nil || !n.active || t == nil {
		return
	}
	runs := func(id kafka.BrokerID) bool {
		b := n.c.data.newest.Broker(id)
		return b != nil && b.Active()
	}
	for _, p := range t.Partitions() {
		awaitsLastLeader := p.Leader == kafka.NoBroker && len(p.ISR)+len(p.ELR) == 0 && len(p.LastKnownELR) > 0
		n.c.countIf(awaitsLastLeader && runs(p.LastKnownELR[0]), preferredTooEarly)
	}
}

// copiesAgain reports whether a node is writing new segments for a damaged log.
func (n *raftNode) copiesAgain(tp kafka.TopicPartition) (found bool) {
	if !n.serves() {
		return false
	}
	isNew := func(e fs.DirEntry) bool { return strings.HasSuffix(e.Name(), logfile.CleanedSuffix) }
	n.c.inspect(func() error {
		for _, d := range n.broker.onlineDirs() {
			if l := d.Log(tp); l != nil && l.Damage() != nil {
				entries, _ := n.disk.List(d.Path() + "/" + tp.String())
				found = found || slices.ContainsFunc(entries, isNew)
			}
		}
		return nil
	})
	return found
}

// countWarning looks at a warning of the repair about a partition.
func (b *broker) countWarning(msg string, tp kafka.TopicPartition) {
	if strings.HasPrefix(msg, "copying the partition again") {
		c := b.n.c
		c.countIf(slices.ContainsFunc(c.nodes, func(o *raftNode) bool { return o != b.n && o.copiesAgain(tp) }), copiesAtOnce)
	}
}

// countLoss looks at a segment that is about to be hit.
func (n *raftNode) countLoss(l *storage.Log, s file, f FileFault) {
	if n.up && f.Loss == allRemoved {
		n.c.countIf(slices.ContainsFunc(l.Damage(), func(d segment.Damage) bool { return d.File == s.name }), indexesRemoved)
	}
}
