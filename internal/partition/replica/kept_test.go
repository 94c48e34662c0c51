package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

// keptDeletions returns the rows of TestDeletions that are about kept logs.
func keptDeletions() map[string]deletion {
	entry := kept.Topic{ID: metadatatest.TopicID(1), Name: "t", Epoch: 9}
	deleted := func(m *mover) {
		m.must(errors.Join(m.open(), m.writes(20)))
		m.closeAll()
		m.replay(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	}
	keeps := func(m *mover) kept.Copy {
		copies := m.set.Kept(kept.Query{}).Topics[0].Copies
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
		for _, r := range entry.Write(kept.Layout{Sources: []kept.Source{{Broker: c.Broker, End: c.End + longer, LastEpoch: c.LastEpoch}}}) {
			m.replay(r)
		}
		p := schema.Record(m.partition(0, "/a")).(*schema.PartitionRecord)
		p.LeaderEpoch, p.LeaderRecoveryState = int32(entry.Epoch), int8(metadata.Recovering)
		m.replay(metadatatest.Topic(1, "t"), p)
	}
	return map[string]deletion{
		"A log is [kept](../operations/undelete.md) as a `-delete` directory, also at the start.": {
			prepare: deleted,
			act:     (*mover).open,
			check:   func(m *mover, _ bool) { keeps(m) },
			without: func(t *testing.T) {
				m := newMover(t)
				deleted(m)
				m.copyLog("/a/t-0", "/a/backup-0")
				if m.must(m.open()); !slices.Contains(m.names(), "/a/backup-0-stray") {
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
				if m.must(m.open()); m.current() != nil {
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
		m, entry := newMover(t), kept.Topic{ID: metadatatest.TopicID(1), Name: "t", BrokerEpoch: 5}
		m.must(m.open())
		for _, d := range m.dirs {
			m.must(d.Close(epoch))
		}
		m.replay(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
		m.must(m.open())
		if c := m.set.Kept(kept.Query{}).Topics[0].Copies[0]; c.Intact != intact {
			t.Errorf("after a stop in broker epoch %d, the copy is %+v", epoch, c)
		}
	}
}

// The source is lost before it has led, and an unclean election takes another copy.
func TestOtherFirstLeaderEndsTransactions(t *testing.T) {
	m, entry := newMover(t), kept.Topic{ID: metadatatest.TopicID(1), Name: "t", Epoch: 9}
	m.must(m.open())
	o := record.DefaultBatchOptions(0)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 9, 0, 0, true
	b := record.NewBuilder(o)
	b.Append(t0.UnixMilli(), []byte("k"), nil)
	raw, err := b.Build()
	m.must(errors.Join(err, appendTo(t, m.replica(0), 1, raw).err))
	m.commit(entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	entry.Restoring = true
	for _, r := range entry.Write(kept.Layout{Sources: []kept.Source{{Broker: self + 1, End: 1, Complete: true}}}) {
		m.replay(r)
	}
	p := m.partition(0, "/a").(*schema.PartitionRecord)
	p.LeaderEpoch, p.LeaderRecoveryState = int32(entry.Epoch)+1, int8(metadata.Recovering)
	m.commit(metadatatest.Topic(1, "t"), p)
	if producer := m.replica(0).Log().Producers()[0]; producer.CurrentTxnFirstOffset >= 0 {
		t.Errorf("the transaction is still open: %+v", producer)
	}
}
