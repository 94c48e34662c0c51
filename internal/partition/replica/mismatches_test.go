package replica

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// At startup, partitions whose directories are missing should be reported in one line per log
// directory. Partitions that had no records, or whose topic was deleted, should not be reported.
func TestMissingPartitions(t *testing.T) {
	w := newWorld(t)
	w.apply(topicRecord(1, "a"), partitionRecord(1, 0, self), partitionRecord(1, 1, self), partitionRecord(1, 2, self), partitionRecord(1, 3, self), topicRecord(2, "b"), partitionRecord(2, 0, self))
	for _, r := range w.set.All() {
		if r.partition.Partition == 3 {
			continue // had no records
		}
		if s := appendTo(t, r, 1, batch(t, 4, t0.UnixMilli(), -1, 0)); s.err != nil {
			t.Fatal(s.err)
		}
	}
	restart := func(lost ...string) {
		t.Helper()
		if err := w.dir.Close(1); err != nil {
			t.Fatal(err)
		}
		for _, name := range lost {
			if err := w.fsys.RemoveAll("/d/" + name); err != nil {
				t.Fatal(err)
			}
		}
		w.open()
		w.dir.Loaded()
		w.notes = nil
		image, _ := w.delta.Apply()
		w.set.Start(t0, image)
	}
	remove := schema.NewRemoveTopicRecord()
	remove.TopicID = topicID(2)
	w.replay(remove)
	restart("a-1", "a-2", "a-3", "b-0")
	if r := w.get("a", 1); r.Log().EndOffset() != 0 {
		t.Errorf("a-1 ends at %d", r.Log().EndOffset())
	}
	if len(w.notes) != 1 || !w.noted("partition's directory is missing, and the partition starts empty: a-1: everything below offset 4 of /d/a-1 was synced or committed there (and 1 more)") {
		t.Errorf("notes %q", w.notes)
	}
	restart()
	if len(w.notes) != 0 {
		t.Errorf("told again: %q", w.notes)
	}
}

// A replica is moved away and back while a checkpoint still lists it. That is no loss, unless the
// replica could be elected, or nothing shows that it was deleted.
func TestMovedAwayAndBack(t *testing.T) {
	f := func(renamedTo string, isr []int32, wantLoss bool) {
		t.Helper()
		w := newWorld(t)
		w.apply(topicRecord(1, "a"), partitionRecord(1, 0, self))
		s := appendTo(t, w.get("a", 0), 1, batch(t, 4, t0.UnixMilli(), -1, 0))
		if err := errors.Join(s.err, w.dir.Close(1), w.fsys.Rename("/d/a-0", renamedTo)); err != nil {
			t.Fatal(err)
		}
		back := partitionRecord(1, 0, self+1, self)
		back.ISR = isr
		w.replay(back)
		w.open()
		w.dir.Loaded()
		image, _ := w.delta.Apply()
		w.set.Start(t0, image)
		if incomplete := w.get("a", 0).Log().Incomplete(); incomplete != wantLoss || w.noted("directory is missing") != wantLoss {
			t.Errorf("%s, ISR %v: incomplete is %t, notes %q", renamedTo, isr, incomplete, w.notes)
		}
	}
	const deleted = "/d/a-0.0123456789abcdef0123456789abcdef-delete"
	f(deleted, []int32{self + 1}, false)
	f(deleted, []int32{self + 1, self}, true)
	f("/elsewhere", []int32{self + 1}, true)
}

// A replica that had failed is reported in its directory again. The operator has nothing to do.
func TestRepairedReplicaNeedsNoAdvice(t *testing.T) {
	w := newWorld(t)
	w.replay(topicRecord(1, "a"), partitionRecord(1, 0, self))
	image, _ := w.delta.Apply()
	w.set.Start(t0, image)
	w.restart()
	w.replay(change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Leader, c.Directories = int32(kafka.NoBroker), []kafka.UUID{kafka.DirLost}
	}))
	image, _ = w.delta.Apply()
	w.set.Start(t0, image)
	if len(w.notes) != 0 || len(w.assigned) == 0 {
		t.Errorf("notes %q, assigned %v", w.notes, w.assigned)
	}
}

// TestDirectoryWithAnotherID starts with logs that the metadata places in a directory that this
// node doesn't have.
func TestDirectoryWithAnotherID(t *testing.T) {
	const was, is = 78, 77
	f := func(want string, ids ...byte) {
		t.Helper()
		w := newWorld(t)
		w.replay(topicRecord(1, "a"))
		for i := range ids {
			p := partitionRecord(1, int32(i), self)
			p.Directories = []kafka.UUID{{7: is}}
			w.replay(p)
		}
		image, _ := w.delta.Apply()
		w.set.Start(t0, image)
		w.restart()
		for i, id := range ids {
			w.replay(change(1, int32(i), func(c *schema.PartitionChangeRecord) {
				c.Leader, c.Directories = int32(kafka.NoBroker), []kafka.UUID{{7: id}}
			}))
		}
		image, _ = w.delta.Apply()
		w.set.Start(t0, image)
		if len(w.notes) != 1 || !w.noted(want) {
			t.Errorf("%v: notes %q", ids, w.notes)
		}
	}
	old := kafka.DirectoryID{7: was}.String()
	f("the metadata places a-0 and a-1 in directory "+old+", but the id in /d/meta.properties is "+kafka.DirectoryID{7: is}.String(), was, was)
	f("the metadata places a-1 in directory "+old, is, was)
}
