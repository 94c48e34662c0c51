package mirror

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/effort"
)

var (
	modelSeeds = flag.Uint64("seeds", effort.Seeds[uint64](500), "how many seeds TestModel runs")
	modelSeed  = flag.Uint64("seed", 0, "run only this seed of TestModel, and print its steps")
)

// TestModel runs the mirror between two simulated clusters. Each seed has a few kinds of faults.
// The model knows the identity of each record, and checks:
//
//  1. No group skips a record, unless a warning about the skip names it and the partition.
//  2. The copy keeps the order.
//  3. With exactly-once, nothing is doubled.
//  4. Without a fault, there is no finding, no refusal and no warning.
func TestModel(t *testing.T) {
	const shards = 4
	for shard := range uint64(shards) {
		t.Run(fmt.Sprint(shard), func(t *testing.T) {
			t.Parallel()
			flow := flowOf(t)
			for seed := max(*modelSeed, 1) + shard; seed <= cmp.Or(*modelSeed, *modelSeeds); seed += shards {
				if err := runModel(*flow, seed); err != nil {
					t.Errorf("-seed %d: %v", seed, err)
				}
			}
		})
	}
}

type model struct {
	*rand.Rand
	process
	flow                                              *Flow
	source, target, positions, syncLog, checkpointLog *modelLog
	groups                                            []*modelGroup
	delayed                                           []*request
	latest, dropsSyncs                                bool
	records, refused                                  int // the last id, and the one that the target refuses
	producers                                         int64
	stopped                                           error // why the last session couldn't begin

	// faulty means that a log or a process has had a fault, and happened has their names.
	faulty   bool
	happened map[string]bool
	orphaned bool // a process has died with a write in flight
	err      error
}

type modelGroup struct {
	name     string
	side     Side
	commits  [2]*Commit
	noEpochs bool
	// read also has the records whose loss is not the mirror's fault, or was announced.
	read map[int]bool
}

type event struct {
	name string
	run  func()
}

func runModel(flow Flow, seed uint64) error {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), flow: &flow, happened: map[string]bool{},
		source: newModelLog(), target: newModelLog(), positions: newModelLog(), syncLog: newModelLog(), checkpointLog: newModelLog()}
	flow.ExactlyOnce, flow.Policy.Identity, flow.OffsetLagMax = m.IntN(2) == 0, m.IntN(2) == 0, m.Int64N(6)
	m.source.compacted = m.IntN(3) == 0
	m.target.compacted = m.source.compacted
	for i := range 3 {
		m.groups = append(m.groups, &modelGroup{name: fmt.Sprint("g", i), noEpochs: i == 2, read: map[int]bool{}})
	}
	faults := m.faults()
	m.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	faults = faults[:m.IntN(8)]
	m.trace("exactly-once %v, same names %v, compacted %v", flow.ExactlyOnce, flow.Policy.Identity, m.source.compacted)
	if m.IntN(4) == 0 {
		for range 40 {
			m.ordinary()
		}
		m.finish()
		m.downgrade(m.IntN(2) == 0)
		m.trace("upgrade")
		m.happened["upgrade"], m.faulty = true, true
		m.openSession()
	}
	if seed%7 == 0 {
		m.restoreBackup(Side(m.IntN(2)))
	}
	for step := 0; step < 200 && m.err == nil; step++ {
		if len(faults) == 0 || m.IntN(8) > 0 {
			m.ordinary()
			continue
		}
		f := faults[m.IntN(len(faults))]
		m.faulty, m.happened[f.name] = true, true
		f.run()
		m.verified = m.verified && !strings.HasPrefix(f.name, "positions")
		m.trace("FAULT %s: ends %d and %d", f.name, m.source.end(), m.target.end())
	}
	if m.err == nil {
		m.checkCopy()
	}
	return m.err
}

func (m *model) trace(format string, args ...any) {
	if *modelSeed != 0 {
		fmt.Printf(format+"\n", args...)
	}
}

func (m *model) check(ok bool, format string, args ...any) {
	if !ok && m.err == nil {
		m.err = fmt.Errorf("%s; after %q", fmt.Sprintf(format, args...), slices.Sorted(maps.Keys(m.happened)))
		m.trace("source: %v\ntarget: %v", m.source, m.target)
	}
}

func (m *model) had(faults ...string) bool {
	return slices.ContainsFunc(faults, func(f string) bool { return m.happened[f] })
}

func (m *model) log(side Side) *modelLog { return [2]*modelLog{m.source, m.target}[side] }

