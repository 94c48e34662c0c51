package sim

// This file contains the errors and the damage of a broker's log directory, the repair of that
// damage, and the checks of its files.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/node/logdirs"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// logError makes one of the next writes or syncs of a broker's segments fail, if the partitions
// have to survive the loss of its unsynced data. Nothing may be appended to that log afterwards
// (D24). The broker runs for a moment longer, as it does until package node reacts.
func (d *partitions) logError(r *rand.Rand) {
	n := d.c.anyNode(r)
	b := n.broker
	if b == nil || b.table == nil || b.failedLog != "" {
		return
	}
	left := 1 + r.IntN(10)
	n.disk.SetFault(func(op memfs.Op) error {
		if n.broker != b || (op.Kind != memfs.OpWrite && op.Kind != memfs.OpSync) || !strings.HasPrefix(op.Name, "logs/") || path.Ext(op.Name) != ".log" {
			return nil
		}
		if op.Kind == memfs.OpWrite && path.Dir(op.Name) == b.failedLog {
			d.c.w.Fail("D24", "node %d appends to %s after an I/O error", n.id, op.Name)
		}
		left--
		if left != 0 || d.c.calm {
			return nil
		}
		lossy, ok := d.crash(n)
		if !ok {
			return nil
		}
		d.c.w.After(upTo(r, 500*time.Millisecond), func() { b.exit(lossy) })
		if !lossy {
			return nil
		}
		d.c.w.Log("n%d: %v of %s fails", n.id, op.Kind, op.Name)
		d.c.Stats["failed segment "+op.Kind.String()+"s"]++
		b.failedLog = path.Dir(op.Name)
		n.lostEnds = n.lostEnds || op.Kind == memfs.OpSync // a failed sync drops its dirty pages
		return errDisk
	})
}

// exit ends the process and starts another one. After an error, it first closes the log directory.
func (b *broker) exit(failed bool) {
	if b.n.broker != b {
		return
	}
	if failed {
		err := b.close()
		b.n.c.w.Log("n%d closes its failed directory: %v", b.n.id, err)
		b.n.exitAfterError(false)
	} else {
		b.n.crashWith(true, true)
	}
	b.n.startAfter(100 * time.Millisecond)
}

// checkCleanMark checks that a directory has no clean-shutdown mark after an I/O error, or if its
// logs still need recovery (D24).
func (b *broker) checkCleanMark() {
	wasClean, _ := b.dir().Clean()
	if b.failedLog == "" && (wasClean || b.replicas != nil) {
		return
	}
	if _, err := b.n.disk.ReadFile("logs/"+logfile.CleanShutdownFile, 1<<10); err == nil {
		b.n.c.w.Fail("D24", "node %d marks its directory as clean; failed log %q, recovered %v", b.n.id, b.failedLog, b.replicas != nil)
	}
}

// keptLogs counts the partition directories that are not marked for deletion. It includes stray
// ones.
func (b *broker) keptLogs() (count int) {
	b.n.c.inspect(func() error {
		entries, err := b.n.disk.List("logs")
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), "-delete") && !strings.HasSuffix(e.Name(), "-future") {
				count++
			}
		}
		return err
	})
	return count
}

// startReplicas applies the first image. A log that is missing from it must not be deleted (D25).
func (b *broker) startReplicas() {
	aside := b.keptLogs() - len(b.dir().Logs())
	opened := b.dir().Logs()
	b.assembled.Start(b.image)
	for _, l := range opened {
		if b.dir().Log(l.Partition()) != l && b.keptForUndelete(l) {
			b.n.c.Stats["logs kept at a start"]++
			continue // a kept log has the name of a deleted one
		}
		// A stray copy must count, or it would make up for a log that was deleted.
		if b.dir().Log(l.Partition()) != l && (strings.HasSuffix(l.Path(), logfile.StrayDirSuffix) || !b.hasOtherCopy(l)) {
			aside++
			b.n.c.Stats["stray logs"]++
		}
	}
	if lost := aside + len(b.dir().Logs()) - b.keptLogs(); lost > 0 {
		b.n.c.w.Fail("D25", "node %d deletes %d logs that its metadata doesn't name", b.n.id, lost)
	}
}

// keptForUndelete reports whether a log of a deleted topic is now kept, or restored under another
// name. A full disk may give it up instead.
func (b *broker) keptForUndelete(l *storage.Log) bool {
	id, index := l.TopicID(), l.Partition().Partition
	if !undelete.Has(b.image, id) || strings.HasSuffix(l.Path(), logfile.StrayDirSuffix) {
		return false
	}
	if r, err := b.replicas.LookupID(id, index); err == nil {
		return r.Log().EndOffset() == l.EndOffset()
	}
	isCopy := func(k storage.KeptLog) bool { return k.Partition == index && k.End == l.EndOffset() }
	return slices.ContainsFunc(b.dir().Kept().Of(id), isCopy) || b.dir().Space().Full()
}

