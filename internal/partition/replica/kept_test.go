package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/repairlog"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// keptDeletions returns the rows of TestDeletions that are about kept logs.
func keptDeletions() map[string]deletion {
	entry := undelete.Topic{ID: metadatatest.TopicID(1), Name: "t", Epoch: 9}
	deleted := func(m *mover) {
		m.must(errors.Join(m.open(), m.writes(20)))
		m.closeAll()
		m.replay(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	}
	keeps := func(m *mover) undelete.Copy {
		copies := m.set.Kept(undelete.Query{}).Topics[0].Copies
		if len(copies) != 1 || copies[0].End != 20 || m.removed != nil {
			m.t.Fatalf("the copies are %+v, and %q were removed", copies, m.removed)
		}
		return copies[0]
	}
	restored := func(m *mover, longer int64) {
		deleted(m)
		m.must(m.open())
		c, entry := keeps(m), entry
		m.closeAll()
		entry.Restoring = true
		for _, r := range entry.Write(undelete.Layout{Sources: []undelete.Source{{Broker: c.Broker, End: c.End + longer, LastEpoch: c.LastEpoch}}}) {
			m.replay(r)
		}
		p := schema.Record(m.partition(0, "/a")).(*schema.PartitionRecord)
		p.LeaderEpoch, p.LeaderRecoveryState = int32(entry.Epoch), int8(metadata.Recovering)
		m.replay(metadatatest.Topic(1, "t"), p)
	}
	return map[string]deletion{
		"A log is [kept](../../fix/undelete.md) as a `-delete` directory, also at the start.": {
			prepare: deleted,
			act:     (*mover).open,
			check:   func(m *mover, _ bool) { keeps(m) },
			without: func(t *testing.T) {
				m := newMover(t)
				deleted(m)
				m.copyLog("/a/t-0", "/a/backup-0")
				m.must(m.open())
				if !slices.Contains(m.names(), "/a/backup-0-stray") {
					t.Errorf("an operator's copy is not stray: %q", m.names())
				}
			},
		},
		"A kept log becomes a replica.": {
			prepare: func(m *mover) { restored(m, 0) },
			act:     (*mover).open,
			check:   func(m *mover, _ bool) { m.must(m.check(true)) },
			without: func(t *testing.T) {
				m := newMover(t)
				restored(m, 1)
				m.must(m.open())
				if m.current() != nil {
					t.Error("another log than the chosen copy leads")
				}
			},
		},
		"A kept log is removed.": { // keeps shows that it stays with its entry
			prepare: func(m *mover) {
				deleted(m)
				m.must(m.open())
				m.closeAll()
				erase := entry.Record()
				erase.Value = nil
				m.replay(erase)
			},
			act: (*mover).open,
			check: func(m *mover, _ bool) {
				if m.removed == nil || m.dirs[0].Kept().Topics() != nil {
					m.t.Error("the log is still kept")
				}
			},
		},
	}
}

// A process may recover the logs after a crash, and stop cleanly before it has seen the deletion.
func TestCleanStopHidesNoCrash(t *testing.T) {
	for epoch, intact := range map[kafka.BrokerEpoch]bool{-1: false, 5: true, 6: false} {
		m, entry := newMover(t), undelete.Topic{ID: metadatatest.TopicID(1), Name: "t", BrokerEpoch: 5}
		m.must(m.open())
		for _, d := range m.dirs {
			m.must(d.Close(epoch))
		}
		m.replay(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
		m.must(m.open())
		if c := m.set.Kept(undelete.Query{}).Topics[0].Copies[0]; c.Intact != intact {
			t.Errorf("after a stop in broker epoch %d, the copy is %+v", epoch, c)
		}
	}
}

// The topic is deleted while a broker is down that has stopped with known damage.
func TestKeptLogWithKnownDamageIsNotIntact(t *testing.T) {
	m, entry := newMover(t), undelete.Topic{ID: metadatatest.TopicID(1), Name: "t", BrokerEpoch: 5}
	m.must(errors.Join(m.open(), m.writes(20)))
	l := m.dirs[0].Logs()[0]
	l.Health().Suspect(0)
	m.must(l.Dir().RepairQueue().SaveScrub(nil))
	for _, d := range m.dirs {
		m.must(d.Close(5))
	}
	const bitInFirstBatch = 65 * 8
	m.must(m.fsys.FlipBit(l.Path()+"/"+logfile.SegmentName(0, logfile.LogSuffix), bitInFirstBatch))
	m.replay(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	m.must(m.open())
	if c := m.set.Kept(undelete.Query{}).Topics[0].Copies[0]; c.Intact {
		t.Errorf("the copy is %+v", c)
	}
}

// The source is lost before it has led, and an unclean election takes another copy. If that has all
// of the source's records, it leaves a live transaction to its coordinator, as the source would.
func TestOtherFirstLeaderEndsTransactions(t *testing.T) {
	otherFirstLeader(t, undelete.Source{End: 2}, false)
	otherFirstLeader(t, undelete.Source{End: 1, LastEpoch: 1}, false)
	otherFirstLeader(t, undelete.Source{End: 1}, true)
}

func otherFirstLeader(t *testing.T, source undelete.Source, wantOpen bool) {
	t.Helper()
	source.Broker, source.Complete = self+1, true
	m, entry := newMover(t), undelete.Topic{ID: metadatatest.TopicID(1), Name: "t", Epoch: 9}
	m.must(m.open())
	o := record.DefaultBatchOptions(0)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 9, 0, 0, true
	b := record.NewBuilder(o)
	b.Append(t0.UnixMilli(), []byte("k"), nil)
	raw, err := b.Build()
	m.must(errors.Join(err, appendTo(t, m.replica(0), 1, raw).err))
	m.commit(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	entry.Restoring = true
	for _, r := range entry.Write(undelete.Layout{Sources: []undelete.Source{source}}) {
		m.replay(r)
	}
	p := m.partition(0, "/a").(*schema.PartitionRecord)
	p.LeaderEpoch, p.LeaderRecoveryState = int32(entry.Epoch)+1, int8(metadata.Recovering)
	m.commit(metadatatest.Topic(1, "t"), p)
	if producer := m.replica(0).Log().Producers()[0]; (producer.CurrentTxnFirstOffset >= 0) != wantOpen {
		t.Errorf("the producer is %+v; want an open transaction: %v", producer, wantOpen)
	}
}

// missedCommit is a kept topic with two records. Their transaction has committed since.
type missedCommit struct {
	lacks kafka.Offset // how many more records the source has
	*world
	entry undelete.Topic
	path  string // of the kept log
}

func newMissedCommit(t *testing.T) *missedCommit {
	w := &missedCommit{world: newWorld(t), entry: undelete.Topic{ID: topicID(1), Name: "a", Epoch: 9}}
	w.config.MinISR = 2 // so that the high watermark keeps no follower out of the ISR
	r := w.led(2)
	for i := range int32(2) {
		o := recordtest.Sequenced(7, i)
		o.Transactional = true
		w.must(appendTo(t, r, 1, recordtest.Batch(t, o, t0.UnixMilli(), "v")).err)
	}
	_, err := w.fetch(r, 2, 2)
	w.must(err)
	w.apply(w.entry.Record(), &schema.RemoveTopicRecord{TopicID: w.entry.ID})
	w.apply(w.entry.Ended(w.set.Image(), undelete.Outcome{Producer: 7, Committed: true}))
	w.path = "/d/" + w.dirs()[0]
	return w
}

func (w *missedCommit) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// undelete restores the topic from the copy of source. This broker leads in any case.
func (w *missedCommit) undelete(source kafka.BrokerID) *Replica {
	w.entry.Restoring = true
	for _, r := range w.entry.Write(undelete.Layout{Sources: []undelete.Source{{Broker: source, End: 2 + w.lacks, Complete: true}}}) {
		w.replay(r)
	}
	p := partitionRecord(1, 0, self, 2)
	p.ISR, p.LeaderEpoch, p.LeaderRecoveryState = []int32{self}, int32(w.entry.Epoch), int8(metadata.Recovering)
	w.apply(topicRecord(1, "a"), p)
	return w.get("a", 0)
}

// damage hides the producers of the kept log.
func (w *missedCommit) damage() (repair func()) {
	name := w.path + "/" + logfile.SegmentName(0, logfile.LogSuffix)
	b, err := w.fsys.ReadFile(name, 1<<10)
	w.must(errors.Join(err, w.fsys.FlipBit(name, 16*8+5), w.fsys.Remove(w.path+"/"+logfile.SegmentName(2, ".snapshot"))))
	return func() {
		log, unpaced := w.get("a", 0).Log(), func(int) error { return nil }
		_, err := log.Health().CheckSuspects(unpaced)
		w.must(err)
		fill := func(add func(record.Batch) error) error { return add(b[:len(b)/2]) }
		_, err = repairlog.Patch(log, log.Damage(), []repairlog.Fill{fill}, int64(len(b)/2), repairlog.Loss{}, t0, unpaced)
		w.must(err)
	}
}

// failWrites makes each write to a segment fail.
func (w *missedCommit) failWrites(err error) {
	w.fsys.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpWrite && strings.HasSuffix(op.Name, logfile.LogSuffix) {
			return err
		}
		return nil
	})
}

func (w *missedCommit) fill() (free func()) {
	w.failWrites(vfs.ErrNoSpace)
	return func() { w.fsys.SetFault(nil); w.dir.Space().Check() }
}

// wantWaiting checks that no ISR change is proposed, because any would get the outcome erased.
func (w *missedCommit) wantWaiting(r *Replica) {
	w.t.Helper()
	r.Tick(t0)
	_, _ = w.fetch(r, 2, 2)
	if len(w.alters) > 0 || r.Log().EndOffset() != 2 {
		w.t.Fatalf("%d ISR changes, and the log ends at %d; notes %q", len(w.alters), r.Log().EndOffset(), w.notes)
	}
}

func (w *missedCommit) wantEnded(r *Replica, how string) {
	w.t.Helper()
	r.Tick(t0)
	if log := r.Log(); log.RecoveryPoint() != 3 || !w.noted(how+" a transaction") || len(w.alters) != 1 {
		w.t.Fatalf("%d ISR changes, and the log is synced up to %d; notes %q, failures %v", len(w.alters), log.RecoveryPoint(), w.notes, w.failed)
	}
	r.Altered(t0, w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self}, PartitionEpoch: 20})
	for _, end := range []kafka.Offset{2, 3} {
		if _, err := w.fetch(r, 2, end); err != nil || (len(w.alters) == 2) != (end == 3) {
			w.t.Errorf("%d ISR changes after a fetch at %d: %v", len(w.alters), end, err)
		}
	}
	w.must(appendTo(w.t, r, 1, batch(w.t, 1, t0.UnixMilli(), -1, 0)).err)
}

