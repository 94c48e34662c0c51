package mirror

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// process stands in for package mirrorloop: it carries out what the pure code decides.
type process struct {
	cursor   *Cursor // nil between sessions
	writes   Writes
	fetchAt  kafka.Offset
	producer int64
	txn      *transaction
	wrote    bool // to the copy, in txn
	syncs    []Sync
	awaited  *request
	verified bool // checkpoints need no VerifiedLink
}

// request is a write without an answer. The target appends it once, however often it is repeated.
type request struct {
	topic   kafka.TopicID
	records []modelRecord
}

func (m *model) deliver(r *request) {
	if r.topic == m.target.id {
		m.target.append(r.records...)
	}
	r.records = nil
}

// saved returns the latest position. ok is false if it can't be read.
func (m *model) saved() (p Position, found, ok bool) {
	var last Record
	ok = m.readAll(m.positions, func(r Record) { last, found = r, true })
	p, err := ParsePosition(last)
	return p, found, ok && err == nil
}

func (m *model) readAll(l *modelLog, each func(Record)) bool {
	for _, r := range l.visible(0) {
		if r.damaged {
			return false
		}
		each(r.Record)
	}
	return true
}

// work does the next thing that a healthy process does.
func (m *model) work() {
	switch n := m.IntN(10); {
	case m.awaited != nil && n < 5:
		m.deliver(m.awaited)
		m.awaited = nil
		m.writes.Completed()
	case m.cursor == nil:
		m.openSession()
	case n < 6:
		m.copy(false)
	case n < 8:
		m.save()
	default:
		m.audit()
	}
}

func (m *model) openSession() {
	saved, found, ok := m.saved()
	if !ok {
		return
	}
	reset := m.source.start
	if m.latest {
		reset = m.source.stable()
	}
	m.producers++
	m.producer = m.producers
	m.cursor, m.stopped = m.flow.Resume(Start{saved, found, m.source.look(), m.target.look(), reset, &m.writes})
	m.trace("resume: %v", m.stopped)
	if m.cursor == nil {
		return
	}
	m.fetchAt = m.cursor.Next
	m.save()
	if m.stopped != nil {
		m.endSession()
	}
}

func (m *model) endSession() {
	m.endTransaction(true)
	m.cursor, m.syncs = nil, nil
}

func (m *model) restart() {
	m.save()
	m.endSession()
}

func (m *model) endTransaction(abort bool) {
	if m.txn != nil {
		*m.txn = (transaction{aborted: abort})
		if m.wrote {
			m.target.append(modelRecord{})
		}
	}
	m.txn, m.wrote = nil, false
}

// fetch behaves like franz-go, which steps over a damaged batch after it has reported it.
func (m *model) fetch() (offsets []kafka.Offset, failed bool) {
	for end := min(m.fetchAt+1+m.Int64N(8), m.source.stable()); m.fetchAt < end && !failed; m.fetchAt++ {
		r := &m.source.records[m.fetchAt]
		failed = r.damaged && !r.compacted
		if !failed && !r.compacted && (r.id == 0 || r.committed()) {
			offsets = append(offsets, m.fetchAt)
		}
	}
	return offsets, failed
}

// copy copies one fetch. With silent, the target doesn't answer.
func (m *model) copy(silent bool) {
	c := m.cursor
	if c.TopicID != m.source.id || c.Copy.ID != m.target.id || m.fetchAt < m.source.start ||
		m.source.position(&Commit{Offset: m.fetchAt, Epoch: c.Epoch}) < m.fetchAt {
		m.restart()
		return
	}
	offsets, failed := m.fetch()
	accept, goOn := false, !failed
	if len(offsets) > 0 {
		accept, goOn, _ = c.Fetched(Fetch{offsets[0], offsets[len(offsets)-1], m.source.start, m.source.end(), failed})
	}
	if accept {
		last := offsets[len(offsets)-1]
		offsets = slices.DeleteFunc(offsets, func(o kafka.Offset) bool { return m.source.records[o].id == 0 })
		for len(offsets) > 0 {
			n, _ := m.writes.Limit(c.Next)
			n = min(n, len(offsets))
			if !m.write(offsets[:n], silent) {
				return
			}
			offsets = offsets[n:]
			if _, narrowed := m.writes.Limit(c.Next); narrowed && m.flow.ExactlyOnce {
				m.save()
			}
		}
		c.Passed(last, m.source.records[last].epoch)
	}
	if !goOn {
		m.restart()
	}
}