// hasOtherCopy reports whether another directory has a log of the same partition with all offsets
// of l.
func (b *broker) hasOtherCopy(l *storage.Log) bool {
	return slices.ContainsFunc(b.dirs[1:], func(d *replica.Dir) bool {
		other := d.Log(l.Partition())
		return other != nil && other.TopicID() == l.TopicID() && other.LocalStartOffset() <= l.LocalStartOffset() && other.EndOffset() >= l.EndOffset()
	})
}

// crowding is the state of a node for OperationsConfig.FillEvery.
type crowding struct {
	files     *storage.Files // of the present process
	filled    bool           // another program is using the disk
	wasFilled bool
}

// reserve returns the node's highwater.log.dir.reserve.bytes. That of every second node is so
// small that its reserve files run out.
func (n *raftNode) reserve() int64 {
	if n.c.data == nil || n.c.data.cfg.Operations.FillEvery == 0 {
		return 0
	}
	return []int64{2 << 10, 32 << 10}[n.id%2]
}

// leave lets another program take, or give back, all but free bytes of the disk.
func (n *raftNode) leave(free int64) {
	n.disk.SetCapacity(0)
	n.c.inspect(func() error {
		total, unused, err := n.disk.Space("")
		n.disk.SetCapacity(max(total-unused+free, 1))
		return err
	})
}

// fill fills the disk of one node or of all for some seconds. The other program either leaves a
// little space, or keeps taking every byte.
func (d *partitions) fill(r *rand.Rand) {
	c := d.c
	victims := []*raftNode{c.victim(r)}
	if r.IntN(4) == 0 {
		victims = c.nodes
	}
	end, greedy := c.w.Now.Add(upTo(r, longestFault)), r.IntN(2) == 0
	for _, n := range victims {
		n.fill(r, end, greedy)
	}
}

func (n *raftNode) fill(r *rand.Rand, end time.Time, greedy bool) {
	c := n.c
	if n.filled || c.data.undeleting {
		return
	}
	c.w.Log("n%d: the disk fills up, to the last byte %v", n.id, greedy)
	n.filled, n.wasFilled = true, true
	n.leave(r.Int64N(n.reserve() * 5 / 4))
	var again func()
	again = func() {
		n.filled = !c.calm && c.w.Now.Before(end)
		if !n.filled {
			c.w.Log("n%d: the disk has room", n.id)
			n.disk.SetCapacity(0)
			return
		}
		if greedy {
			n.leave(0)
		}
		c.w.After(50*time.Millisecond, again)
	}
	again()
}

// waitForSpace replaces the wait of a write that has used up the reserve file. A step can't wait
// here, so a few bytes become free at once.
func (n *raftNode) waitForSpace(_ string, _ error, waits int) bool {
	const enough = 16 // so many waits free more than any write needs
	if !n.filled || waits > enough {
		return false // a script has injected the error
	}
	n.c.Stats["writes waited for space"]++
	n.leave(256 << waits)
	return true
}

// checkSpace does the work of storageloop.SpaceMonitor. No directory may fail for lack of space.
func (b *broker) checkSpace() error {
	b.in(200*time.Millisecond, b.checkSpace)
	for _, d := range b.n.files.Dirs() {
		if err := d.Err(); vfs.NoSpace(err) {
			return err
		}
		was := d.Space().Usage()
		if is := d.Space().Check(); is.Resumes == was.Resumes {
			continue
		}
		b.n.c.Stats["full directories resumed"]++
		if was.Refused > 0 {
			b.n.c.Stats["directories resumed after refusals"]++
		}
		if b.replicas != nil {
			b.replicas.SpaceFreed(b.n.clock())
			b.listed = nil
		}
	}
	return nil
}

// decay is the state of OperationsConfig.RotEvery.
type decay struct {
	// rotBelow is the end of the last segment that was damaged in a replica. The checks of each
	// step leave out what lies below it, and repaired looks at it in the end.
	rotBelow map[rotPlace]kafka.Offset
	// flipped has the starts of the batches whose offset or epoch was changed, which no checksum
	// shows. The value is the start that was written.
	flipped map[batchStart]batchStart
	// intact has what those starts were before. A second flip of a bit brings that back.
	intact map[batchStart]bool
	// indexRotted has the replicas in which a header index was damaged or removed.
	indexRotted map[rotPlace]bool
	stats       scrub.Stats
	// repairedLate is set if a repair has ended just before the transactional producers stopped.
	// Their writes may have waited for it. A later repair counts only with refusedWhenCalm.
	repairedLate bool
	// refusedWhenCalm is set if one of their writes got KAFKA_STORAGE_ERROR after the faults.
	refusedWhenCalm bool
	// tearsSectors is set if a script damages the logs in power failures.
	tearsSectors bool
}

