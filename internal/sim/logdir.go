package sim

import (
	"errors"
	"iter"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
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
	n.disk.SetFault(func(op vfs.Op) error {
		if n.broker != b || op.Kind != vfs.OpWrite && op.Kind != vfs.OpSync || !strings.HasPrefix(op.Name, "logs/") || path.Ext(op.Name) != ".log" {
			return nil
		}
		if op.Kind == vfs.OpWrite && path.Dir(op.Name) == b.failedLog {
			d.c.w.Fail("D24", "node %d appends to %s after an I/O error", n.id, op.Name)
		}
		if left--; left != 0 || d.c.calm {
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
	}
	b.n.crashWith(!failed, true)
	b.n.startAfter(100 * time.Millisecond)
}

// checkCleanMark checks that a directory has no clean-shutdown mark after an I/O error, or if its
// logs still need recovery (D24).
func (b *broker) checkCleanMark() {
	wasClean, _ := b.dir.Clean()
	if b.failedLog == "" && (wasClean || b.replicas != nil) {
		return
	}
	if _, err := b.n.disk.ReadFile("logs/.kafka_cleanshutdown", 1<<10); err == nil {
		b.n.c.w.Fail("D24", "node %d marks its directory as clean; failed log %q, recovered %v", b.n.id, b.failedLog, b.replicas != nil)
	}
}

// keptLogs counts the partition directories that are not marked for deletion. It includes stray
// ones.
func (b *broker) keptLogs() (count int) {
	b.n.c.inspect(func() error {
		entries, err := b.n.disk.List("logs")
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), "-delete") {
				count++
			}
		}
		return err
	})
	return count
}

// startReplicas applies the first image. A log that is missing from it must not be deleted (D25).
func (b *broker) startReplicas() {
	aside := b.keptLogs() - len(b.dir.Logs())
	opened := b.dir.Logs()
	b.replicas.Start(b.n.clock(), b.image)
	for _, l := range opened {
		if b.dir.Log(l.Partition()) != l {
			aside++
			b.n.c.Stats["stray logs"]++
		}
	}
	if lost := aside + len(b.dir.Logs()) - b.keptLogs(); lost > 0 {
		b.n.c.w.Fail("D25", "node %d deletes %d logs that its metadata doesn't name", b.n.id, lost)
	}
}

// crowding is the state of a node for OperationsConfig.FillEvery.
type crowding struct {
	files  *storage.Files // of the present process
	filled bool           // another program is using the disk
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
		if n.filled {
			continue
		}
		c.w.Log("n%d: the disk fills up, to the last byte %v", n.id, greedy)
		n.filled = true
		n.leave(r.Int64N(n.reserve() * 5 / 4))
		var again func()
		again = func() {
			if n.filled = !c.calm && c.w.Now.Before(end); !n.filled {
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
}

// waitForRoom replaces the wait of a write that has used up the reserve file. A step can't wait
// here, so a few bytes become free at once.
func (n *raftNode) waitForRoom(_ string, _ error, waits int) bool {
	n.c.Stats["writes waited for space"]++
	n.leave(256 << waits)
	return true
}

// checkRoom does the work of storageloop.RoomWatch. No directory may fail for lack of space.
func (b *broker) checkRoom() error {
	b.in(200*time.Millisecond, b.checkRoom)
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
			b.replicas.RoomReturned(b.n.clock())
			b.listed = nil
		}
	}
	return nil
}

// decay is the state of OperationsConfig.RotEvery.
type decay struct {
	// rotBelow is the end of the last segment that was damaged in a replica. The checks of each
	// step leave out what lies below it, and mended looks at it in the end.
	rotBelow map[rotPlace]kafka.Offset
	stats    scrub.Stats
	tasks    []func() // each ends a coroutine
}

type rotPlace struct {
	broker    kafka.BrokerID
	partition int32
}

// rotten reports whether rot explains an error.
func (d *partitions) rotten(id kafka.BrokerID, p kafka.TopicPartition, err error) bool {
	return errors.As(err, new(*logfile.CorruptError)) && p.Topic == topicName && d.rotBelow[rotPlace{id, p.Partition}] > 0
}

// storedSegment is a segment as it is on a disk.
type storedSegment struct {
	file
	base, end kafka.Offset
	whole     bool // it has every committed batch from the log start on, and nothing else below them
}

