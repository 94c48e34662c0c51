package sim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/capture"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// TestBackup backs up the applications of TestCut, while the backup, its store and the brokers
// fail, the cleaner works, and points expire. backup_check_test.go has the rules.
func TestBackup(t *testing.T) {
	stats := sweep(t, 40, backUp, "backups killed", "commits undone", "commits completed", "points expired", "points behind", "copies dropped", "points with merged layers", "points thinned out", "last copies kept", "read all objects of a point through",
		"copying a partition again", blackedOut, replayed)
	if all, unchecked := stats["points"], stats["points that may be torn"]; all > 100 && unchecked > all/10 {
		t.Errorf("%d of %d points say that they may be torn", unchecked, all)
	}
}

const (
	backupPrefix = "backups/"
	// scratch has one replica. It is created again, goes offline, and loses its end.
	scratch = "scratch"
	// optional is left out by some runs.
	optional = "optional"
)

var compactedTopics = []string{balances, table, kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic}

// backupScript is one run of TestBackup.
type backupScript struct {
	*cutScript
	backupCheck
	bucket  objstoretest.Faulty
	written map[string][]byte
	key     []byte
	outage  time.Time
	runs    map[string]*backupProcess
	newest  *backup.Summary

	unreadable *unreadableBatch // may be nil

	storeFails, crashes, slowRequests bool
	fetchBytes                        int32
	rivals                            bool // two runs and two expiries work at the same time
	ending                            bool
	busy                              int // tasks that must end before the last point
}

func TestBackupWithRivals(t *testing.T) { sweep(t, 10, backUpWithRivals, "points expired") }

func backUp(w *World) (*RaftCluster, error) { return backUpWith(w, func(*backupScript) {}) }

// backUpWithRivals has at least three runs and three expiries at the same time.
func backUpWithRivals(w *World) (*RaftCluster, error) {
	return backUpWith(w, func(s *backupScript) {
		s.rivals = true
		s.startTools()
		s.startTools()
	})
}

// backUpWith calls more when the tools have begun.
func backUpWith(w *World, more func(*backupScript)) (*RaftCluster, error) {
	s := newBackupScript(w)
	return s.east.c, s.play(func() { s.script(more) })
}

func newBackupScript(w *World) *backupScript {
	d := director{w, w.Rand("backup")}
	g := newRig(d, 0, 3, DataConfig{SegmentBytes: 4000, PartitionBytes: 1 << 20, Properties: map[string]string{}})
	link := &pairLink{director: d}
	s := &backupScript{
		cutScript: &cutScript{pairLink: link, east: &side{rig: g, link: link}, skewed: d.oneIn(6), brokersFail: d.oneIn(2)},
		written:   map[string][]byte{}, runs: map[string]*backupProcess{}, backupCheck: newBackupCheck(),
		storeFails: d.oneIn(2), crashes: !d.oneIn(3), slowRequests: d.oneIn(2), fetchBytes: 800 << d.rand.IntN(6),
	}
	if d.oneIn(2) {
		s.key = make([]byte, 32)
	}
	return s
}

func (s *backupScript) script(more func(*backupScript)) {
	s.startSource()
	s.repeat(2*time.Second<<s.rand.IntN(3), s.compactSource)
	s.repeat(6*time.Second, s.purgeInput)
	s.repeat(20*time.Second, s.createScratch)
	s.sleep(s.upTo(2 * time.Second))
	s.startTools()
	s.rivals = s.oneIn(4)
	if s.rivals {
		s.startTools()
	}
	more(s)
	s.After(s.upTo(4*time.Second), func() { s.repeat(7*time.Second, s.strikeSource) })
	s.repeat(10*time.Second, s.readListed)
	s.sleep(11 * time.Second)

	s.ending, s.paused = true, true
	for _, p := range s.runs { // in any order
		p.kill()
	}
	s.until("the end of the faults", func() bool { return s.busy == 0 })
	s.storeFails, s.crashes = false, false
	s.readListed()
	s.until("the last markers", s.isSettled)
	must(s.run(true))
	s.expire(-time.Hour)
	s.readListed()
	s.checkAll()
}

func (s *backupScript) startTools() {
	s.repeat(3*time.Second, func() { _ = s.run(s.oneIn(4)) })
	s.repeat(4*time.Second, func() { s.expire(s.upTo(4 * time.Second)) })
}

// repeat calls f with random pauses, until the script ends.
func (s *backupScript) repeat(longestPause time.Duration, f func()) {
	s.begin(s.forever(longestPause, func() {
		if !s.ending {
			s.busy++
			f()
			s.busy--
		}
	}))
}

