package mirror

import "testing"

// keyedLog returns a log whose records have the last digit of their id as their key. Compaction
// has removed those with the id 0.
func keyedLog(start int64, ids ...int) *modelLog {
	l := newModelLog()
	for _, id := range ids {
		l.append(modelRecord{id: id, key: id % 10, compacted: id == 0})
	}
	l.start = start
	return l
}

// warnsAfterResume reports whether the ledger makes groups get warnings in both directions.
func warnsAfterResume(t *testing.T, saved Position, source, target *Log) bool {
	t.Helper()
	c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: source, Target: target, Writes: new(Writes)})
	equal(t, err, nil)
	return c.Copy.Since >= saved.Next && c.Copy.Complete >= saved.Next
}

// TestRestoreBehindHole copies the records 1 to 3, and then changes either side.
func TestRestoreBehindHole(t *testing.T) {
	saved := positionOf(t, logWith(1, 2, 3), logWith(1, 2, 3))
	f := func(name string, changed, other *modelLog, want bool) {
		t.Helper()
		logs := [2]*Log{changed.look(), other.look()}
		for side := range logs {
			if got := warnsAfterResume(t, saved, logs[side], logs[1-side]); got != want {
				t.Errorf("%s on side %d: warning %v", name, side, got)
			}
		}
	}
	f("compaction", keyedLog(0, 1, 0, 0, 12, 13), keyedLog(0, 1, 2, 3), false)
	f("retention", keyedLog(3, 1, 2, 3, 4), keyedLog(0, 1, 2, 3), false)
	f("both", keyedLog(0, 1, 2, 0, 13), keyedLog(2, 1, 2, 3), false)
	f("a replacement survives", keyedLog(0, 1, 4, 0, 12, 13), keyedLog(0, 1, 2, 3), true)
	f("it has an old key", keyedLog(0, 1, 12, 0, 13), keyedLog(0, 1, 2, 3), true)
	f("none survives", keyedLog(0, 1, 0, 0, 14, 15), keyedLog(0, 1, 2, 3), true)
	f("retention explains too little", keyedLog(1, 1, 0, 0, 13), keyedLog(0, 1, 2, 3), true)
	f("nothing in common", keyedLog(1, 1, 4, 0, 15), keyedLog(1, 1, 2, 3), true)
}

// tombstones shows each record from an offset onward as a tombstone.
type tombstones struct {
	Reader
	from int64
}

func (r tombstones) Read(from int64) ([]Entry, int64, error) {
	entries, next, err := r.Reader.Read(from)
	for i, e := range entries {
		entries[i].Tombstone = e.Offset >= r.from
	}
	return entries, next, err
}

func TestRemovedTombstoneIsNoRestore(t *testing.T) {
	l := keyedLog(0, 1, 2, 12)
	target := l.look()
	target.Reader = tombstones{l, 2}
	equal(t, warnsAfterResume(t, positionOf(t, l, l), keyedLog(0, 1, 0, 0).look(), target), false)
}

// TestLongBacklogIsNoRestore overwrites the last copied record further on than any search goes.
func TestLongBacklogIsNoRestore(t *testing.T) {
	source, target := keyedLog(0, 1, 0), keyedLog(0, 1, 2)
	for range auditLimit + 1 {
		source.append(modelRecord{id: 3, key: 3})
	}
	source.append(modelRecord{id: 12, key: 2})
	equal(t, warnsAfterResume(t, positionOf(t, target, target), source.look(), target.look()), false)
}

func TestRestoreAfterGap(t *testing.T) {
	source, target := logWith(1, 2, 3), logWith(1, 2, 3)
	saved := positionOf(t, source, target)
	source.truncate(2)
	c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	equal(t, warnsAfterResume(t, c.Save(), source.look(), target.look()), false)
	source.records[1].id = 4
	equal(t, warnsAfterResume(t, c.Save(), source.look(), target.look()), true)
}

// TestRestoreOfAbortedRecords has new records between the last copied one and the position.
func TestRestoreOfAbortedRecords(t *testing.T) {
	saved := positionOf(t, logWith(1), logWith(1))
	saved.Next = 3
	c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: logWith(1, 2, 3).look(), Target: logWith(1).look(), Writes: new(Writes)})
	equal(t, err, nil)
	equal(t, c.Copy.Complete, 3)
}

// TestRecreatedBeforeAdoption has a position of Kafka's MirrorMaker, which has no topic id.
func TestRecreatedBeforeAdoption(t *testing.T) {
	saved, err := ParsePosition(Record{Value: []byte(`{"offset":1}`)})
	equal(t, err, nil)
	target := logWith(1, 2).look()
	equal(t, warnsAfterResume(t, saved, logWith(1, 2, 3).look(), target), false)
	for _, source := range []*modelLog{keyedLog(0, 4, 5, 6), keyedLog(0, 4, 0, 6), keyedLog(2, 4, 5, 6)} {
		equal(t, warnsAfterResume(t, saved, source.look(), target), true)
	}
}