// stored reads the segments of a running broker's replica. It returns nil if that is offline.
func (d *partitions) stored(n *raftNode, id int32) (l *storage.Log, segments []storedSegment) {
	if n.broker == nil || n.broker.replicas == nil {
		return nil, nil
	}
	r, err := n.broker.replicas.Lookup(topicName, id)
	if err != nil || !online(r) {
		return nil, nil
	}
	l = r.Log()
	d.c.inspect(func() error {
		files, err := readTree(n.disk, l.Path())
		for _, f := range files {
			if base, err := strconv.ParseInt(strings.TrimSuffix(path.Base(f.name), ".log"), 10, 64); err == nil {
				if len(segments) > 0 {
					segments[len(segments)-1].end = base
				}
				segments = append(segments, storedSegment{file: f, base: base, end: l.EndOffset()})
			}
		}
		return err
	})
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
func (d *partitions) rot(r *rand.Rand) {
	n, id := d.c.anyNode(r), int32(r.IntN(d.cfg.Partitions))
	l, _ := d.stored(n, id)
	if l == nil || d.c.w.Now.Before(n.paused) {
		return
	}
	d.c.inspect(func() error {
		if r.IntN(3) == 0 { // recovery then reads the damaged segment
			if _, err := l.Seal(n.clock()); err != nil {
				return err
			}
		}
		return errors.Join(l.Flush(l.EndOffset()), n.broker.dir.Checkpoints().WriteRecoveryPoints())
	})
	_, segments := d.stored(n, id)
	if len(segments) < 2 {
		return
	}
	s := segments[max(len(segments)-2-r.IntN(2)*r.IntN(len(segments)), 0)]
	if len(s.data) == 0 || s.end > l.HighWatermark() || !slices.ContainsFunc(d.c.nodes, func(o *raftNode) bool { return o != n && d.holds(o, id, s, l.LocalStartOffset()) }) {
		return
	}
	if d.rotBelow == nil {
		d.rotBelow = map[rotPlace]kafka.Offset{}
	}
	d.rotBelow[rotPlace{n.id, id}] = max(d.rotBelow[rotPlace{n.id, id}], s.end)
	d.damage(r, n, l, s)
	if r.IntN(10) == 0 {
		n.restart()
	}
}

// holds reports whether a node has a good copy of a segment's offsets from start on, and can be
// started with it.
func (d *partitions) holds(n *raftNode, id int32, s storedSegment, start kafka.Offset) bool {
	l, segments := d.stored(n, id)
	if l == nil || l.HighWatermark() < s.end || l.LocalStartOffset() > max(start, s.base) {
		return false
	}
	for i, o := range segments {
		if !o.whole && (o.base < s.end && s.base < o.end || i >= len(segments)-2) {
			return false
		}
	}
	return true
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
		// Retention takes the age of a damaged segment from its file, which vfs.Mem doesn't date.
		errs := []error{n.disk.SetModTime(s.name, n.clock())}
		for bit := 8 * at; bit < 8*min(at+512, len(changed)); bit++ {
			if (changed[bit/8]^s.data[bit/8])>>(bit%8)&1 != 0 {
				errs = append(errs, n.disk.FlipBit(s.name, int64(bit)))
			}
		}
		return errors.Join(errs...)
	})
	// A follower can't notice a wrong offset or epoch in what it copies. So here the check comes
	// first.
	if slices.ContainsFunc(starts, func(pos int) bool { return pos <= at && at < pos+16 }) {
		d.c.inspect(func() error {
			_, err := l.CheckSegment(s.base, n.clock(), func(int) error { return nil })
			return errors.Join(err, n.broker.dir.SaveScrub(nil))
		})
	}
}

