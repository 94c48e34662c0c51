package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
)

// filesCheck compares the segment files with the committed records. It reads them by their names,
// and not through a Log, which would notice a fault or hide it.
//   - Every replica ends up with each record that compaction must keep, and no other one (R8).
//   - No deleted or aborted record returns (R3).
type filesCheck struct {
	records map[int32][]ledgerRecord  // the committed ones, indexed by offset
	copied  map[rotPlace]kafka.Offset // the last known end of each replica's committed records
	// Below cleaned, some replica has compacted the partition.
	cleaned map[int32]kafka.Offset
	givenUp []offsetRange // by a repair, with a warning
}

func newFilesCheck() filesCheck {
	return filesCheck{
		records: map[int32][]ledgerRecord{}, copied: map[rotPlace]kafka.Offset{}, cleaned: map[int32]kafka.Offset{},
	}
}

// ledgerRecord has the parts of a record that compaction doesn't change.
type ledgerRecord struct {
	offset   kafka.Offset
	epoch    kafka.LeaderEpoch
	producer kafka.ProducerID
	key      string
	value    uint64 // a hash

	tombstone, transactional, marker bool
}

func appendRecords(all []ledgerRecord, b record.Batch) []ledgerRecord {
	for r := range b.All() {
		all = append(all, ledgerRecord{r.Offset, b.PartitionLeaderEpoch(), b.ProducerID(), string(r.Key), sumOf(r.Value), r.Value == nil, b.Transactional(), b.Control()})
	}
	return all
}

// liveValues returns for each key the offset of the value that a read_committed consumer ends up
// with. open has the records of transactions without a marker.
func liveValues(records []ledgerRecord) (live map[string]kafka.Offset, open map[kafka.ProducerID][]ledgerRecord) {
	live, open = map[string]kafka.Offset{}, map[kafka.ProducerID][]ledgerRecord{}
	deleted := map[string]kafka.Offset{}
	// A commit may come after later records with the same key, which then win.
	apply := func(r ledgerRecord) {
		switch {
		case r.offset < max(live[r.key], deleted[r.key]):
		case r.tombstone:
			delete(live, r.key)
			deleted[r.key] = r.offset
		default:
			live[r.key] = r.offset
		}
	}
	for _, r := range records {
		switch {
		case r.marker:
			if kind, _ := record.ParseControlKey([]byte(r.key)); kind == record.Commit {
				for _, o := range open[r.producer] {
					apply(o)
				}
			}
			delete(open, r.producer)
		case r.transactional:
			open[r.producer] = append(open[r.producer], r)
		default:
			apply(r)
		}
	}
	return live, open
}

// lostOnlyCompacted reports whether a replica has lost files, and compaction may have removed every
// record below start. Without its oldest segment, a log only knows where its first batch began.
func (d *partitions) lostOnlyCompacted(node kafka.BrokerID, id int32, start kafka.Offset) bool {
	live, _ := liveValues(d.records[id])
	for _, offset := range live {
		if offset < start {
			return false
		}
	}
	return d.c.node(node).lostFile(ownPartition(id)) && start <= d.cleaned[id]
}

// awaitsTruncation reports whether a record is a former leader's uncommitted one, in a partition
// that has no leader now.
func (d *partitions) awaitsTruncation(id int32, l *storage.Log, r ledgerRecord) bool {
	p, _ := d.partition(id)
	uncommitted := l.HighWatermark() <= r.offset && r.offset < d.end(id)
	return p.Leader == kafka.NoBroker && uncommitted && r.epoch < d.records[id][r.offset].epoch
}

// isCommitted reports whether the ledger has this very record.
func (d *partitions) isCommitted(id int32, r ledgerRecord) bool {
	return r.offset >= 0 && r.offset < d.end(id) && r == d.records[id][r.offset]
}

// outlastsCleaners reports whether no cleaner may have removed a record so far.
func (d *partitions) outlastsCleaners(id int32, r ledgerRecord, live map[string]kafka.Offset) bool {
	at, ok := live[r.key]
	return r.offset >= d.cleaned[id] || (ok && at == r.offset)
}