func (m *model) ordinary() {
	g, l := m.groups[m.IntN(len(m.groups))], m.log(Side(m.IntN(2)))
	switch n := m.IntN(40); {
	case n < 6:
		m.produce(m.source)
	case n < 21:
		m.work()
	case n < 28:
		m.consume(g)
	case n < 31:
		m.checkpoints()
	case n < 34:
		m.move(g)
	case n < 35:
		m.restore(g)
	case n < 36:
		l.elect()
	case n < 37 && l.compacted:
		l.compact(m.closed(l))
	case n == 37:
		[]*modelLog{m.positions, m.syncLog, m.checkpointLog}[m.IntN(3)].compact(math.MaxInt64)
	case n == 38:
		m.expire(l)
	case n == 39:
		m.repair()
	}
}

func (m *model) faults() []event {
	faults := []event{
		{"kill", m.kill},
		{"foreign", func() { m.produce(m.target) }},
		{"foreign", func() { m.produce(m.target) }},
		{"dropped syncs", func() { m.dropsSyncs = true }},
		{"latest", func() { m.latest = true }},
		{"refusal", func() { m.refused = m.records + 2 }},
		{"junk", func() {
			m.syncLog.append(modelRecord{id: 1, Record: Record{Value: []byte("junk")}})
			m.checkpointLog.append(modelRecord{id: 1, Record: Record{Value: []byte("junk")}})
		}},
		{"edit", m.edit},
		{"network", m.delay},
		{"network", m.delay},
		{"kill in flight", func() { m.delay(); m.kill() }},
	}
	for i, l := range []*modelLog{m.source, m.target, m.source, m.target, m.positions, m.syncLog, m.checkpointLog} {
		name := []string{"source", "target", "source", "target", "positions", "syncs", "checkpoints"}[i]
		faults = append(faults, event{name + " end", func() { l.truncate(l.end() - 1 - m.Int64N(10)) }})
		if i < 2 {
			continue // this fault is twice as frequent as the others
		}
		faults = append(faults,
			event{name + " start", func() { l.start += m.Int64N(l.stable() - l.start + 1) }},
			event{name + " damaged", func() {
				if l.end() > 0 {
					l.records[max(l.end()-1-m.Int64N(10), 0)].damaged = true
				}
			}},
			event{name + " recreated", func() {
				l.recreate()
				for _, g := range m.groups {
					if i < 4 {
						g.commits[i%2] = nil
					}
				}
			}})
	}
	return faults
}

// restoreBackup takes a cold backup of one side, goes on, and restores its log and commits.
// Producers write before the mirror is back, in a leader epoch that is now used twice.
func (m *model) restoreBackup(side Side) {
	l := m.log(side)
	traffic := func() {
		for range 3 {
			m.produce(m.source)
			m.consume(m.groups[m.IntN(len(m.groups))])
		}
		m.finish()
		m.checkpoints()
	}
	traffic()
	end, commits := l.end(), map[*modelGroup]*Commit{}
	for _, g := range m.groups {
		commits[g] = g.commits[side]
	}
	internal := map[*modelLog]kafka.Offset{} // the internal topics of that side, and their ends
	if m.IntN(2) == 0 {
		for _, l := range [2][]*modelLog{{m.syncLog}, {m.positions, m.checkpointLog}}[side] {
			internal[l] = l.end()
		}
	}
	l.elect()
	copied := m.cursor.Last
	traffic()
	if m.cursor.Last == copied {
		return
	}
	l.records, m.verified = l.records[:end], false
	for l, end := range internal {
		l.records = l.records[:end]
	}
	for g, c := range commits {
		g.commits[side] = c
	}
	for range m.IntN(7) {
		m.produce(l)
	}
	if m.IntN(3) == 0 {
		l.elect()
		m.produce(l)
	}
	if l.compacted && m.IntN(3) > 0 {
		m.hideRestore(side)
	}
	m.faulty, m.happened["backup"], m.happened[[2]string{"source end", "target end"}[side]] = true, true, true
	m.trace("FAULT backup of side %d at %d", side, end)
	if m.records%2 == 0 { // these don't wait for the copy to notice
		m.restore(m.groups[0])
		m.checkpoints()
	}
	if m.IntN(3) == 0 {
		m.kill()
		m.openSession()
		return
	}
	restored, _ := m.cursor.SourceRestored(m.source.look())
	if restored {
		restored, _ = m.cursor.SourceDiverges(m.source.look(), m.target.look())
	}
	if restored || m.IntN(2) == 0 {
		m.restart()
		m.openSession()
		return
	}
	m.cursor.TargetReconnected()
	m.produce(m.source)
	m.copy(false)
	if m.cursor != nil {
		m.audit()
	}
}

