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