func TestKeptOutcomesAwaitTheirMarkers(t *testing.T) {
	f := func(name string, hinder func(*missedCommit) func(), source kafka.BrokerID, want string) {
		t.Run(name, func(t *testing.T) {
			w := newMissedCommit(t)
			relieve := hinder(w)
			r := w.undelete(source)
			w.wantWaiting(r)
			for _, leader := range []int32{self, -1, self} {
				w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = leader }))
				w.wantWaiting(r)
			}
			relieve()
			wantErr(t, "append before the marker", appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)).err, kerr.KafkaStorageError)
			w.wantEnded(r, want)
		})
	}
	f("damage", (*missedCommit).damage, self, "committed")
	f("full disk", (*missedCommit).fill, self, "committed")
	f("damage in another copy", (*missedCommit).damage, 2, "committed")
	f("damage in a shorter copy", func(w *missedCommit) func() {
		w.lacks = 1
		return w.damage()
	}, 2, "aborted")
}

func TestKeptOutcomesAwaitOfflineLog(t *testing.T) {
	w := newMissedCommit(t)
	w.failWrites(errors.New("broken disk"))
	w.wantWaiting(w.undelete(self))
	w.fsys.SetFault(nil)
	image := w.set.Image()
	_ = w.dir.Abandon() // it has failed
	w.open()
	w.set.Start(t0, image)
	w.wantEnded(w.get("a", 0), "committed")
}