// hideRestore lets compaction remove the last copied offset of a restored side.
func (m *model) hideRestore(side Side) {
	l, last := m.log(side), m.cursor.Copy.LastCopied[side].Offset
	for l.end() <= last {
		m.produce(l)
	}
	m.records++
	l.append(modelRecord{id: m.records, key: l.records[last].key, producer: -1, foreign: side == Downstream})
	l.compact(l.end())
	// The copy would look the same if it had kept the records that these overwrite.
	for _, newer := range l.visible(last + 1) {
		for _, r := range m.source.visible(0) {
			r.overwritten = r.overwritten || (newer.foreign && newer.key == r.key)
		}
	}
	m.trace("compaction hides the restore")
}

func (m *model) delay() {
	if len(m.delayed) > 0 {
		m.deliver(m.delayed[0])
		m.delayed = m.delayed[1:]
	} else if m.cursor != nil {
		m.copy(true)
	}
}

// edit sets the position back, with a tool that keeps the header.
func (m *model) edit() {
	m.kill()
	if p, _, ok := m.saved(); ok && p.Last > 0 && p.Copy.Valid {
		r := p.Record(nil)
		r.Value = fmt.Appendf(nil, `{"offset":%d}`, m.Int64N(p.Last))
		m.positions.append(modelRecord{id: 1, Record: r})
		p, _, _ = m.saved()
		m.check(p.Next == p.Last+1, "an edit of the position is ignored")
	}
}

// repair stands for the election of a healthy replica.
func (m *model) repair() {
	for _, l := range []*modelLog{m.source, m.target, m.positions, m.syncLog, m.checkpointLog} {
		for i := range l.records {
			l.records[i].damaged = false
		}
	}
}

func (m *model) produce(l *modelLog) {
	var txn *transaction
	if m.IntN(3) == 0 {
		txn = &transaction{aborted: m.IntN(3) == 0}
		defer l.append(modelRecord{})
	}
	for range 1 + m.IntN(5) {
		m.records++
		l.append(modelRecord{id: m.records, key: m.IntN(12), producer: -1, txn: txn, foreign: l == m.target})
	}
}

// closed returns the start of the active segment. Without a fault, it has the last few seconds.
func (m *model) closed(l *modelLog) kafka.Offset {
	p, _, _ := m.saved()
	if l == m.target && !m.faulty {
		return p.Copy.Audited
	}
	return l.stable()
}

// expire is retention that is long enough: it deletes what all have read.
func (m *model) expire(l *modelLog) {
	p, _, _ := m.saved()
	for end := map[*modelLog]int64{m.source: p.Last, m.target: p.Downstream}[l]; l.start < min(end, m.closed(l)); l.start++ {
		r := &l.records[l.start]
		if r.committed() && slices.ContainsFunc(m.groups, func(g *modelGroup) bool { return !m.passed(g, r.id) }) {
			return
		}
	}
}

// expired reports whether a group's commit is before records that only its side has retained. A
// coarse translation can put it there.
func (m *model) expired(g *modelGroup, from Side) bool {
	ahead, there := m.log(from).records[min(g.commits[from].Offset, m.log(from).end()):], m.log(1-from)
	return slices.ContainsFunc(there.records[:there.start], func(r modelRecord) bool {
		return r.id > 0 && slices.ContainsFunc(ahead, func(x modelRecord) bool { return x.id == r.id })
	})
}

func (m *model) passed(g *modelGroup, id int) bool {
	l := m.log(g.side)
	for _, r := range l.visible(l.position(g.commits[g.side])) {
		if r.id == id {
			return false
		}
	}
	return g.read[id]
}

func (m *model) consume(g *modelGroup) {
	l := m.log(g.side)
	from := max(l.position(g.commits[g.side]), l.start)
	if to := min(from+m.Int64N(12), l.stable()); to > from {
		g.commits[g.side] = (&Commit{Offset: to, Epoch: l.records[to-1].epoch})
		if g.noEpochs {
			g.commits[g.side].Epoch = -1
		}
		g.pass(l, to)
	}
}

func (g *modelGroup) pass(l *modelLog, end kafka.Offset) {
	for i := range end {
		if r := &l.records[i]; r.committed() {
			g.read[r.id] = true
		}
	}
}

// view returns what the clusters say about a group. A commit without an epoch can come to lie
// behind new records, which the group then skips without any mirror.
func (m *model) view(g *modelGroup, from Side) Group {
	for side, c := range g.commits {
		l := m.log(Side(side))
		if c != nil && c.Epoch < 0 && g.noEpochs {
			g.pass(l, l.position(c))
		}
	}
	return Group{g.name, *cmp.Or(g.commits[from], &Commit{}), g.commits[1-from]}
}