// mended checks at the end of a run that all replicas are whole (R1). It returns false if the run
// has ended in a state that needs an operator; see docs/operations/failures.md.
func (d *partitions) mended() bool {
	if d.cfg.Operations.RotEvery == 0 {
		return true
	}
	d.c.Stats["ranges repaired"] += int(d.stats.Repaired.Load())
	for id := range int32(d.cfg.Partitions) {
		p, _ := d.partition(id)
		if why := d.needsOperator(id, &p); why != "" {
			d.c.Stats["runs in which "+why]++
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

func (d *partitions) needsOperator(id int32, p *metadata.Partition) string {
	for _, m := range p.Replicas {
		b, tp := d.c.node(m).broker, kafka.TopicPartition{Topic: topicName, Partition: id}
		// Without a leader, the others never learn that their copies are committed.
		if p.Leader == kafka.NoBroker && slices.Contains(slices.Concat(p.ELR, p.LastKnownELR), m) && slices.Contains(b.dir.Refused(), tp) {
			return "the only eligible leader was refused"
		}
		// Too few replicas are online to commit what the leader has, and the repair needs that.
		if l, _ := d.stored(d.c.node(m), id); p.Leader == m && l != nil && l.HighWatermark() < l.EndOffset() && len(p.Replicas)-d.refusals(p, tp) < d.cfg.MinISR {
			return "the leader couldn't commit the source of a repair"
		}
		// A crash has undone DeleteRecords on the leader, but not on its followers.
		if p.Leader == m && slices.ContainsFunc(b.replicas.Findings(tp), func(f repair.Finding) bool { return f.Lost && f.Last < d.started[id] }) {
			return "deleted records were lost"
		}
	}
	return ""
}

// refusals counts the replicas whose logs the start has refused.
func (d *partitions) refusals(p *metadata.Partition, tp kafka.TopicPartition) (n int) {
	for _, m := range p.Replicas {
		if slices.Contains(d.c.node(m).broker.dir.Refused(), tp) {
			n++
		}
	}
	return n
}

// startScrub runs the broker's check and repair, as package storageloop does.
func (b *broker) startScrub() {
	d := b.n.c.data
	if d.cfg.Operations.RotEvery == 0 {
		return
	}
	log := b.log()
	if b.n.c.w.Trace != nil {
		log = slog.New(slog.NewTextHandler(traced{b}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}}))
	}
	options := func(t *task) *scrub.Options {
		return &scrub.Options{
			ID: b.n.id, Replicas: b.replicas, Log: log, Stats: &d.stats, Interval: 5 * time.Second, BytesPerSecond: 20 << 20,
			Now: b.n.clock, Sleep: t.sleep, Ask: t.ask,
		}
	}
	b.spawn(func(t *task) {
		for c := scrub.NewChecker(options(t), b.dir.Dir); t.sleep(c.Step()) == nil; {
		}
	})
	b.spawn(func(t *task) {
		r := scrub.NewRepairer(options(t))
		for r.Step(); t.sleep(scrub.Tick) == nil; r.Step() {
		}
	})
}

// traced writes a broker's log lines to the trace.
type traced struct{ b *broker }

func (t traced) Write(line []byte) (int, error) {
	t.b.n.c.w.Log("n%d: %s", t.b.n.id, line[:len(line)-1])
	return len(line), nil
}

// task runs code that blocks, as a coroutine. It only runs within steps of its process.
type task struct {
	b      *broker
	yield  func(struct{}) bool
	resume func() error
}

// spawn runs f until it first blocks.
func (b *broker) spawn(f func(*task)) {
	t := &task{b: b}
	next, stop := iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		f(t)
	})
	t.resume = func() error {
		next()
		b.listed = nil // a repaired log may have been opened
		return nil
	}
	b.n.c.data.tasks = append(b.n.c.data.tasks, stop)
	next()
}

// endTasks ends the coroutines of all processes.
func (d *partitions) endTasks() {
	for _, stop := range d.tasks {
		stop()
	}
}

// sleep lets anything happen in the meantime, sometimes even if d is 0.
func (t *task) sleep(d time.Duration) error {
	if r := t.b.n.c.w.Rand("tasks"); d == 0 && r.IntN(4) > 0 && t.yield != nil {
		return nil
	}
	t.b.in(d, t.resume)
	return t.block()
}

func (t *task) block() error {
	if t.yield == nil || !t.yield(struct{}{}) {
		t.yield = nil
		return scrub.ErrStopped
	}
	return nil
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
}

// assign reports a replica's directory, as package uplink does.
func (b *broker) assign(p kafka.TopicIDPartition, dir kafka.DirectoryID, _ func()) {
	if _, incomplete := dir.IncompleteEnd(); incomplete {
		b.n.c.Stats["incomplete replicas reported"]++
	} else if dir == kafka.DirLost {
		b.n.c.Stats["damaged replicas handed over"]++
	}
	if b.assigning = append(b.assigning, assignment{p, dir}); len(b.assigning) == 1 {
		b.soon(b.sendAssignment)
	}
}

func (b *broker) sendAssignment() error {
	a, req := b.assigning[0], kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = int32(b.n.id), int64(b.lifecycle.Epoch())
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{ID: a.dir, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
		TopicID: a.partition.TopicID, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: a.partition.Partition}},
	}}}}
	b.ask(req, b.n.clock().Add(5*time.Second), func(_ kmsg.Response, err error) {
		if err == nil {
			b.assigning = b.assigning[1:]
		}
		if len(b.assigning) > 0 {
			b.soon(b.sendAssignment)
		}
	})
	return nil
}