// violation describes what is wrong with a replica. at names the records, if it isn't empty.
func (n *raftNode) violation(at offsetRange, invariant, format string, args ...any) *recordViolation {
	text := fmt.Sprintf("partition %d on node %d ", at.partition.Partition, n.id) + fmt.Sprintf(format, args...)
	return &recordViolation{Violation{invariant, text}, at}
}

// checkFiles returns nil if a replica is online, and its files have all committed records.
func (d *partitions) checkFiles(n *raftNode, id int32) *recordViolation {
	l, want, whole := n.logOf(id), d.records[id], ownRange(id, 0, 0)
	if l == nil {
		return n.violation(whole, "R8", "is offline")
	}
	got, v := d.storedRecords(n, l, d.end(id))
	if v != nil {
		return v
	}
	findings := n.broker.replicas.Findings(l.Partition())
	if slices.ContainsFunc(findings, func(f repair.Finding) bool { return !f.Missing }) {
		return n.violation(whole, "R8", "still has damage")
	}
	for _, r := range got {
		if d.awaitsTruncation(id, l, r) {
			return n.violation(whole, "R8", "has no leader by which to truncate offset %d", r.offset)
		}
		if !d.isCommitted(id, r) {
			break
		}
	}
	if v := d.wrongRecord(n, id, got); v != nil {
		return v
	}
	if len(findings) > 0 {
		return n.violation(whole, "R8", "still lacks a segment")
	}
	has := make([]bool, len(want))
	for _, r := range got {
		has[r.offset] = true
	}
	live, _ := liveValues(want)
	for _, r := range want {
		if !has[r.offset] && d.outlastsCleaners(id, r, live) {
			return n.violation(ownOffset(id, r.offset), "R8", "lacks the record at offset %d", r.offset)
		}
	}
	return d.returnedRecord(n, id, want, got)
}

// storedRecords returns the records of a log's batches that begin below end, also the remote ones.
func (d *partitions) storedRecords(n *raftNode, l *storage.Log, end kafka.Offset) (got []ledgerRecord, _ *recordViolation) {
	for _, b := range d.remoteBatches(l, 0) {
		got = appendRecords(got, b)
	}
	for _, s := range d.segmentsOf(n, l.Path()) {
		intact := 0
		for at, b := range s.batches() {
			intact = at + len(b)
			if _, flipped := d.flipped[batchStart(b)]; flipped {
				return nil, n.flippedBatch(l.Partition(), b)
			}
			if b.BaseOffset() < end {
				got = appendRecords(got, b)
			}
		}
		if intact < len(s.data) {
			return nil, n.violation(offsetRange{partition: l.Partition()}, "R8", "has damage at byte %d of %s", intact, s.name)
		}
	}
	return got, nil
}

// flippedBatch describes a batch with a flipped offset or epoch. In a replica with a fault of its
// own, it is damage that the scrub may still find.
func (n *raftNode) flippedBatch(tp kafka.TopicPartition, b record.Batch) *recordViolation {
	at := offsetRange{tp, b.BaseOffset(), b.NextOffset()}
	if n.hadFault(tp) {
		return n.violation(at, "R8", "has a flipped header at offset %d", b.BaseOffset())
	}
	return n.violation(at, "D2", "has copied a flipped header to offset %d", b.BaseOffset())
}

// wrongRecord returns nil if a replica's records are committed ones, in their order.
func (d *partitions) wrongRecord(n *raftNode, id int32, got []ledgerRecord) *recordViolation {
	for i, r := range got {
		if !d.isCommitted(id, r) || (i > 0 && r.offset <= got[i-1].offset) {
			return n.violation(ownOffset(id, r.offset), "D2", "has a wrong record at offset %d", r.offset)
		}
	}
	return nil
}

// returnedRecord returns nil if the records of a replica have the same outcomes as in want.
func (d *partitions) returnedRecord(n *raftNode, id int32, want, got []ledgerRecord) *recordViolation {
	wantLive, wantOpen := liveValues(want)
	gotLive, gotOpen := liveValues(got)
	for _, r := range got {
		_, wanted := wantLive[r.key]
		switch _, visible := gotLive[r.key]; {
		case visible && !wanted:
			return n.violation(ownOffset(id, r.offset), "R3", "shows the deleted or aborted record at offset %d", r.offset)
		case (wanted && !visible) || len(gotOpen[r.producer]) != len(wantOpen[r.producer]):
			return n.violation(ownOffset(id, r.offset), "R3", "lacks a marker of the producer at offset %d", r.offset)
		}
	}
	return nil
}

