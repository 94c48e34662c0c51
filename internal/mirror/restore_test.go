package mirror

import "testing"

// positionOf returns the position that a start without one finds for two logs.
func positionOf(t *testing.T, source, target *modelLog) Position {
	c, err := flowOf(t).Resume(Start{Saved: NoPosition, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	return c.Save()
}

// TestSyncFromBeforeRestore restores the target with its positions. A producer then writes where a
// sync on the source still says that a copied record is.
func TestSyncFromBeforeRestore(t *testing.T) {
	f := func(target *modelLog, want int64) {
		source, syncs := logWith(1, 2), new(Syncs)
		sync, _ := positionOf(t, source, logWith(1, 2)).SavedSync()
		syncs.Add(partition, sync)
		l, err := flowOf(t).VerifiedLink(partition, positionOf(t, source, logWith(1)), syncs, source.look(), target.look())
		equal(t, err, nil)
		p, err := l.Checkpoint(nil, Group{Name: "g", Here: Commit{Offset: 2}})
		equal(t, err, nil)
		equal(t, p.Checkpoint.Downstream, want)
	}
	f(logWith(1, 2), 2)
	f(logWith(1, 9), 1)
}

// TestCheckpointFromBeforeRestore loses the position that knew of a restore of the target.
func TestCheckpointFromBeforeRestore(t *testing.T) {
	flow, target := flowOf(t), logWith(1, 9)
	key := CheckpointKey{"g", flow.RemotePartition(partition)}
	published := Checkpoints{key: {CheckpointKey: key, Upstream: 2, Downstream: 2, CopyLog: CopyLog{true, target.id, 0}}}
	l, err := flow.VerifiedLink(partition, positionOf(t, logWith(1, 2), target), nil, nil, target.look())
	equal(t, err, nil)
	s, err := l.SwitchWithoutSource(published, Group{Name: "g"})
	equal(t, err, nil)
	equal(t, s.ToOffset, 1)
}

// TestTruncationWithExpiredCopy has no copied record left that could confirm the source's epochs.
func TestTruncationWithExpiredCopy(t *testing.T) {
	source, target := logWith(1, 9, 8), logWith(1, 2, 3)
	saved := positionOf(t, target, target)
	source.truncate(2)
	target.start = 3
	c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	equal(t, c.Copy.Complete, 2)
}