type rotPlace struct {
	broker    kafka.BrokerID
	partition int32
}

// rotten reports whether a fault of the files explains an error.
func (d *partitions) rotten(id kafka.BrokerID, p kafka.TopicPartition, err error) bool {
	damagedOrRemoved := errors.As(err, new(*logfile.CorruptError)) || logfile.IsNotExist(err)
	return damagedOrRemoved && d.c.node(id).hadFault(p)
}

// unlessRotten drops the error of a log that has failed because of an injected fault. A node only
// logs that. The replica must still heal.
func (b *broker) unlessRotten(l *storage.Log, err error) error {
	if b.n.c.data.rotten(b.n.id, l.Partition(), err) {
		return nil
	}
	return err
}

// storedSegment is a segment as it is on a disk.
type storedSegment struct {
	file
	base, end kafka.Offset
	whole     bool // it has every committed batch from the log start on, and nothing else below them
}

// stored reads the segments of a running broker's replica. It returns nil if that is offline.
func (d *partitions) stored(n *raftNode, id int32) (l *storage.Log, segments []storedSegment) {
	l = n.logOf(id)
	if l == nil {
		return nil, nil
	}
	for _, f := range n.backUp(l.Path()) {
		name := strings.TrimPrefix(f.name, l.Path()+"/") // a copy in a subdirectory doesn't count
		if base, err := strconv.ParseInt(strings.TrimSuffix(name, ".log"), 10, 64); err == nil {
			if len(segments) > 0 {
				segments[len(segments)-1].end = base
			}
			segments = append(segments, storedSegment{file: f, base: base, end: l.EndOffset()})
		}
	}
	for i := range segments {
		s := &segments[i]
		next, end := s.base, min(s.end, l.HighWatermark())
		for rest := s.data; next < end; {
			var b record.Batch
			if b, rest, _ = record.Next(rest); b == nil || b.Check() != nil || b.BaseOffset() < next || b.BaseOffset() > max(next, l.LocalStartOffset()) {
				break
			}
			if j := find(d.committed[id], b.BaseOffset()); b.LastOffset() >= l.LocalStartOffset() &&
				(j < 0 || d.committed[id][j].entry != (entry{b.BaseOffset(), b.LastOffset(), b.PartitionLeaderEpoch(), sumOf(b)})) {
				break
			}
			next = b.NextOffset()
		}
		s.whole = next >= end || end <= l.LocalStartOffset()
	}
	return l, segments
}

// rot flips a bit or zeroes a block in a sealed segment, if another replica has a good copy of it.
func (d *partitions) rot(r *rand.Rand) { d.rotSegment(r, false) }

// rotActive does the same to the committed batches of an active segment.
func (d *partitions) rotActive(r *rand.Rand) { d.rotSegment(r, true) }

func (d *partitions) rotSegment(r *rand.Rand, active bool) {
	n, id := d.c.anyNode(r), int32(r.IntN(d.cfg.Partitions))
	l := n.logOf(id)
	if l == nil || d.c.w.Now.Before(n.paused) || (d.hasKeepers() && !d.mayLose(n, id)) {
		return
	}
	d.c.inspect(func() error {
		if !active && r.IntN(3) == 0 { // recovery then reads the damaged segment
			if _, err := l.Seal(n.clock()); err != nil {
				return n.broker.unlessRotten(l, err)
			}
		}
		return errors.Join(n.broker.unlessRotten(l, l.Flush(l.EndOffset())), l.Dir().Checkpoints().WriteRecoveryPoints())
	})
	_, segments := d.stored(n, id)
	var s storedSegment
	h := batchRotted
	switch {
	case active && len(segments) > 0:
		s, h = segments[len(segments)-1].below(min(l.HighWatermark(), l.RecoveryPoint())), activeRotted
	case len(segments) > 1:
		s = segments[max(len(segments)-2-r.IntN(2)*r.IntN(len(segments)), 0)]
	}
	if len(s.data) <= record.HeaderSize || s.end > l.HighWatermark() {
		return
	}
	if !d.hasKeepers() && !slices.ContainsFunc(d.c.nodes, func(o *raftNode) bool { return o != n && d.holds(o, id, s, l.LocalStartOffset()) }) {
		return
	}
	d.c.Stats["segments rotted"]++
	d.c.countIf(n.copiesAgain(l.Partition()), rotDuringCopy)
	d.c.countIf(active, "active segments rotted")
	n.noteHarm(s.file, h)
	d.rotBelow[rotPlace{n.id, id}] = max(d.rotBelow[rotPlace{n.id, id}], s.end)
	d.damage(r, n, l, s)
	if r.IntN(10) == 0 {
		n.restart()
	}
}