// repairTime is how much longer than the others a run with lost files may take to heal. A repair
// whose sources didn't answer pauses for up to a minute.
const repairTime = 90 * time.Second

// checkHealed checks all replicas at the end of a run.
func (d *partitions) checkHealed() {
	w := d.c.w
	v := d.awaitHealing()
	for steps := 0; v != nil && v.Invariant == "R8" && steps < len(d.c.nodes) && d.callOperator(); steps++ {
		d.c.operated = w.Now
		w.excuse(healedByOperator)
		v = d.awaitHealing()
	}
	if v != nil && v.Invariant == "R8" {
		d.checkSafety() // a loss must not be reported as a slow repair
	}
	if w.failed != nil || w.abandoned {
		return
	}
	if lost := d.lostLastLeader(); (v == nil && lost != nil) || (v != nil && v.Invariant == "R8" && slices.Contains(lost, topicName)) {
		w.Abandon(d.whyNoneEligible())
	} else if v != nil && v.Invariant == "R8" && d.lacksSource() {
		w.Abandon(noSource)
	} else if v != nil {
		w.failAt(v.at, v.Invariant, "%s", v.Text)
	}
	d.c.Stats["ranges repaired"] += int(d.stats.Repaired.Load())
}

// awaitHealing returns what is still wrong after repairTime, or nil if the run has ended.
func (d *partitions) awaitHealing() *recordViolation {
	w, v := d.c.w, d.unhealed()
	for end := w.Now.Add(repairTime); v != nil && v.Invariant == "R8" && w.Now.Before(end); v = d.unhealed() {
		if w.Run(w.Now.Add(10*time.Second)) != nil || w.abandoned {
			return nil
		}
		// The last step of a repair changes the metadata, which must still reach all nodes.
		if d.unhealed() == nil && (w.Run(w.Now.Add(3*time.Second)) != nil || w.abandoned) {
			return nil
		}
	}
	for id := range int32(d.cfg.Partitions) {
		if p, _ := d.partition(id); v == nil && d.lostTail(id, &p) {
			w.Abandon(uncommittedLost)
			return nil
		}
	}
	return v
}

// lostLastLeader returns the topics in which a partition waits for a last leader without a log. Its
// disk was replaced, or its directory failed before it had one. That needs an operator; see
// test/faults/drills/README.md.
func (d *partitions) lostLastLeader() (topics []string) {
	n := d.c.nodes[len(d.c.nodes)-1]
	for t := range d.newest.Topics() {
		for id, p := range t.Partitions() {
			awaited := p.Leader == kafka.NoBroker && len(p.ELR) == 0 && slices.Contains(p.LastKnownELR, n.id)
			if awaited && (d.cfg.Files.Disk == diskReplaced || p.Directory(n.id) == kafka.DirLost) && n.logIn(t.Name, id) == nil {
				topics = append(topics, t.Name)
			}
		}
	}
	return topics
}

// whyNoneEligible names the excuse for lostLastLeader. A broker vouches for its durable logs with a
// file and a journal. A full disk may take neither, and a crash may precede the journal. The
// broker's replicas are then no longer eligible.
func (d *partitions) whyNoneEligible() Excuse {
	if d.c.w.durable() && slices.ContainsFunc(d.c.nodes, func(n *raftNode) bool { return n.wasFilled || n.crashedBeforeJournal }) {
		return unvouchedAndLost
	}
	return lastLeaderLost
}

// recovered reports whether all nodes run, all clients have made progress, all logs are whole, and
// no replica moves. The controller cancels a replacement up to a second after the last repair.
func (d *partitions) recovered() bool {
	ailing := func(n *raftNode) bool {
		return !n.serves() || n.doomed || n.broker.offline != nil || n.broker.unfinishedMove() != nil || n.state.next != n.role.LogEnd
	}
	if slices.ContainsFunc(d.c.nodes, ailing) || d.undeleting || d.calmAcks == 0 {
		return false
	}
	return d.unserved() == nil && d.unhealed() == nil && !d.reassigning()
}