func (m *model) write(offsets []kafka.Offset, silent bool) bool {
	if m.flow.ExactlyOnce {
		m.txn, m.wrote = cmp.Or(m.txn, &transaction{open: true}), true
	}
	r, failure := &request{topic: m.target.id}, NoAnswer
	for _, o := range offsets {
		original := m.source.records[o]
		r.records = append(r.records, modelRecord{id: original.id, key: original.key, producer: m.producer, txn: m.txn})
		if original.id == m.refused {
			failure = BadRecord
		}
	}
	if !silent && failure != BadRecord {
		base := m.target.append(r.records...)
		m.trace("write %v at %d", offsets, base)
		for i, o := range offsets {
			m.cursor.Copied(o, base+int64(i), m.source.records[o].epoch, m.producer)
			m.cursor.SetLastCopied(Entry{Content: uint64(r.records[i].id)})
		}
		m.collect()
		return true
	}
	switch reaction := m.writes.Failed(m.cursor, failure, len(offsets), offsets[len(offsets)-1]); {
	case failure == BadRecord && reaction == Pause:
		m.check(r.records[0].id == m.refused, "#%d is blamed in place of #%d", r.records[0].id, m.refused)
		p, _, _ := m.saved()
		if m.flow.ExactlyOnce && !m.had("positions end", "positions start", "positions damaged", "positions recreated") {
			m.check(p.Last == m.cursor.Last, "skipping #%d would drop the records after offset %d", m.refused, p.Last)
		}
		m.refused = 0
	case reaction == Await:
		m.awaited = r
	}
	if failure == NoAnswer && m.IntN(2) == 0 {
		m.deliver(r)
	} else if failure == NoAnswer && !m.flow.ExactlyOnce {
		m.delayed = append(m.delayed, r)
	}
	if !m.flow.ExactlyOnce {
		m.save()
	}
	m.endSession()
	return false
}

func (m *model) collect() {
	found := m.cursor.TakeFindings()
	m.check(m.faulty || (len(found.Gaps)+len(found.Foreign)+len(found.Late) == 0 && !found.Unproven), "findings without a fault: %+v", found)
	m.syncs = append(m.syncs, found.Syncs...)
	if m.txn != nil {
		return
	}
	for _, s := range m.syncs {
		if !m.dropsSyncs || m.IntN(3) > 0 {
			m.syncLog.append(modelRecord{id: 1, Record: SyncRecord(partition, s)})
		}
	}
	m.syncs = nil
}

func (m *model) save() {
	m.positions.append(modelRecord{id: 1, Record: m.cursor.Save().Record(nil)})
	m.trace("save %v", &m.cursor.Position)
	m.endTransaction(false)
	m.collect()
}

func (m *model) audit() {
	if m.txn != nil {
		m.save()
	}
	if m.cursor.Confirm(m.target.look()) {
		return
	}
	restart := m.cursor.Copy.ID != m.target.id
	if !restart {
		restart, _ = m.cursor.Audit(m.source.look(), m.target.look(), &m.writes)
	}
	m.save()
	if restart {
		m.endSession()
	}
}

func (m *model) kill() {
	m.orphaned = m.orphaned || m.awaited != nil
	m.endSession()
	m.process = process{}
}

// finish lets the mirror catch up.
func (m *model) finish() {
	for range 400 {
		m.work()
		if m.cursor != nil && m.fetchAt == m.source.stable() {
			m.restart()
			if m.awaited == nil {
				m.openSession()
			}
			if m.cursor != nil && m.fetchAt >= m.cursor.Next && len(m.source.ids(m.cursor.Next)) == 0 {
				return
			}
		}
		if m.stopped != nil && m.stopped != ErrInFlight {
			return
		}
	}
}

// downgrade turns the records of the internal topics into those of an earlier release, or of
// Kafka's MirrorMaker.
func (m *model) downgrade(java bool) {
	m.kill()
	for l, size := range map[*modelLog]int{m.positions: 52, m.syncLog: 25, m.checkpointLog: 0} {
		for _, r := range l.visible(0) {
			r.Extra = r.Extra[:size]
			if java {
				r.Extra = nil
			}
		}
	}
}