// below returns the beginning of a segment, up to an offset or to its first damage.
func (s storedSegment) below(end kafka.Offset) storedSegment {
	size := 0
	for at, b := range s.batches() {
		if b.NextOffset() > end {
			break
		}
		size = at + len(b)
	}
	s.data, s.end = s.data[:size], end
	return s
}

// holds reports whether a node has a good copy of a segment's offsets from start on, and can be
// started with it. It syncs that copy, because no repair survives the loss of the last one.
func (d *partitions) holds(n *raftNode, id int32, s storedSegment, start kafka.Offset) bool {
	l, segments := d.stored(n, id)
	if l == nil || l.HighWatermark() < s.end || l.LocalStartOffset() > max(start, s.base) {
		return false
	}
	for i, o := range segments {
		if !o.whole && ((o.base < s.end && s.base < o.end) || i >= len(segments)-2) {
			return false
		}
	}
	if l.RecoveryPoint() < s.end {
		d.c.Stats["copies synced before rot"]++
		n.syncLog(l)
	}
	return l.RecoveryPoint() >= s.end
}

// syncLog makes a log and its recovery point durable.
func (n *raftNode) syncLog(l *storage.Log) {
	n.c.inspect(func() error {
		return errors.Join(n.broker.unlessRotten(l, l.Flush(l.EndOffset())), l.Dir().Checkpoints().WriteRecoveryPoints())
	})
}

func (d *partitions) damage(r *rand.Rand, n *raftNode, l *storage.Log, s storedSegment) {
	var starts []int // of the batches, as far as earlier damage shows them
	for pos := 0; pos+record.HeaderSize < len(s.data); {
		starts = append(starts, pos)
		size, _, _ := record.PeekSize(s.data[pos:])
		pos += max(size, record.HeaderSize)
	}
	at, changed, stat := r.IntN(len(s.data)), slices.Clone(s.data), "segment bits flipped"
	switch r.IntN(3) {
	case 0:
		at, stat = at/512*512, "blocks zeroed"
		clear(changed[at:min(at+512, len(changed))])
	case 1:
		at, stat = starts[r.IntN(len(starts))]+r.IntN(27), "header bits flipped"
		fallthrough
	default:
		changed[at] ^= 1 << r.IntN(8)
	}
	d.c.w.Log("n%d: %s at byte %d of %s", n.id, stat, at, s.name)
	d.c.Stats[stat]++
	d.c.inspect(func() error {
		var errs []error
		for bit := 8 * at; bit < 8*min(at+512, len(changed)); bit++ {
			if (changed[bit/8]^s.data[bit/8])>>(bit%8)&1 != 0 {
				errs = append(errs, n.disk.FlipBit(s.name, int64(bit)))
			}
		}
		return errors.Join(errs...)
	})
	for pos := range s.placedBatches() { // earlier damage may hide some from starts
		starts = append(starts, pos)
	}
	for _, pos := range starts {
		if was, is := s.data[pos:], changed[pos:]; !bytes.Equal(was[:epochEnd], is[:epochEnd]) {
			d.noteFlip(batchStart(was), batchStart(is))
		}
	}
	d.waiveUnwitnessed(n, l, n.reread(s.file))
}

// reread returns a file as it is now.
func (n *raftNode) reread(f file) file {
	n.c.inspect(func() (err error) {
		f.data, err = n.disk.ReadFile(f.name, math.MaxInt32)
		return err
	})
	return f
}

// repaired checks at the end of a run that all replicas are whole (R1). It returns false if the run
// has ended in a state that needs an operator; see test/faults/drills/README.md.
func (d *partitions) repaired() bool {
	if d.losesFiles() {
		d.checkHealed()
		return d.c.w.failed == nil && !d.c.w.abandoned
	}
	if d.cfg.Operations.RotEvery == 0 {
		return true
	}
	d.c.Stats["ranges repaired"] += int(d.stats.Repaired.Load())
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		if why := d.needsOperator(id, &p); why != "" {
			d.c.w.Abandon(why)
			return false
		}
		for _, m := range p.Replicas {
			l, segments := d.stored(d.c.node(m), id)
			if l == nil {
				d.c.w.Fail("R1", "partition %d is offline on node %d", id, m)
			}
			for _, s := range segments {
				if !s.whole {
					d.c.w.Fail("R1", "node %d still has damage in %s; it knows of %+v", m, s.name, d.c.node(m).broker.replicas.Findings(l.Partition()))
				}
			}
		}
	}
	return true
}