func TestKeptOutcomesInPair(t *testing.T) {
	f := func(next mode) (*missedCommit, *Replica) {
		w := newMissedCommit(t)
		free := w.fill()
		r := w.undelete(self)
		w.set.setPairing(t0, &pairing{State: pair.State{Role: pair.Frozen}, mode: closed})
		free()
		w.wantWaiting(r)
		w.set.setPairing(t0, &pairing{mode: next})
		return w, r
	}
	w, r := f(open)
	w.wantEnded(r, "committed")
	w, r = f(copying)
	r.Tick(t0)
	if r.Log().EndOffset() != 2 || len(w.alters) != 1 {
		t.Errorf("a standby made %d ISR changes, and its log ends at %d", len(w.alters), r.Log().EndOffset())
	}
}

func TestKeptLogGoesWithEntryAndHold(t *testing.T) {
	w := newMissedCommit(t)
	cluster, checks := metadata.Resource{Type: metadata.ResourceBroker}, 0
	w.set.opts.HoldsDeletions = func(image *metadata.Image) bool { checks++; return image.Config(cluster) != nil }
	erase := w.entry.Record()
	erase.Value = nil
	w.apply(erase, &schema.ConfigRecord{ResourceType: int8(cluster.Type), Name: "hold", Value: new("true")})
	w.apply(topicRecord(2, "b"))
	if checks != 1 || w.removed != nil {
		t.Errorf("%d checks have removed %q; want one that removes nothing", checks, w.removed)
	}
	w.apply(&schema.ConfigRecord{ResourceType: int8(cluster.Type), Name: "hold"})
	if w.removed == nil {
		t.Error("the log is still kept")
	}
}

// BenchmarkApplyWithKept applies an image without changes, while 10,000 topics are kept.
func BenchmarkApplyWithKept(b *testing.B) {
	w := newWorld(b)
	var deletions []schema.Record
	for i := range 10_000 {
		entry := undelete.Topic{ID: topicID(i), Name: fmt.Sprint("t", i)}
		w.replay(topicRecord(i, entry.Name), partitionRecord(i, 0, self))
		deletions = append(deletions, entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	}
	w.apply()
	w.apply(deletions...)
	b.ReportAllocs()
	for b.Loop() {
		w.apply()
	}
}
