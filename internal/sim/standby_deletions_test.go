package sim

// These scripts check that a standby misses no tombstone and no marker, and that its copy begins
// again only if it could have.

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/vfs"
)

// TestStandbyDeletions changes leaders in both clusters during copies, while each replica of the
// source compacts at its own times.
func TestStandbyDeletions(t *testing.T) {
	sweep(t, 6, onPair((*pairing).churnTable), copiesBegunAgain)
}

const copiesBegunAgain = "standby's copies begun again"

// countRestarts returns how often the copy of the table has begun again since the call.
func (m *pairing) countRestarts() *int {
	_, b := m.roles()
	count, was := new(int), false
	m.begin(m.forever(20*time.Millisecond, func() {
		is := pair.Rewinds.Read(b.image()) != nil
		if is && !was {
			*count++
			b.c.Stats[copiesBegunAgain]++
		}
		was = is
	}))
	return count
}

// earlierCopies returns the files of the table that are no part of its logs.
func (s *side) earlierCopies() (names []string) {
	for _, n := range s.brokers {
		for _, f := range n.backUp(n.logIn(table, 0).Path()) {
			if strings.Contains(f.name, logfile.AsideSuffix) || path.Ext(f.name) == storage.DivergedSuffix {
				names = append(names, fmt.Sprint(n.id, ":", path.Base(f.name)))
			}
		}
	}
	return names
}

// excuseEarlierCopies is for a promotion that interrupts a new copy. The cluster then lacks the end
// of that log, and keeps the old one for good.
func (s *side) excuseEarlierCopies() {
	for _, n := range s.brokers {
		isEarlier := func(f file) bool { return strings.Contains(f.name, storage.EarlierCopyInfix) }
		n.lostEnds = n.lostEnds || slices.ContainsFunc(n.backUp("logs"), isEarlier)
	}
}

// committedOf returns what read_committed finds in a log. The log must have no open transaction.
func committedOf(l *storage.Log) map[string]string {
	last, open := map[string]string{}, map[int64][]record.Batch{}
	apply := func(b record.Batch) {
		for r, err := range b.All() {
			must(err)
			last[string(r.Key)] = string(r.Value)
		}
	}
	for _, b := range batchesOf(l, 0) {
		switch id := int64(b.ProducerID()); {
		case b.Control():
			if hasCommitMarker(b) {
				for _, b := range open[id] {
					apply(b)
				}
			}
			delete(open, id)
		case b.Transactional() && b.Count() > 0:
			open[id] = append(open[id], b)
		default:
			apply(b)
		}
	}
	require(len(open) == 0, "%v has an open transaction", l.Partition())
	maps.DeleteFunc(last, func(_, value string) bool { return value == "" })
	return last
}

func hasCommitMarker(b record.Batch) bool {
	for r, err := range b.All() {
		must(err)
		marker, err := record.ParseMarker(r.Key, r.Value)
		return err == nil && marker.Type == record.Commit
	}
	return false
}