func (d *partitions) needsOperator(id int32, p *metadata.Partition) Excuse {
	for _, m := range p.Replicas {
		b, tp := d.c.node(m).broker, ownPartition(id)

		// A crash has undone an unanswered DeleteRecords on the leader, but not on its followers.
		if p.Leader == m && slices.ContainsFunc(b.replicas.Findings(tp), func(f repair.Finding) bool { return f.Lost && f.Last < d.started[id] }) {
			return deletedAndLost
		}
	}
	return ""
}

// startScrub runs the broker's check and repair, as package storageloop does.
func (b *broker) startScrub() {
	for _, d := range b.dirs {
		b.startChecker(d)
	}
	b.spawn(func(t *task) {
		r := scrub.NewRepairer(t.scrubOptions())
		for r.Step(); t.sleep(scrub.Tick) == nil; r.Step() {
		}
	})
}

func (b *broker) startChecker(d *replica.Dir) {
	for _, l := range d.Logs() {
		if gaps, err := l.Health().Adopt(); err != nil || len(gaps) > 0 {
			b.finding(l.Partition(), "warns of the gaps %+v (%v)", gaps, err)
		}
	}
	b.spawn(func(t *task) {
		for b.n.c.data.cfg.Operations.LateScrub && !b.n.c.calm {
			if t.sleep(time.Second) != nil {
				return
			}
		}
		b.n.c.countIf(b.n.c.data.cfg.Operations.LateScrub, "late scrubs")
		for c := scrub.NewChecker(t.scrubOptions(), d.Dir); t.sleep(c.Step()) == nil; {
		}
	})
}

func (t *task) scrubOptions() *scrub.Options {
	b, d := t.b, t.b.n.c.data
	interval := 30 * time.Second // only for R7
	if d.cfg.Operations.RotEvery > 0 || d.losesFiles() {
		interval = 5 * time.Second
	}
	return &scrub.Options{
		ID: b.n.id, Replicas: b.replicas, Log: findingsLog{b}, Stats: &d.stats, Interval: interval, BytesPerSecond: 20 << 20,
		Now: b.n.clock, Sleep: t.sleep, Ask: t.ask, Primary: b.standby,
		Repaired: func(*storage.Log) {
			left := d.lastTxn().Sub(d.c.w.Now)
			d.repairedLate = d.repairedLate || (left < 2*time.Second && (left > 0 || d.refusedWhenCalm))
		},
	}
}

// spawn runs f until it first blocks. It goes on only within steps of this process.
func (b *broker) spawn(f func(*task)) { b.n.c.w.spawn(b, f) }

// sleep lets anything happen in the meantime, sometimes even if d is 0.
func (t *task) sleep(d time.Duration) error {
	if r := t.b.n.c.w.Rand("tasks"); d == 0 && r.IntN(4) > 0 && t.yield != nil {
		return nil
	}
	t.b.in(d, t.resume)
	return t.block()
}

func (t *task) ask(to kafka.BrokerID, req kmsg.Request) (resp kmsg.Response, err error) {
	t.b.n.client(to, forScrub, brokerListener).request(req, 0, 2*time.Second, func(m kmsg.Response, e error) {
		resp, err = m, e
		t.b.soon(t.resume)
	})
	if stopped := t.block(); stopped != nil {
		return nil, stopped
	}
	return resp, err
}

type assignment struct {
	partition kafka.TopicIDPartition
	dir       kafka.DirectoryID
	accepted  func() // may be nil
	sameLog   bool
}

// Assigned reports a replica's directory, as package uplink does.
func (b *broker) Assigned(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
	if _, incomplete := extension.IncompleteEnd(dir); incomplete {
		b.n.c.Stats["incomplete replicas reported"]++
	} else if dir == kafka.DirLost {
		b.n.c.Stats["damaged replicas handed over"]++
	}
	b.queueAssignment(assignment{partition: p, dir: dir, accepted: accepted})
}

func (b *broker) AssignedSameLog(p kafka.TopicIDPartition, dir kafka.DirectoryID) {
	b.queueAssignment(assignment{partition: p, dir: dir, sameLog: true})
}

