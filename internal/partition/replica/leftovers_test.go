package replica

import (
	"errors"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// newDamagedMover returns a stopped broker that can't open /a/t-0. With moving, there is also an
// unfinished copy of the partition in /b.
func newDamagedMover(t *testing.T, moving bool) *mover {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(9)))
	if moving {
		m.must(m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b"))
		m.step()
	}
	m.closeAll()
	m.damaged = "/a"
	return m
}

// recreation returns the records that delete t and create it again with a replica in /a.
func recreation() (remove schema.Record, create []schema.Record) {
	gone := schema.NewRemoveTopicRecord()
	gone.TopicID = topicID(1)
	p := partitionRecord(2, 0, self)
	p.Directories = []kafka.UUID{dirID("/a")}
	return gone, []schema.Record{topicRecord(2, "t"), p}
}

// A new topic must not resume the move of a deleted one. The copy has the old topic's ID, so the
// next start would set it aside with all records of the new topic.
func TestCopyOfDeletedTopic(t *testing.T) {
	m := newDamagedMover(t, true)
	m.must(m.open())
	remove, create := recreation()
	m.commit(remove)
	m.commit(create...)
	if to := m.replica(0).movesTo(); to != nil {
		t.Errorf("the new topic moves to %s", to.Name)
	}
	if got := m.names(); !slices.Equal(got, []string{"/a/t-0", "/a/t-0-stray", "/b/t-0-stray"}) {
		t.Errorf("directories %q", got)
	}
}

// A damaged log may have a sound duplicate. A new topic must not inherit its records.
func TestDuplicateOfDeletedTopic(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(9)))
	m.closeAll()
	m.must(m.fsys.MkdirAll("/b/t-0"))
	m.damaged = "/b"
	m.must(m.open())
	remove, create := recreation()
	m.commit(remove)
	m.commit(create...)
	if l := m.replica(0).Log(); l.EndOffset() != 0 || l.TopicID() != topicID(2) {
		t.Errorf("the new topic has the log of topic %v, which ends at %d", l.TopicID(), l.EndOffset())
	}
}

// A damaged log must not block its name if the topic was deleted while the broker was down.
func TestDamagedLogOfUnknownTopic(t *testing.T) {
	m := newDamagedMover(t, false)
	remove, create := recreation()
	m.replay(remove)
	m.must(m.open())
	m.commit(create...)
	if got := m.names(); !slices.Equal(got, []string{"/a/t-0", "/a/t-0-stray"}) {
		t.Errorf("directories %q", got)
	}
}

// An operator can repair a damaged replica by reassigning it to another broker and back.
func TestDamagedLogIsReassigned(t *testing.T) {
	m := newDamagedMover(t, false)
	m.must(m.open())
	for _, replicas := range [][]int32{{2}, {2, self}} {
		m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) {
			c.Replicas, c.ISR, c.Leader = replicas, []int32{2}, 2
			c.Directories = slices.Repeat([]kafka.UUID{kafka.DirUnassigned}, len(replicas))
		}))
	}
	if at, ok := m.replica(0).Position(); !ok || at.Offset != 0 {
		t.Errorf("follows: %v, at %+v", ok, at)
	}
	if got := m.names(); !slices.Equal(got, []string{"/a/t-0", "/a/t-0-stray"}) {
		t.Errorf("directories %q", got)
	}
}

// If a topic was deleted and recreated while the broker was down, only partition.metadata shows to
// which of the two a damaged log belongs.
func TestDamagedLogOfRecreatedTopic(t *testing.T) {
	f := func(change func(*mover), online bool, want ...string) {
		t.Helper()
		m := newDamagedMover(t, false)
		remove, create := recreation()
		m.replay(remove)
		m.replay(create...)
		change(m)
		m.must(m.open())
		if _, err := m.set.Lookup("t", 0); (err == nil) != online || !slices.Equal(m.names(), want) {
			t.Errorf("directories %q, want %q; error %v", m.names(), want, err)
		}
	}
	write := func(dir, id string) func(*mover) {
		return func(m *mover) {
			m.must(m.fsys.MkdirAll(dir))
			m.must(vfs.WriteFileAtomic(m.fsys, dir, "partition.metadata", []byte("version: 0\ntopic_id: "+id)))
		}
	}
	f(func(*mover) {}, true, "/a/t-0", "/a/t-0-stray")
	f(func(m *mover) { m.must(m.fsys.RemoveAll("/a/t-0/partition.metadata")) }, false, "/a/t-0")
	f(write("/a/t-0", "?"), false, "/a/t-0")
	f(write("/a/t-0", topicID(2).String()), false, "/a/t-0")
	f(write("/b/t-0", topicID(2).String()), false, "/a/t-0", "/b/t-0")
}

// Records that a replica saved after an unclean election exist nowhere else. A redundant log that
// has some must not be deleted.
func TestDuplicateWithSavedRecords(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(9)))
	_, err := m.replica(0).Log().SaveTail(5)
	m.must(err)
	m.closeAll()
	m.copyLog("/a/t-0", "/b/t-0")
	m.must(m.open())
	if got := m.names(); !slices.Equal(got, []string{"/a/t-0", "/b/t-0-stray"}) {
		t.Errorf("directories %q", got)
	}
}
