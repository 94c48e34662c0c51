package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
)

// closeAll shuts the broker down cleanly.
func (m *mover) closeAll() {
	m.t.Helper()
	for _, d := range m.dirs {
		if err := d.Close(1); err != nil {
			m.t.Fatal(err)
		}
	}
	m.notes = nil
}

// TestUnlistedDirectory starts a broker without one of its log directories. The partitions in that
// directory should wait for it. An empty log in another directory would accept new writes, which
// would conflict with the old records when the directory returns.
func TestUnlistedDirectory(t *testing.T) {
	m := newMover(t)
	m.replay(m.partition(1, "/a"), m.partition(2, "/b"))
	replicated := partitionRecord(1, 3, self, 9)
	replicated.Directories = []kafka.UUID{dirID("/a"), dirID("/z")}
	m.replay(replicated)
	if err := errors.Join(m.open(), m.writes(5)); err != nil {
		t.Fatal(err)
	}
	m.closeAll()
	m.unlisted = []string{"/a"}
	before := m.names()
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	if _, err := m.set.Lookup("t", 0); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("t-0: %v", err)
	}
	m.replica(2)
	if got := m.names(); !slices.Equal(got, before) {
		t.Errorf("directories %q, before %q", got, before)
	}
	want := "log.dirs contains no directory with ID " + dirID("/a").String() + ", which held t-0, t-1 and t-3. Is it missing from log.dirs, or not mounted? " +
		"If its disk is permanently lost, each partition is copied here once another broker leads it. If one stays without a leader, start all brokers that have its records, keep the controllers running"
	if len(m.notes) != 1 || !strings.Contains(m.notes[0], want) {
		t.Errorf("notes %q, want %q", m.notes, want)
	}
	// The controller revokes the leadership. Nothing changes, except for the partition that another
	// broker leads: it can be copied from there.
	m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = -1 }),
		change(1, 3, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 9, []int32{9} }))
	if got := m.names(); len(got) != len(before)+1 || (!slices.Contains(got, "/b/t-3") && !slices.Contains(got, "/c/t-3")) {
		t.Errorf("directories %q, before %q", got, before)
	}
	m.commit()
	if len(m.notes) != 2 || !strings.HasPrefix(m.notes[1], "copying partitions from their leaders again") || !strings.Contains(m.notes[1], "held t-3.") {
		t.Errorf("notes %q, want one more about the copy of t-3", m.notes)
	}
	m.closeAll()
	m.unlisted = nil
	m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = self }))
	if err := errors.Join(m.open(), m.check(true)); err != nil {
		t.Error(err)
	}
}

// A replica whose directory the controller doesn't know may be in any directory that is offline.
func TestMayHaveLostUnreported(t *testing.T) {
	f := func(dir kafka.DirectoryID, lost []string, want bool) {
		t.Helper()
		m := newMover(t)
		p := partitionRecord(1, 1, self)
		p.Directories = []kafka.UUID{dir}
		m.replay(p)
		m.lost = lost
		if err := m.open(); err != nil {
			t.Fatal(err)
		}
		if got := m.set.MayHaveLostUnreported(); got != want {
			t.Errorf("directory %v, offline %v: %v, want %v", dir, lost, got, want)
		}
	}
	f(kafka.DirUnassigned, []string{"/c"}, true)
	f(kafka.DirUnassigned, nil, false)
	f(dirID("/c"), []string{"/c"}, false)
}

// TestDifferentLogsOfOnePartition tests logs of the same partition in two directories, neither of
// which contains all records of the other. It is impossible to determine which one is right, so
// both should be kept, and the partition should be offline at every start until one of them is
// removed manually.
func TestDifferentLogsOfOnePartition(t *testing.T) {
	m := newMover(t)
	if err := errors.Join(m.open(), m.writes(9), m.deleteRecords(2)); err != nil {
		t.Fatal(err)
	}
	old := slices.Clone(m.values)
	m.closeAll()
	// An older version created an empty log in another directory while this one was missing, and
	// reported it to the controller.
	m.unlisted = []string{"/a"}
	m.replay(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Directories = []kafka.UUID{dirID("/b")} }))
	m.values, m.start, m.floor = nil, 0, 0
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	for i := range 12 {
		b, err := build(t, fmt.Sprintf("other %d", i))
		if err == nil {
			err = appendTo(t, m.replica(0), 1, b).err
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	m.closeAll()
	m.unlisted = nil
	before := m.names()
	for range 2 {
		if err := m.open(); err != nil {
			t.Fatal(err)
		}
		if _, err := m.set.Lookup("t", 0); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("t-0: %v", err)
		}
		if got := m.names(); !slices.Equal(got, before) || len(m.removed) != 0 {
			t.Errorf("directories %q, before %q", got, before)
		}
		if len(m.notes) != 1 || !strings.Contains(m.notes[0], "/a/t-0") || !strings.Contains(m.notes[0], "/b/t-0") || !strings.Contains(m.notes[0], "Both were kept") {
			t.Errorf("notes %q", m.notes)
		}
		m.closeAll()
	}
	first, second := m.fsys.Crash(rand.New(rand.NewPCG(1, 1))), m.fsys.Crash(rand.New(rand.NewPCG(1, 1)))
	m.fsys = first
	if err := m.fsys.RemoveAll("/b/t-0"); err != nil {
		t.Fatal(err)
	}
	m.values, m.start, m.floor = old, 2, 2
	if err := errors.Join(m.open(), m.check(true)); err != nil {
		t.Errorf("the old log alone: %v; notes %q", err, m.notes)
	}
	// The alternative solution: the topic is deleted and recreated. The old logs are set aside.
	m.fsys, m.notes = second, nil
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	gone := schema.NewRemoveTopicRecord()
	gone.TopicID = topicID(1)
	p := partitionRecord(2, 0, self)
	p.Directories = []kafka.UUID{dirID("/a")}
	m.commit(gone)
	m.commit(topicRecord(2, "t"), p)
	if got := m.replica(0).Log(); got.EndOffset() != 0 {
		t.Errorf("the new topic begins at %d", got.EndOffset())
	}
	if got := m.names(); !slices.Equal(got, []string{"/a/t-0", "/a/t-0-stray", "/b/t-0-stray"}) {
		t.Errorf("directories %q", got)
	}
}

// TestHalfMovedReplica starts in the middle of a move from /a to /b. The copy in /b should wait
// while /a is missing from log.dirs. It must be set aside as stray only when /a is available and
// has no log.
func TestHalfMovedReplica(t *testing.T) {
	half := func() *mover {
		m := newMover(t)
		if err := errors.Join(m.open(), m.writes(20), m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b")); err != nil {
			t.Fatal(err)
		}
		m.step()
		m.closeAll()
		return m
	}
	m := half()
	before := m.names()
	m.unlisted = []string{"/a"}
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	if got := m.names(); !slices.Equal(got, before) {
		t.Errorf("without /a: directories %q, before %q", got, before)
	}
	m.closeAll()
	m.unlisted = nil
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	m.finish()
	if err := m.check(true); err != nil || m.replica(0).Log().Dir().Path() != "/b" {
		t.Errorf("the move ended in %s: %v", m.replica(0).Log().Path(), err)
	}
	m = half()
	if err := errors.Join(m.fsys.RemoveAll("/a/t-0"), m.open()); err != nil {
		t.Fatal(err)
	}
	if got := m.names(); !slices.Contains(got, "/b/t-0-stray") {
		t.Errorf("the original is gone: directories %q", got)
	}
}