func (b *broker) queueAssignment(a assignment) {
	b.assigning = append(b.assigning, a)
	if len(b.assigning) == 1 {
		b.soon(b.sendAssignment)
	}
}

func (b *broker) sendAssignment() error {
	a, req := b.assigning[0], kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = int32(b.n.id), int64(b.lifecycle.Epoch())
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{ID: a.dir, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
		TopicID: a.partition.TopicID, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: a.partition.Partition}},
	}}}}
	extension.SameLog.SetIf(&req.Directories[0].Topics[0].Partitions[0].UnknownTags, a.sameLog)
	b.Ask(req, b.n.clock().Add(5*time.Second), func(_ kmsg.Response, err error) {
		if err == nil {
			b.assigning = b.assigning[1:]
			if a.accepted != nil {
				a.accepted()
			}
		}
		if len(b.assigning) > 0 {
			b.soon(b.sendAssignment)
		}
	})
	return nil
}

// This part lets a log directory fail, and plays the operator who runs highwater revive-dir. Only
// the last broker is hit, so min.insync.replicas=2 leaves a copy of each record.

// DiskFate says how a failed directory returns. With the zero value, none fails.
type DiskFate string

const (
	diskRepaired DiskFate = "repaired" // without some unsynced records
	diskReplaced DiskFate = "replaced" // empty
)

func (c *DataConfig) twoDirs() bool {
	return c.Files.Disk != "" || c.Guarded || c.Operations.MoveDirEvery > 0
}

// openDirs locks the broker's log directories.
func (b *broker) openDirs() error {
	n, paths := b.n, []string{"logs"}
	if n.c.data.cfg.twoDirs() {
		paths = append(paths, "logs2")
	}
	for _, path := range paths {
		id, err := n.dirID(path)
		if err != nil {
			return err
		}
		d, err := b.openDir(path)
		if err != nil {
			return err
		}
		b.dirs, b.found.Dirs = append(b.dirs, &replica.Dir{Dir: d, ID: id, Name: "/" + path}), append(b.found.Dirs, d)
	}
	b.found.All, b.found.Short = b.dirs, storageloop.ShortLogs(b.found.Dirs)
	n.crashedBeforeJournal = n.crashedBeforeJournal || slices.ContainsFunc(b.found.Dirs, lacksJournal)
	return nil
}

// lacksJournal reports whether a process has crashed with logs in a directory, but without a
// journal. That is created in the background, a moment after the first durable log.
func lacksJournal(d *storage.Dir) bool {
	clean, _ := d.Clean()
	_, hasRun := storage.ReadRun(d)
	if j := d.Journal(); clean || !hasRun || j.Intact() || j.Damage() != nil {
		return false
	}
	logs, _ := d.Partitions()
	return len(logs) > 0
}

func (b *broker) openDir(path string) (*storage.Dir, error) {
	n := b.n
	return storage.OpenDir(path, storage.Options{FS: n.disk, Files: n.files, SyncAllFrom: 2, JournalBytes: journalBytes, Rand: n.c.w.Rand("journal"), ProducerExpiration: 24 * time.Hour, Verification: !n.c.data.cfg.Scripted, Reserve: n.reserve()})
}

// dirID returns the ID of a log directory. One of several is formatted at its first use.
func (n *raftNode) dirID(path string) (kafka.DirectoryID, error) {
	if !n.c.data.cfg.twoDirs() {
		return n.dir, nil
	}
	m, err := logfile.ReadMeta(n.disk, path)
	if errors.Is(err, fs.ErrNotExist) {
		n.disk.SetCapacity(0) // the format precedes all faults
		m = logfile.Meta{Version: 1, ClusterID: clusterID, NodeID: n.id, DirectoryID: n.newDirID()}
		err = errors.Join(n.disk.MkdirAll(path), n.disk.SyncDir(""), logfile.WriteMeta(n.disk, path, m))
	}
	return m.DirectoryID, err
}

func (n *raftNode) newDirID() kafka.DirectoryID {
	id := n.dir
	binary.BigEndian.PutUint64(id[2:], n.c.w.Rand("directories").Uint64())
	return id
}

// dir returns the first log directory. In most runs it is the only one.
func (b *broker) dir() *replica.Dir { return b.dirs[0] }

func (b *broker) onlineDirs() []*replica.Dir {
	return slices.DeleteFunc(slices.Clone(b.dirs), func(d *replica.Dir) bool { return d == b.offline })
}