func (d *partitions) reassigning() bool {
	for id := range int32(d.cfg.Partitions) {
		if p, _ := d.partition(id); p.Reassigning() {
			return true
		}
	}
	return false
}

// atRest reports whether no replica has an uncommitted record or an open transaction.
func (d *partitions) atRest() bool {
	busy := func(r *replica.Replica) bool {
		return r.Log().LastStableOffset(r.HighWatermark()) < r.Log().EndOffset()
	}
	return !slices.ContainsFunc(d.c.nodes, func(n *raftNode) bool { return !n.serves() || slices.ContainsFunc(n.broker.all(), busy) })
}

func (d *partitions) unhealed() *recordViolation {
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		for _, m := range p.Replicas {
			n := d.c.node(m)
			v := d.checkFiles(n, id)
			if v == nil && !p.InISR(m) {
				v = n.violation(ownRange(id, 0, 0), "R8", "is not in sync")
			}
			if v == nil || (v.Invariant == "R8" && d.lostTail(id, &p)) {
				continue
			}
			v.Text += fmt.Sprintf("; own fault %v, leader %d, ISR %v", d.faulty(m, id), p.Leader, p.ISR)
			if l := n.logOf(id); l != nil {
				v.Text += fmt.Sprintf(", findings %+v", n.broker.replicas.Findings(l.Partition()))
			}
			return v
		}
	}
	return nil
}

// commitFromFiles takes the place of partitionCheck.compare in a replica whose newest batches may
// be unreadable. It finds the newly committed batches on any disk, by their leader epochs.
func (d *partitions) commitFromFiles(l *storage.Log, to kafka.Offset) {
	id := l.Partition().Partition
	for _, depth := range []int{1, math.MaxInt} {
		for _, n := range d.c.nodes {
			if d.end(id) >= to {
				return
			}
			for _, s := range d.newestCopies(n, l.Partition(), depth) {
				for b := range s.intactBatches() {
					if _, flipped := d.flipped[batchStart(b)]; flipped || b.BaseOffset() != d.end(id) || b.NextOffset() > to {
						continue
					}
					if epoch, end := l.EndOffsetForEpoch(b.PartitionLeaderEpoch()); epoch == b.PartitionLeaderEpoch() && b.NextOffset() <= end {
						d.commit(id, b)
					}
				}
			}
		}
	}
	if d.end(id) < to {
		d.commitGap(l, to)
	}
}

// newestCopies returns the newest segments of each log that a node has of a partition. That
// includes a deleted log, because a follower may learn of the topic's deletion before its leader.
func (d *partitions) newestCopies(n *raftNode, tp kafka.TopicPartition, count int) (segments []file) {
	for _, root := range []string{"logs", "logs2"} {
		var entries []fs.DirEntry
		d.c.inspect(func() (err error) {
			entries, err = n.disk.List(root)
			return logfile.UnlessNotExist(err)
		})
		for _, e := range entries {
			dir, _ := logfile.ParseDirName(e.Name())
			if dir.Partition == tp && (dir.Kind == logfile.Current || dir.Kind == logfile.Deleted) {
				segments = append(segments, d.newestSegments(n, root+"/"+e.Name(), count)...)
			}
		}
	}
	return segments
}

// commitGap ends a run whose high watermark has passed offsets without records, because the ledger
// can't have a gap.
func (d *partitions) commitGap(l *storage.Log, to kafka.Offset) {
	id := l.Partition().Partition
	reported := slices.ContainsFunc(l.Damage(), func(r segment.Damage) bool { return r.First <= d.end(id) && d.end(id) < r.End })
	unnoticed := !reported && d.onlyInRemovedFile(l)
	d.c.countIf(unnoticed, onlyInOpenFile)
	givenUp := slices.ContainsFunc(d.givenUp, func(r offsetRange) bool { return r.contains(ownOffset(id, d.end(id))) })
	if reported || unnoticed || givenUp {
		d.c.w.Abandon(committedNowhere)
	} else {
		d.c.w.Fail("D1", "partition %d is committed up to %d, but offset %d is missing", id, to, d.end(id))
	}
}