// checkTable waits for equal clusters, and compares what read_committed finds in them.
func (m *pairing) checkTable() {
	a, _ := m.roles()
	m.settle(false)
	want := committedOf(a.leaderOf(table, 0).Log())
	for _, n := range m.allBrokers() {
		got := committedOf(n.logIn(table, 0))
		require(maps.Equal(got, want), "broker %d has %.300v, and the primary %.300v", n.id, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// checkOneRestart also checks that the old copy is gone.
func (m *pairing) checkOneRestart(restarts *int) {
	_, b := m.roles()
	m.checkTable()
	require(*restarts == 1, "the copy has begun again %d times", *restarts)
	m.sleep(2 * time.Second)
	require(b.earlierCopies() == nil, "the standby still has %v", b.earlierCopies())
}

// outlastDeletions compacts the table until the deletions so far are gone.
func (m *pairing) outlastDeletions(s *side, spared *raftNode) {
	for range 3 {
		m.set(s, "other", []byte("x"))
		m.sleep(deleteRetention + time.Second)
		s.cleanExcept(spared)
	}
}

// missMarker lets the source remove the marker of a transaction that is open on the standby. The
// producer's next transaction has the other outcome.
func missMarker(missed, next record.ControlType) func(*pairing) {
	return func(m *pairing) {
		a, b := m.roles()
		id := m.producerID(a)
		write := func(sequence int32, key string) {
			o := recordtest.Sequenced(id, sequence)
			o.Transactional = true
			m.put(a, table, 0, batchOf(o, m.Now, []byte(key), []byte("in a transaction")))
		}
		end := func(outcome record.ControlType) {
			m.put(a, table, 0, record.MarkerBatch(0, -1, m.Now.UnixMilli(), id, recordtest.Sequenced(id, 0).ProducerEpoch, record.Marker{Type: outcome}))
		}
		m.calm()
		write(0, "open")
		m.pause()
		m.cut = true
		restarts, copied := m.countRestarts(), b.leaderOf(table, 0).Log().EndOffset()
		end(missed)
		if missed == record.Commit { // or its marker would stay
			m.set(a, "open", []byte("later"))
		}
		write(1, "next")
		end(next)
		m.outlastDeletions(a, nil)
		d := a.leaderOf(table, 0).Log().Dropped()
		require(d.Markers > copied && d.Tombstones <= copied, "the source has dropped %+v, and the copy ends at %d", d, copied)
		m.checkOneRestart(restarts)
	}
}

// missTombstoneUnseen lowers delete.retention.ms and raises it again, while the link is down.
func (m *pairing) missTombstoneUnseen() {
	a, _ := m.roles()
	m.calm()
	m.set(a, "doomed", []byte("x"))
	a.configure(table, "delete.retention.ms", 3600000)
	m.pause()
	m.cut = true
	restarts := m.countRestarts()
	a.configure(table, "delete.retention.ms", deleteRetention.Milliseconds())
	m.erase(a, "doomed")
	a.configure(table, "delete.retention.ms", 3600000)
	m.checkOneRestart(restarts)
}

// newTable cuts the link, and replaces the table with one that takes many fetches. Its first key is
// "doomed".
func (m *pairing) newTable() {
	a, _ := m.roles()
	m.calm()
	m.pause()
	m.cut = true
	require(a.delete(a.image().Topic(table).ID) == 0 && a.createTopic(table, 1), "no new table")
	a.configure(table, policyKey, "compact")
	m.set(a, "doomed", []byte("x"))
	for i := range 12 + a.c.data.cfg.PartitionBytes/400 {
		m.set(a, fmt.Sprint("key", i), make([]byte, 3000))
	}
}

// beginTable mends the link, and returns once the standby has the first records of that table.
func (m *pairing) beginTable() {
	a, b := m.roles()
	m.cut = false
	for {
		r := b.leaderOf(table, 0)
		if r != nil && r.TopicID() == a.image().Topic(table).ID && r.Log().EndOffset() > 0 {
			return
		}
		m.sleep(time.Millisecond)
	}
}

// moveTable gives the table another leader.
func (s *side) moveTable() {
	n := s.c.node(s.c.stateOf(table, 0).Leader)
	s.halt(n)
	s.until("another leader", func() bool { return s.leaderOf(table, 0) != nil })
	s.boot(n)
	s.until("full ISRs", s.inSync)
}

// copyOnce changes both leaders during a first copy, which takes longer than delete.retention.ms.
// The table has gaps, but has never had a deletion.
func (m *pairing) copyOnce() {
	a, b := m.roles()
	m.newTable()
	m.set(a, "key8", []byte("x"))
	m.outlastDeletions(a, nil)
	restarts := m.countRestarts()
	m.beginTable()
	m.cut = true
	a.moveTable()
	b.moveTable()
	m.outlastDeletions(a, nil)
	m.checkTable()
	require(*restarts == 0, "the copy has begun again %d times", *restarts)
}

// copyCleanedTable changes the source's leader during a first copy. Both leaders have removed the
// same tombstone, so neither sends its key.
func (m *pairing) copyCleanedTable() {
	a, _ := m.roles()
	m.newTable()
	m.erase(a, "doomed")
	restarts := m.countRestarts()
	m.beginTable()
	m.cut = true
	a.moveTable()
	m.checkTable()
	require(*restarts == 0, "the copy has begun again %d times", *restarts)
}

// changeBothLeaders copies a key from a replica that was never compacted. Another broker goes on,
// from a replica that has removed the key and its tombstone.
func (m *pairing) changeBothLeaders() {
	a, b := m.roles()
	m.newTable()
	m.set(a, "doomed", nil)
	m.outlastDeletions(a, a.c.node(a.c.stateOf(table, 0).Leader))
	m.beginTable()
	m.sleep(200 * time.Millisecond) // its followers get the key too
	m.cut = true
	restarts := m.countRestarts()
	a.moveTable()
	b.moveTable()
	m.checkOneRestart(restarts)
}

// outrunCleaner makes a first copy while the source keeps dropping tombstones at once.
func (m *pairing) outrunCleaner() {
	a, b := m.roles()
	m.newTable()
	a.configure(table, "delete.retention.ms", 1)
	restarts, busy := m.countRestarts(), true
	m.begin(func() {
		for ; busy; m.sleep(time.Second) {
			m.set(a, "doomed", nil)
			m.set(a, "other", []byte("x"))
			a.clean()
			m.set(a, "other", []byte("y"))
			m.sleep(10 * time.Millisecond)
			a.clean()
		}
	})
	m.sleep(3 * time.Second)
	m.beginTable()
	source := a.leaderOf(table, 0).Log()
	goal := source.EndOffset()
	require(source.Dropped().Tombstones > 0, "the source has dropped nothing")
	m.until("the end of the copy", func() bool {
		r := b.leaderOf(table, 0)
		return *restarts > 0 || (r != nil && r.Log().EndOffset() >= goal)
	})
	require(*restarts == 0, "the copy has begun again")
	busy = false
	m.sleep(2 * time.Second)
	m.checkTable()
}

// missTombstoneInStandby keeps a follower of the standby away while its leader removes a tombstone.
func (m *pairing) missTombstoneInStandby() {
	a, b := m.roles()
	m.calm()
	m.set(a, "doomed", []byte("x"))
	m.pause()
	restarts, leader := m.countRestarts(), b.leaderOf(table, 0).Log()
	away := b.brokers[0]
	if away.logIn(table, 0) == leader {
		away = b.brokers[1]
	}
	b.halt(away)
	copied := leader.EndOffset()
	m.set(a, "doomed", nil)
	m.until("the standby to drop the tombstone", func() bool {
		m.outlastDeletions(a, nil)
		b.cleanExcept(away)
		return leader.Dropped().Tombstones > copied
	})
	m.checkTable()
	require(*restarts == 0, "all replicas have begun again")
}

// promoteDuringNewCopy loses the primary when the standby has only just begun again.
func (m *pairing) promoteDuringNewCopy() {
	a, b := m.roles()
	m.newTable()
	m.set(a, "last", []byte("only in the old copy"))
	m.settle(false)
	m.cut = true
	m.erase(a, "doomed")
	m.cut = false
	m.until("the rewind", func() bool { return pair.Rewinds.Read(b.image()) != nil })
	m.until("its end", func() bool { return pair.Rewinds.Read(b.image()) == nil })
	m.cut, m.split = true, true
	a.halt(a.brokers...)
	m.sleep(3 * time.Second)
	require(b.order(standby.Order{Verb: standby.Promote}) != "", "promote ignores that the copy has begun again")
	b.insist(standby.Order{Verb: standby.Promote, Force: true})
	m.until("the promotion", func() bool { return b.serving() == 3 })
	m.sleep(3 * time.Second)
	n := b.c.node(b.c.stateOf(table, 0).Leader)
	var kept string
	for _, f := range n.backUp(n.logIn(table, 0).Path()) {
		if strings.Contains(f.name, logfile.AsideSuffix) && !strings.Contains(f.name, storage.EarlierCopyInfix) {
			kept += string(f.data)
		}
	}
	require(strings.Contains(kept, "only in the old copy"), "the old copy isn't kept for good: %v", b.earlierCopies())
}

// restartSourceDuringNewCopy lets a new copy fetch from a leader whose high watermark is below the
// end of the old copy. That leader has lost no record, so the old copy must go.
func (m *pairing) restartSourceDuringNewCopy() {
	a, b := m.roles()
	m.newTable()
	a.configure(table, "min.insync.replicas", 2)
	m.settle(false)
	m.calm()
	m.pause()
	m.cut = true
	restarts := m.countRestarts()
	m.erase(a, "doomed")
	m.cut = false
	m.until("the rewind", func() bool { return pair.Rewinds.Read(b.image()) != nil })
	m.until("its end", func() bool { return pair.Rewinds.Read(b.image()) == nil })
	m.cut = true
	leader := a.c.node(a.c.stateOf(table, 0).Leader)
	a.halt(slices.DeleteFunc(slices.Clone(a.brokers), func(n *raftNode) bool { return n == leader })...)
	a.stop(leader)
	log := b.leaderOf(table, 0).Log()
	outdated := logfile.CheckpointEntry{Partition: log.Partition(), Offset: log.EarlierCopyEnd() - 1}
	must(vfs.WriteFileAtomic(leader.disk, "logs", logfile.HighWatermarksFile, logfile.EncodeOffsets([]logfile.CheckpointEntry{outdated})))
	a.boot(leader)
	require(a.awaitLeader(table, 0).HighWatermark() == outdated.Offset, "the leader knows its high watermark")
	m.cut = false
	for had := log.EndOffset(); log.EndOffset() == had; {
		m.sleep(time.Millisecond)
	}
	m.cut = true
	a.boot(a.brokers...)
	a.until("full ISRs", a.inSync)
	m.checkOneRestart(restarts)
}

// fromOldSource runs a script with a primary that sends no border.Deletions, like 0.6.0.
func fromOldSource(script func(*pairing)) simulation {
	return onPair(func(m *pairing) {
		m.oldSource = true
		script(m)
	})
}

func (m *pairing) missTombstoneWithOldSource() {
	a, _ := m.roles()
	m.calm()
	m.set(a, "doomed", []byte("x"))
	m.pause()
	m.cut = true
	restarts := m.countRestarts()
	m.erase(a, "doomed")
	m.checkOneRestart(restarts)
}

// dawdle lets a first copy take longer than delete.retention.ms.
func (m *pairing) dawdle() {
	a, _ := m.roles()
	m.newTable()
	m.beginTable()
	m.cut = true
	restarts := m.countRestarts()
	m.erase(a, "doomed")
	m.cut = false
	m.until("the rewind", func() bool { return *restarts > 0 })
	a.configure(table, "delete.retention.ms", 3600000)
	m.checkTable()
}

// lagBriefly lets the source compact what the standby lacks, well within delete.retention.ms. The
// standby's leader changes meanwhile.
func (m *pairing) lagBriefly() {
	a, b := m.roles()
	m.calm()
	a.configure(table, "delete.retention.ms", 3600000)
	m.pause()
	m.cut = true
	restarts := m.countRestarts()
	m.outlastDeletions(a, nil)
	b.moveTable()
	m.begin(m.forever(20*time.Millisecond, func() {
		for _, n := range b.brokers {
			require(n.logIn(table, 0).EarlierCopyEnd() == 0, "broker %d has begun again", n.id)
		}
	}))
	m.checkTable()
	require(*restarts == 0, "the copy has begun again %d times", *restarts)
}

func (m *pairing) churnTable() {
	a, b := m.roles()
	m.newTable()
	m.countRestarts()
	for range 25 {
		switch m.rand.IntN(8) {
		case 0:
			a.moveTable()
		case 1:
			if b.leaderOf(table, 0) != nil {
				b.moveTable()
			}
		case 2, 3:
			m.set(a, fmt.Sprint("key", m.rand.IntN(4)), nil)
			m.outlastDeletions(a, a.anyBroker())
		case 4:
			m.set(a, fmt.Sprint("key", m.rand.IntN(4)), []byte(m.newValue()))
		default:
			m.cut = false
			m.sleep(m.upTo(8 * time.Second))
			m.cut = !m.oneIn(4)
		}
	}
	m.checkTable()
}