// link returns nil if an internal topic can't be read.
func (m *model) link(link func(kafka.TopicPartition, Position, *Syncs, *Log, *Log) (*Link, error), source *Log) (*Link, Checkpoints) {
	syncs, published := new(Syncs), make(Checkpoints)
	p, _, ok := m.saved()
	ok = ok && m.readAll(m.syncLog, func(r Record) {
		if tp, s, ok := ParseSync(r); ok {
			syncs.Add(tp, s)
		}
	}) && m.readAll(m.checkpointLog, func(r Record) {
		if c, ok := ParseCheckpoint(r); ok {
			published[c.CheckpointKey] = c
		}
	})
	if !ok {
		return nil, nil
	}
	l, err := link(partition, p, syncs, source, m.target.look())
	m.check(err == nil, "link: %v", err)
	return l, published
}

func (m *model) checkpoints() {
	link := m.flow.VerifiedLink
	if m.verified {
		link = m.flow.Link
	}
	l, published := m.link(link, m.source.look())
	m.verified = l != nil && !l.Diverges()
	for i, g := range m.groups {
		if l == nil || g.commits[Upstream] == nil {
			continue
		}
		p, err := l.Checkpoint(published, m.view(g, Upstream))
		m.check(err == nil && (m.faulty || m.expired(g, Upstream) || p.Warnings == nil), "checkpoint: %v %q", err, p.Warnings)
		if p.Checkpoint == nil {
			continue
		}
		last := published[p.Checkpoint.CheckpointKey]
		m.check(m.faulty || p.Checkpoint.Downstream >= last.Downstream || p.Checkpoint.Upstream < last.Upstream || m.expired(g, Upstream), "the checkpoint of %s goes back", g.name)
		m.checkPassed("checkpoint", g, Downstream, p.Checkpoint.Downstream, p.Warnings)
		if p.New {
			m.checkpointLog.append(modelRecord{id: 1, key: i, Record: p.Checkpoint.Record()})
		}
		if i > 0 && g.side == Upstream { // sync.group.offsets.enabled
			g.commits[Downstream] = cmp.Or(p.Commit, g.commits[Downstream])
			m.checkPassed("commit", g, Downstream, m.target.position(g.commits[Downstream]), nil)
		}
	}
}

// warned reports whether a warning with some words names a group and the partition.
func warned(g *modelGroup, warnings []string, words string) bool {
	return slices.ContainsFunc(warnings, func(w string) bool {
		return strings.HasPrefix(w, g.name+" ") && strings.Contains(w, "t-0") && strings.Contains(w, words)
	})
}

// checkPassed checks that a group has read the records before an offset, or still gets them.
func (m *model) checkPassed(what string, g *modelGroup, side Side, to kafka.Offset, warnings []string) {
	l := m.log(side)
	m.trace("%s of %s %v %v: %d on side %d %q", what, g.name, g.commits[0], g.commits[1], to, side, warnings)
	m.check(to <= l.end(), "the %s of %s is beyond the end", what, g.name)
	var excused kafka.Offset
	for _, w := range warnings {
		if warned(g, []string{w}, "passes records") {
			fmt.Sscanf(w, g.name+" passes records before offset %d", &excused)
		}
	}
	if warned(g, warnings, "It skips records if") {
		excused = to
	}
	g.pass(l, min(excused, to, l.end()))
	for o, r := range l.visible(0) {
		if o < to && !g.read[r.id] {
			again := slices.ContainsFunc(l.records[min(to, l.end()):], func(x modelRecord) bool { return x.id == r.id && x.committed() })
			compacted := slices.ContainsFunc(m.source.records, func(x modelRecord) bool { return x.id == r.id && x.compacted })
			m.check(again || compacted, "the %s of %s skips #%d at %d on side %d", what, g.name, r.id, o, side)
			g.read[r.id] = true // a later loss of the second copy is not this move's fault
		}
	}
}

// lacking returns an unread record on one side that the other side doesn't have from an offset
// onward, or 0.
func (m *model) lacking(g *modelGroup, from Side, end, to kafka.Offset) int {
	there := m.log(1 - from)
	ahead := there.ids(to)
	for o, r := range m.log(from).visible(0) {
		if o < end && !g.read[r.id] && !ahead[r.id] && !r.overwritten &&
			!slices.ContainsFunc(there.records, func(x modelRecord) bool {
				return (x.id == r.id && x.compacted) || (there.compacted && x.key == r.key && x.id > r.id && x.foreign == r.foreign)
			}) {
			return r.id
		}
	}
	return 0
}

