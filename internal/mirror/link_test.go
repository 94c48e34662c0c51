package mirror

import "testing"

// copiedLogs returns a source with n records, its copy, and the cursor that has copied them.
func copiedLogs(t *testing.T, f *Flow, n int) (source, target *modelLog, c *Cursor) {
	source, target = newModelLog(), newModelLog()
	c, err := f.Resume(Start{Saved: NoPosition, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	for id := 1; id <= n; id++ {
		c.Copied(source.append(modelRecord{id: id}), target.append(modelRecord{id: id}), 0, 0)
	}
	return source, target, c
}

// TestCommitIsWithinTheCopy has a coarse translation to an offset that retention has deleted.
func TestCommitIsWithinTheCopy(t *testing.T) {
	f := flowOf(t)
	source, target, c := copiedLogs(t, f, 20)
	early, _ := c.SavedSync()
	early.Upstream, early.Downstream, early.Run, c.Run, target.start = 0, 0, 1, 1, 5
	l, err := f.Link(partition, c.Position, syncsOf(early), source.look(), target.look())
	equal(t, err, nil)
	for _, there := range []*Commit{nil, {Offset: 1}} {
		p, err := l.Checkpoint(nil, Group{"g", Commit{Offset: 10}, there})
		equal(t, err, nil)
		equal(t, p.Commit, &Commit{Offset: 5})
	}
}

// TestCommitWithOldEpoch has a group that has moved to the copy. Its client commits new offsets
// with the leader epoch that it found in the mirror's commit.
func TestCommitWithOldEpoch(t *testing.T) {
	f := flowOf(t)
	source, target, c := copiedLogs(t, f, 10)
	synced := func() *Commit {
		for range 10 {
			r := modelRecord{id: int(source.end()) + 1}
			c.Copied(source.append(r), target.append(r), 0, 0)
		}
		_, err := c.Audit(source.look(), target.look(), new(Writes))
		equal(t, err, nil)
		l, err := f.Link(partition, c.Position, syncsOf(Sync{Upstream: 9, Downstream: 9, Run: 10, CopyLog: CopyLog{true, target.id, 0}}), source.look(), target.look())
		equal(t, err, nil)
		p, err := l.Checkpoint(nil, Group{"g", Commit{Offset: 3}, &Commit{Offset: 15}})
		equal(t, err, nil)
		return p.Commit
	}
	target.elect()
	equal(t, synced(), nil)
	target.truncate(8)
	equal(t, synced(), &Commit{Offset: 8, Epoch: 2}) // where the logs diverge, not the checkpoint
}

// TestCopyStartsBetweenSyncs has syncs for the records 0 and 19, and a copy that starts at 12. A
// consumer that seeks to an earlier checkpoint would jump to the end.
func TestCopyStartsBetweenSyncs(t *testing.T) {
	flow := flowOf(t)
	source, target, c := copiedLogs(t, flow, 20)
	early, _ := c.SavedSync()
	early.Upstream, early.Downstream, early.Run, c.Run, target.start = 0, 0, 1, 1, 12
	f := func(offset, want int64, warning, warningWithoutSource string) {
		t.Helper()
		published := Checkpoints{}
		for range 2 { // the first checkpoint must not pass for proof
			l, err := flow.Link(partition, c.Position, syncsOf(early), source.look(), target.look())
			equal(t, err, nil)
			p, err := l.Checkpoint(published, Group{Name: "g", Here: Commit{Offset: offset}})
			equal(t, err, nil)
			equal(t, p.Checkpoint.Downstream, want)
			says(t, p.Warnings, warning)
			published[groupKey] = *p.Checkpoint
		}
		l, err := flow.Link(partition, c.Position, syncsOf(), nil, target.look())
		equal(t, err, nil)
		s, err := l.SwitchWithoutSource(published, Group{Name: "g"})
		equal(t, err, nil)
		says(t, s.Notes, warningWithoutSource)
	}
	f(10, 12, "g has not read records of t-0 on A that B may lack", "g may miss records")
	f(15, 12, "", "g may miss records") // only the records show that it has passed the start
	f(19, 19, "", "")
	target.start = 20
	f(20, 20, "", "")
}

type readCounter struct {
	Reader
	reads int
}

func (r *readCounter) Read(from int64) ([]Entry, int64, error) {
	r.reads++
	return r.Reader.Read(from)
}

// An abandoned group costs one comparison, until the start of the copy moves.
func TestComparisonsOutlastRounds(t *testing.T) {
	flow := flowOf(t)
	source, target, c := copiedLogs(t, flow, 20)
	early, _ := c.SavedSync()
	early.Upstream, early.Downstream, early.Run, c.Run = 0, 0, 1, 1
	var earlier Comparisons
	f := func(copyStart int64, warning string) {
		t.Helper()
		target.start = copyStart
		for round := range 3 {
			log := source.look()
			counter := &readCounter{Reader: log.Reader}
			log.Reader = counter
			l, err := flow.Link(partition, c.Position, syncsOf(early), log, target.look())
			equal(t, err, nil)
			l.Earlier = earlier
			p, err := l.Checkpoint(Checkpoints{}, Group{Name: "g", Here: Commit{Offset: 15}})
			equal(t, err, nil)
			says(t, p.Warnings, warning)
			equal(t, counter.reads > 0, round == 0)
			equal(t, len(l.Compared), 1)
			earlier = l.Compared
		}
	}
	f(12, "")
	f(17, "g has not read records of t-0 on A that B may lack")
}