// dirsWithout returns the directories of the registration except for some, as package uplink does.
func (b *broker) dirsWithout(omit []kafka.DirectoryID) [][16]byte {
	return slices.DeleteFunc(slices.Clone(b.registration.LogDirs), func(d [16]byte) bool { return slices.Contains(omit, d) })
}

func (b *broker) dirsFailed(ids ...kafka.DirectoryID) { b.lifecycle.DirsFailed(b.n.clock(), ids...) }

// failDir makes a write to the last broker's first directory fail, and revives it later.
func (d *partitions) failDir(r *rand.Rand) {
	n := d.c.nodes[len(d.c.nodes)-1]
	b := n.broker
	if b == nil || b.table == nil || b.offline != nil || len(b.dir().Logs()) == 0 || d.c.w.Now.Before(n.paused) || d.undeleting {
		return
	}
	if d.cfg.Files.LosesPower && d.awaitsLostTail() {
		return
	}
	n.do(n.life, func() error {
		logs := b.dir().Logs()
		n.disk.SetFault(func(op memfs.Op) error {
			if op.Kind == memfs.OpSync {
				// Its pages would stay readable without being on the disk. A remount drops them,
				// which memfs.FS can't do for one directory. dropUnsynced stands for both.
				return nil
			}
			return errDisk
		})
		why := errors.Join(b.dir().Checkpoints().WriteHighWatermarks(), logs[0].Flush(logs[0].EndOffset()))
		n.disk.SetFault(nil)
		if b.dir().Err() == nil {
			return nil // there was nothing to write
		}
		d.c.w.Log("n%d: DIRECTORY FAULT", n.id)
		b.offline, n.lostEnds = b.dir(), true
		errs := []error{logdirs.Fail(b.replicas, b.offline.Dir, why, "data", b.dirsFailed), b.offline.Abandon()}
		for _, l := range logs {
			errs = append(errs, d.dropUnsynced(n, l))
		}
		for _, l := range logs {
			if taken := d.lastCopies(n, l); !taken.empty() {
				d.c.w.waive(bothCopiesTaken, taken, lossInvariants...)
				d.checkKept(l.Partition().Partition)
			}
		}
		b.later(upTo(r, 1+upTo(r, longestFault)), func() { b.spawn(func(t *task) { b.revive(r, t) }) })
		return errors.Join(errs...)
	})
}

// lastCopies returns the committed records that a log in a failed directory takes with it, because
// only a replica with lost files had copied them too. A keeper outside the ISR doesn't protect
// those.
func (d *partitions) lastCopies(n *raftNode, l *storage.Log) offsetRange {
	tp := l.Partition()
	keeper := d.keepers[tp.Partition]
	if tp.Topic != topicName || keeper == nil {
		return offsetRange{}
	}
	next := max(d.copied[rotPlace{keeper.id, tp.Partition}], d.cleaned[tp.Partition], l.LocalStartOffset())
	ends, lostFile := map[kafka.Offset]kafka.Offset{}, false // of the remaining batches, by base offset
	for _, o := range d.c.nodes {
		if o == n && d.cfg.Files.Disk == diskReplaced {
			continue
		}
		lostFile = lostFile || (o != n && o.lostFile(tp))
		for _, s := range slices.Concat(d.segmentsOf(o, "logs/"+tp.String()), d.segmentsOf(o, "logs2/"+tp.String())) {
			for b := range s.intactBatches() {
				ends[b.BaseOffset()] = b.NextOffset()
			}
		}
	}
	for ends[next] > next {
		next = ends[next]
	}
	if !lostFile {
		return offsetRange{}
	}
	return offsetRange{tp, next, d.end(tp.Partition)}
}

// dropUnsynced removes the batches above the recovery point from the newest segment.
func (d *partitions) dropUnsynced(n *raftNode, l *storage.Log) error {
	if l.RecoveryPoint() >= l.EndOffset() { // a rotten offset may seem to be above it
		return nil
	}
	for _, s := range d.newestSegments(n, l.Path(), 1) {
		for at, batch := range s.batches() {
			if batch.BaseOffset() >= l.RecoveryPoint() {
				d.c.Stats["unsynced ends dropped"]++
				dropped := offsetRange{l.Partition(), batch.BaseOffset(), l.EndOffset()}
				if earlier := d.droppedEnds[l.Partition()]; earlier.end > dropped.end { // not regained
					dropped.first, dropped.end = min(dropped.first, earlier.first), earlier.end
				}
				d.droppedEnds[l.Partition()] = dropped
				return truncateFile(n.disk, s.name, at)
			}
		}
	}
	return nil
}