func (s *backupScript) startSource() {
	g := s.east
	for _, n := range g.c.nodes {
		if s.skewed {
			n.offset = s.upTo(time.Second)
		}
	}
	g.boot(g.c.nodes...)
	for _, topic := range []string{ledger, kafka.TransactionStateTopic, kafka.ConsumerOffsetsTopic} {
		require(g.createTopic(topic, coordinatorPartitions), "no topic")
	}
	for _, topic := range []string{balances, table, input, output, optional} {
		require(g.createTopic(topic, 1), "no topic")
	}
	for _, topic := range compactedTopics {
		g.decide(topicConfigRequest(topic, policyKey, "compact"))
		g.decide(topicConfigRequest(topic, "delete.retention.ms", []string{"0", "150", "1500", "86400000"}[s.rand.IntN(4)]))
	}
	for i := range 3 {
		a := s.newClient(g, fmt.Sprint("app", i))
		a.modern = s.skewed || s.oneIn(2) // an old client's markers are matched by their times
		s.begin(s.forever(200*time.Millisecond<<s.rand.IntN(4), a.transact))
	}
	s.begin(s.forever(50*time.Millisecond<<s.rand.IntN(5), s.newClient(g, "copier").copyOne))
	s.writePlain(table, tableKeys, false)
	s.repeat(400*time.Millisecond, s.writeAny)
}

const tableKeys = 40

func (s *backupScript) writeAny() {
	s.writePlain([]string{table, input, scratch, optional}[s.rand.IntN(4)], 1, s.oneIn(4))
}

// writePlain sets or deletes some keys in a topic without transactions.
func (s *backupScript) writePlain(topic string, keys int, deletes bool) {
	if s.east.image().Topic(topic) == nil || s.east.leaderOf(topic, 0) == nil {
		return
	}
	for range keys {
		r, value := s.east.leaderOf(topic, 0), fmt.Append(nil, s.Now.UnixMicro())
		if deletes {
			value = nil
		}
		_, _ = s.appendTo(r, batchOf(recordtest.Plain(), s.Now, fmt.Append(nil, s.rand.IntN(tableKeys)), value), record.Client, nil)
		s.noteScratch(r.Log())
	}
}

// eraseKeys deletes keys of the table, and removes their tombstones if the topic allows that.
func (s *backupScript) eraseKeys() {
	for _, deletes := range []bool{true, false} {
		s.writePlain(table, 6, deletes)
		s.sleep(200 * time.Millisecond)
		s.noteHistory()
		if !s.isLevel(kafka.TopicPartition{Topic: table}) {
			return
		}
		for _, n := range s.east.brokers {
			compactLog(n, n.replicaOf(table, 0).Log())
		}
	}
}

// compactSource leaves the logs alone while a replica is behind. It could miss tombstones itself.
func (s *backupScript) compactSource() {
	s.noteHistory()
	for _, p := range s.allPartitions() {
		if p.Topic == scratch || s.oneIn(2) || !s.isLevel(p) {
			continue
		}
		for _, n := range s.east.brokers {
			if log := n.replicaOf(p.Topic, p.Partition).Log(); log.Config().Compact && !s.oneIn(4) {
				compactLog(n, log)
			}
		}
	}
}

// isLevel reports whether all brokers have a partition, and have synced its committed records.
func (s *backupScript) isLevel(p kafka.TopicPartition) bool {
	for _, n := range s.east.brokers {
		state, r := s.east.c.stateOf(p.Topic, p.Partition), n.replicaOf(p.Topic, p.Partition)
		if !n.serves() || r == nil || !state.InISR(n.id) {
			return false
		}
		must(r.Log().Flush(r.Log().EndOffset()))
	}
	return true
}

func (s *backupScript) purgeInput() {
	s.noteHistory()
	if r := s.east.leaderOf(input, 0); r != nil && r.HighWatermark() > r.Log().LogStartOffset() {
		_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
		must(err)
		if _, again := s.purges[r.HighWatermark()]; !again {
			s.purges[r.HighWatermark()] = s.Now
		}
	}
}

func (s *backupScript) createScratch() {
	if t := s.east.image().Topic(scratch); t != nil {
		s.east.delete(t.ID)
	}
	s.east.create(scratch, 1, s.east.anyBroker())
}

func (s *backupScript) strikeSource() {
	g, n, lasts := s.east, s.east.anyBroker(), s.upTo(5*time.Second)
	if s.oneIn(4) {
		s.delayMarkers(lasts / 2)
		return
	}
	if !s.brokersFail || !s.strikes("source") {
		return
	}
	switch do := s.rand.IntN(5); {
	case s.durable() && s.oneIn(2):
		g.blackout(nil)
	case do == 0:
		g.failController()
	case do == 1: // it is replaced, and doesn't know
		n.stallMetadata(true)
		g.expel(n)
		s.sleep(lasts)
		n.stallMetadata(false)
	case do == 2:
		g.decide(&kmsg.ElectLeadersRequest{})
	default:
		if g.image().Topic(scratch) != nil {
			n = g.c.node(g.c.stateOf(scratch, 0).Replicas[0])
		}
		g.cutPower(n)
		s.sleep(lasts)
		g.boot(n)
		s.until("the only replica", func() bool { return g.image().Topic(scratch) == nil || g.leaderOf(scratch, 0) != nil })
		s.writePlain(scratch, 15, false)
	}
	s.until("full ISRs", s.hasFullISRs)
}