// onlyInRemovedFile reports whether a log can still read the next batch of the ledger, which no
// disk has, and all replicas in sync have lost a file. Its leader can't know that.
func (d *partitions) onlyInRemovedFile(l *storage.Log) bool {
	id := l.Partition().Partition
	p, _ := d.partition(id)
	if slices.ContainsFunc(p.ISR, func(m kafka.BrokerID) bool { return !d.c.node(m).lostFile(l.Partition()) }) {
		return false
	}
	batches := l.BatchesFrom(d.end(id))
	defer batches.Close()
	b, err := batches.Next()
	return err == nil && b != nil && b.BaseOffset() == d.end(id)
}

// No fault, no finding (R7): unless the simulator has damaged a replica's own files, nothing of it
// is reported as damaged, repaired or set aside. A power failure excuses only a lost or torn end.

// faulty reports whether the simulator has ever damaged a broker's replica of the topic.
func (d *partitions) faulty(broker kafka.BrokerID, id int32) bool {
	return d.c.node(broker).hadFault(ownPartition(id))
}

// harm is the worst that the simulator has done to a log.
type harm int

const (
	batchRotted  harm = iota + 1
	activeRotted      // new batches may follow the damage in its segment
	fileLost          // or truncated
)

// noteHarm excuses the findings in a segment's log.
func (n *raftNode) noteHarm(s file, h harm) {
	dir, _ := logfile.ParseDirName(path.Base(path.Dir(s.name)))
	n.damaged[dir.Partition] = max(n.damaged[dir.Partition], h)
}

// hadFault is like faulty, for any topic.
func (n *raftNode) hadFault(tp kafka.TopicPartition) bool { return n.damaged[tp] != 0 }

func (n *raftNode) lostFile(tp kafka.TopicPartition) bool { return n.damaged[tp] == fileLost }

// erasedKeptLogs reports whether a full disk has cost this process the logs of a deleted topic. If
// that topic is restored, the next process can see from its checkpoint that it lacks their records.
func (b *broker) erasedKeptLogs() bool {
	return slices.ContainsFunc(b.dirs, func(d *replica.Dir) bool { return d.Kept().GivenUp.Load() > 0 })
}

// hasDeletedNamesake reports whether a directory has had a deleted log with the same name. After a
// kill, a checkpoint may still list that one, and its end then seems to be missing.
func (b *broker) hasDeletedNamesake(l *storage.Log) bool {
	entries, _ := b.n.disk.List(l.Dir().Path())
	return l.Dir().Missing().WasDeleted(l.Partition()) || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		dir, _ := logfile.ParseDirName(e.Name())
		return dir.Kind == logfile.Deleted && dir.Partition == l.Partition()
	})
}

// hasGap reports whether a log's files lack offsets before an intact batch.
func (n *raftNode) hasGap(l *storage.Log) bool {
	next := l.LogStartOffset()
	for _, s := range n.c.data.segmentsOf(n, l.Path()) {
		for b := range s.intactBatches() {
			if b.BaseOffset() > next {
				return true
			}
			next = b.NextOffset()
		}
	}
	return false
}

// finding checks that a fault explains what a broker says of a replica.
func (b *broker) finding(tp kafka.TopicPartition, format string, args ...any) {
	switch {
	case b.n.hadFault(tp):
	case b.n.powerless: // a real process would have ended before it said anything
		b.n.c.Stats["findings without power"]++
	case b.gaps[tp]:
		b.n.c.w.excuse(unsyncedGap)
	default:
		b.n.c.w.Fail("R7", "node %d has no fault in %v, but %s", b.n.id, tp, fmt.Sprintf(format, args...))
	}
}