func (b *broker) revive(r *rand.Rand, t *task) {
	for b.n.filled { // revive-dir refuses a disk on which it can't write
		if t.sleep(200*time.Millisecond) != nil {
			return
		}
	}
	c, v := b.n.c, b.revival(t)
	c.inspect(func() error { return b.tryWrongDisk(r, v) })
	v.Replace = c.data.cfg.Files.Disk == diskReplaced
	if v.Replace {
		c.inspect(func() error { return errors.Join(v.FS.RemoveAll(v.Path), v.FS.Mkdir(v.Path), v.FS.SyncDir("")) })
	}
	switch state, err := v.Run(); {
	case err == nil:
		c.w.Log("n%d has revived its directory: %+v", b.n.id, state)
		c.Stats["directories revived"]++
	case !errors.Is(err, scrub.ErrStopped):
		c.w.Fail("D27", "node %d can't revive its directory: %v", b.n.id, err)
	}
}

func (b *broker) revival(t *task) logdirs.Revival {
	known := map[string]kafka.DirectoryID{}
	for _, d := range b.dirs {
		known[d.Path()] = d.ID
	}
	return logdirs.Revival{
		Path: b.offline.Path(), Name: b.offline.Name, ID: b.n.id, ClusterID: clusterID, Known: known, FS: b.n.disk, Replicas: b.replicas,
		NewID: b.n.newDirID, Open: b.openDir, Assign: b.Assigned, Unregister: b.dirsFailed,
		Image:    func() *metadata.Image { return b.image },
		Step:     func(step string) { b.n.c.w.Log("n%d revives its directory: %s", b.n.id, step) },
		Released: func(*storage.Dir) bool { return true },
		Recover: func(d *storage.Dir) (map[kafka.TopicPartition]error, error) {
			b.reviving = d
			return b.load(d)
		},
		Await: func(_ string, holds func() bool) (err error) {
			for err == nil && !holds() {
				err = t.sleep(20 * time.Millisecond)
			}
			return err
		},
		Register: func(id kafka.DirectoryID) {
			b.registration.LogDirs = append(b.dirsWithout([]kafka.DirectoryID{id}), id)
			b.lifecycle.DirRevived(b.n.clock(), id)
		},
		Adopt: func(d *replica.Dir, startReplicas func(time.Time)) {
			if !slices.Contains(b.image.Broker(b.n.id).LogDirs, d.ID) {
				b.n.c.w.Fail("D27", "node %d uses a directory that is not registered", b.n.id)
			}
			b.dirs, b.offline, b.reviving = []*replica.Dir{d, b.dirs[1]}, nil, nil
			startReplicas(b.n.clock())
			b.startChecker(d)
		},
	}
}

// tryWrongDisk mounts something else in the place of the failed directory for a moment. The broker
// must refuse it (D27).
func (b *broker) tryWrongDisk(r *rand.Rand, v logdirs.Revival) error {
	own, other := b.offline.ID, b.n.newDirID()
	mistakes := []struct {
		what          string
		cluster       string // "" means no meta.properties
		node          kafka.BrokerID
		id            kafka.DirectoryID
		used, replace bool
	}{
		{what: "a mount point without its disk"},
		{what: "partitions without meta.properties", used: true, replace: true},
		{"the disk of another cluster", "simulated-cluster-1111", v.ID, other, false, true},
		{"the disk of another node", clusterID, v.ID + 1, other, false, true},
		{"a reserved ID", clusterID, v.ID, kafka.DirLost, false, true},
		{"the disk of its other directory", clusterID, v.ID, b.dirs[1].ID, false, true},
		{"an older disk with partitions", clusterID, v.ID, other, true, false},
		{"a new disk without --replace", clusterID, v.ID, other, false, false},
		{"the old disk with --replace", clusterID, v.ID, own, true, true},
	}
	m := mistakes[r.IntN(len(mistakes))]
	v.FS, v.Replace = memfs.New(), m.replace
	errs := []error{v.FS.Mkdir(v.Path)}
	if m.cluster != "" {
		errs = append(errs, logfile.WriteMeta(v.FS, v.Path, logfile.Meta{Version: 1, ClusterID: m.cluster, NodeID: m.node, DirectoryID: m.id}))
	}
	if m.used {
		errs = append(errs, v.FS.Mkdir(v.Path+"/t-0"))
	}
	v.Open = func(string) (*storage.Dir, error) {
		b.n.c.w.Fail("D27", "node %d accepts %s", v.ID, m.what)
		return nil, errDisk
	}
	_, err := v.Run()
	b.n.c.w.Log("n%d is given %s: %v", v.ID, m.what, err)
	return errors.Join(errs...)
}