// delayMarkers keeps one topic from committing anything.
func (s *backupScript) delayMarkers(lasts time.Duration) {
	n := s.east.anyBroker()
	n.holdFetches(ledger, true)
	s.sleep(lasts)
	n.holdFetches(ledger, false)
}

func (s *backupScript) hasFullISRs() bool {
	for _, p := range s.allPartitions() {
		if state := s.east.c.stateOf(p.Topic, p.Partition); len(state.ISR) < len(state.Replicas) || s.east.leaderOf(p.Topic, p.Partition) == nil {
			return false
		}
	}
	return true
}

// isSettled reports whether each decided transaction has its markers.
func (s *backupScript) isSettled() bool {
	req := &kmsg.ListTransactionsRequest{StateFilters: []string{"PrepareCommit"}, DurationFilterMillis: -1}
	for _, n := range s.east.brokers {
		m, err := s.requestOnce(n.visitor(), req, time.Second)
		if resp, _ := m.(*kmsg.ListTransactionsResponse); err != nil || resp.ErrorCode != 0 || len(resp.TransactionStates) > 0 {
			return false
		}
	}
	return s.hasFullISRs()
}

func (s *backupScript) newProcess(name string) *backupProcess {
	p := &backupProcess{toolRuntime: toolRuntime{d: s.director}, s: s, name: name, idle: map[*raftNode][]*client{}}
	if s.crashes && s.oneIn(4) {
		p.ahead = s.upTo(20*time.Second) - 10*time.Second
	}
	p.ctx, p.kill = context.WithCancel(context.Background())
	return p
}

func (s *backupScript) run(once bool) error {
	p := s.newProcess(fmt.Sprintf("%04x", len(s.runs)))
	s.runs[p.name] = p
	p.Info("runs", once)
	o := capture.Options{
		Store: p.store(), Network: p, Log: p, Run: p.name, Once: once, Interval: s.upTo(3 * time.Second), Patience: 2 * time.Second,
		PackBytes: 1000 << s.rand.IntN(8), IndexSlices: 3 << s.rand.IntN(5), Full: !s.ending && s.oneIn(10),
	}
	o.CheckEvery = s.upTo(4 * time.Second)
	if s.unreadable != nil {
		o.Patience = 5 * time.Second // like the default, long enough for a second pass over all partitions
	}
	if !s.ending && s.oneIn(4) {
		o.Topics = func(topic string) bool { return topic != optional }
	}
	o.Parallelism = 1 + s.rand.IntN(4)
	started := p.Now()
	var last *restoredPoint
	o.Failed = func(error) { last = nil }
	o.Unread = func() { s.east.c.Stats["unread partitions reported"]++ }
	o.Completed = func(point *backup.Summary) {
		s.newest = point
		s.Log("backup %s: point %s lacks %v", p.name, point.ID, point.Lacks)
		require(!point.Began.Before(started), "B3: point %s is older than its run", point.ID)
		calm := s.ending && p.ctx.Err() == nil && s.unreadable == nil
		require(!calm || !point.Has(backup.Behind), "B7: the last point lacks %v", point.Lacks)
		s.readNew()
		if last != nil && s.points[point.ID] != nil {
			s.checkDropped(last, s.points[point.ID])
		}
		last = s.points[point.ID]
	}
	for _, n := range s.east.brokers {
		o.Bootstrap = append(o.Bootstrap, n.address())
	}
	err := capture.Run(p.ctx, o)
	s.Log("backup %s ends: %v", p.name, err)
	return err
}

func (s *backupScript) expire(keep time.Duration) {
	p := s.newProcess("expire")
	before := p.Now().Add(-keep)
	if before.After(s.expiredBefore) {
		s.expiredBefore = before
	}
	rule := archive.Keep{All: before}
	if keep > 0 && !s.oneIn(4) {
		rule.Daily = before.Add(-time.Hour)
	}
	s.beginExpiry()
	done, err := archive.Open(p.store(), s.east.c.id()).Expire(p.ctx, rule, false)
	s.endExpiry()
	s.east.c.Stats["last copies kept"] += len(done.LastCopies)
	if err == nil && len(done.Kept) > 1 && done.Kept[0].Time.Before(before) && !rule.Daily.IsZero() {
		s.east.c.Stats["points thinned out"]++
	}
	s.Log("expired %v and %d objects: %v", done.Points, done.Objects, err)
	s.east.c.Stats["points expired"] += len(done.Points)
	require(err == nil || keep > 0, "B6: the last expiry has failed: %v", err)
}