// checkFindings checks what highwater doctor would show, and the files that were set aside.
func (b *broker) checkFindings() {
	b.checkLosses()
	for _, r := range b.all() {
		l := r.Log()
		if l.Dir().Err() != nil || b.n.hadFault(r.Partition()) {
			continue
		}
		for _, f := range b.replicas.Findings(r.Partition()) {
			mayLackEnd := b.n.lostEnds || b.hasDeletedNamesake(l)
			if !mayLackEnd || !f.Missing || f.First < l.EndOffset() {
				b.finding(r.Partition(), "reports %+v", f)
			}
		}
		entries, _ := b.n.disk.List(l.Path()) // other checks notice a directory that is gone
		for _, e := range entries {
			forDamage := strings.Contains(e.Name(), ".aside") && !strings.Contains(e.Name(), storage.EarlierCopyInfix)
			if forDamage && !b.n.lostEnds && !b.keepsEarlierCopy(l, e.Name()) {
				b.finding(r.Partition(), "has set aside %s", e.Name())
			}
		}
	}
}

// noteEarlierCopies remembers the replicas that have begun again. Their topic may no longer be
// compacted when their files are checked.
func (b *broker) noteEarlierCopies() {
	for _, r := range b.all() {
		if r.Log().EarlierCopyEnd() != 0 {
			b.n.c.data.hadEarlierCopy[replicaPlace{b.n.id, r.Partition()}] = true
		}
	}
}

// noteUncleanElections remembers their partitions. A topic may be deleted, or restored, by the time
// its files are checked.
func (d *partitions) noteUncleanElections() {
	for t := range d.newest.Topics() {
		for id, p := range t.Partitions() {
			if p.LastUnclean != 0 {
				d.hadUnclean[kafka.TopicPartition{Topic: t.Name, Partition: id}] = true
			}
		}
	}
}

// keepsEarlierCopy reports whether a file is a replica's earlier copy, which it keeps for good
// after an unclean election in its own cluster, or on a standby's source.
func (b *broker) keepsEarlierCopy(l *storage.Log, name string) bool {
	tp, atPeer := l.Partition(), b.n.c.data.uncleanAtPeer
	unclean := b.n.c.data.hadUnclean[tp] || (atPeer != nil && atPeer(tp))
	mayHaveOne := l.Config().Compact || b.n.c.data.hadEarlierCopy[replicaPlace{b.n.id, tp}]
	return unclean && mayHaveOne && strings.HasSuffix(name, logfile.AsideSuffix)
}

// findingsLog is the logger of a broker's start, check and repair. Each warning or error that names
// a partition is a finding.
type findingsLog struct{ b *broker }

func (findingsLog) Debug(string, ...any) {}

func (l findingsLog) Info(msg string, args ...any) { l.b.notes().Info(msg, args...) }

func (l findingsLog) Error(msg string, args ...any) { l.Warn(msg, args...) }

func (l findingsLog) Warn(msg string, args ...any) {
	if l.b.n.broker != l.b {
		return // a task of an ended process is being stopped
	}
	l.Info(msg, args...)
	if slices.ContainsFunc(args, func(a any) bool { err, _ := a.(error); return errors.Is(err, errDisk) }) {
		return
	}
	for _, a := range args {
		if tp, ok := a.(kafka.TopicPartition); ok {
			l.b.countWarning(msg, tp)
			l.b.noteGivenUp(tp, msg, args)
			l.b.finding(tp, "logs: %s %v", msg, args)
		}
	}
}

// noteGivenUp remembers the offsets that a warning of the repair gives up, such as "3-5,9-9".
func (b *broker) noteGivenUp(tp kafka.TopicPartition, msg string, args []any) {
	d := b.n.c.data
	missing := msg == "no replica has these missing records; readers skip them"
	if torn := msg == "no replica has the records that a power failure has destroyed; readers skip them"; !missing && !torn {
		return
	}
	offsets := fmt.Sprint(args[slices.Index(args, any("offsets"))+1])
	for text := range strings.SplitSeq(offsets, ",") {
		var first, last kafka.Offset
		if _, err := fmt.Sscanf(text, "%d-%d", &first, &last); err == nil {
			d.givenUp = append(d.givenUp, offsetRange{tp, first, last + 1})
			if missing { // torn records may never have been committed
				b.checkReported(tp, last)
			}
		}
	}
}