func (m *model) move(g *modelGroup) {
	if !m.faulty || m.IntN(2) == 0 {
		m.finish()
	}
	from, end := g.side, m.log(g.side).stable()
	waiting, _ := m.link(m.flow.Link, m.source.look())
	if waiting == nil || g.commits[from] == nil {
		return
	}
	view := m.view(g, from)
	obstacle, waitErr := waiting.Behind(from, view.Here.Offset, end)
	l, _ := m.link(m.flow.AuditedLink, m.source.look())
	s, err := l.Switch(from, view, end, 1000)
	var move Move
	move.Add(g.name, "there", []Step{s})
	refused := obstacle != "" || cmp.Or(waitErr, err) != nil || move.Risks != nil

	expired := m.expired(g, from)
	m.check(m.faulty || expired || (!refused && s.Notes == nil), "a drill is disturbed: %s %v %+v", obstacle, err, move)
	if refused {
		return
	}
	for _, c := range move.Groups[0].Commits() {
		m.checkPassed("switch", g, 1-from, c.Offset, move.Notes)
		id := m.lacking(g, from, end, c.Offset)
		m.check(id == 0, "the switch of %s from side %d loses #%d", g.name, from, id)
		g.side, g.commits[1-from] = 1-from, &c
		g.pass(m.log(g.side), min(c.Offset, m.log(g.side).end()))
	}
}

// restore checks what --source-lost would do now.
func (m *model) restore(g *modelGroup) {
	l, published := m.link(m.flow.VerifiedLink, nil)
	if l == nil || g.side != Upstream {
		return
	}
	s, err := l.SwitchWithoutSource(published, m.view(g, Upstream))
	m.check(err == nil, "restore: %v", err)
	trial := *g
	trial.read = maps.Clone(g.read)
	m.checkPassed("restore", &trial, Downstream, s.ToOffset, s.Notes)
	// The plan lists the position, and says that it knows nothing of the source's fate.
	p, _, _ := m.saved()
	if !m.had("source end", "source recreated") && !warned(g, s.Notes, "may miss") {
		id := m.lacking(&trial, Upstream, p.Next, s.ToOffset)
		m.check(id == 0, "the restore of %s loses #%d", g.name, id)
	}
}

// checkCopy ends the faults, and checks the order and the doubles.
func (m *model) checkCopy() {
	m.repair()
	for _, r := range m.delayed {
		m.deliver(r)
	}
	m.stopped = nil
	m.finish()
	forgot := m.had("positions end", "positions start", "positions recreated")
	m.check(m.stopped == nil || forgot || m.had("edit"), "the copy has stopped: %v", m.stopped)
	// An old position of Kafka's MirrorMaker that comes back looks like an operator's edit.
	edited := m.had("edit") || (m.had("upgrade") && m.had("positions end"))
	// Without transactions, records come again if a write has outlived its process, or if the logs
	// no longer show how far the copy has come.
	once := !edited && (m.flow.ExactlyOnce || (!m.orphaned && !m.target.compacted && len(m.happened) == 1 && m.had("network", "kill")))
	inSource, place, previous := m.source.ids(0), make(map[int]kafka.Offset), 0
	for o, r := range m.target.visible(0) {
		if !r.foreign {
			// Without a position, nothing shows the age of a record that the source has lost.
			_, doubled := place[r.id]
			m.check(!once || (!doubled && (r.id > previous || (forgot && !inSource[previous]))), "#%d at %d is doubled or out of order", r.id, o)
			previous, place[r.id] = r.id, o
		}
	}
	whole := m.stopped == nil && !m.target.compacted && !m.had("target end", "target start", "target recreated", "latest", "edit")
	// Without transactions, the order is restored by copying again. A further loss can undo that.
	undone := !m.flow.ExactlyOnce && ((forgot && (m.orphaned || m.had("target end", "latest"))) || (m.had("kill", "kill in flight") && m.had("target end")))
	newest := kafka.Offset(-1)
	for _, id := range slices.Sorted(maps.Keys(inSource)) {
		if o, ok := place[id]; ok {
			m.check(o > newest || undone || m.had("edit") || m.stopped != nil, "the last copy of #%d is before that of an older record", id)
			newest = o
		} else if whole {
			m.check(slices.ContainsFunc(m.target.records, func(r modelRecord) bool { return r.id == id }), "#%d was never copied", id)
		}
	}
}
