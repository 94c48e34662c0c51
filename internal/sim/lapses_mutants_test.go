package sim

import "github.com/highwater/highwater/internal/testkit/mutant"

// lapseMutants break the rules by which no replica misses a tombstone or a marker.
func lapseMutants() []smallMutant {
	const (
		rules, cleaner   = "log/border/deletions.go", "log/compaction/cleaner.go"
		stored, follower = "log/storage/dropped.go", "partition/replica/copy_again.go"
	)
	run := lapsing()
	return []smallMutant{
		{"MissTombstones", "a copy that may have missed a tombstone begins again", mutant.Edit{rules, `return tombstone || marker`, `_ = tombstone; return marker`}, run},
		{"MissMarkers", "so does one that may have missed the marker of an open transaction", mutant.Edit{rules, `return tombstone || marker`, `_ = marker; return tombstone`}, run},
		{"ForgetDroppedTombstones", "the cleaner records the tombstones that it drops", mutant.Edit{cleaner, `c.dropped.Tombstones = offset + 1`, ``}, run},
		{"ForgetDroppedMarkers", "it records the markers too", mutant.Edit{cleaner, `c.dropped.Markers = b.NextOffset()`, ``}, run},
		{"ForgetDropsOfSource", "a copy lacks the deletions that its source has dropped", mutant.Edit{stored, `d.Dropped = d.Dropped.With(from.Dropped)`, ``}, lapseScripts["inherited-drop"]},
		{"TrustNewestSource", "the source that was cleaned least counts", mutant.Edit{rules, `cleanedTo = min(cleanedTo, o.CleanedTo)`, ``}, lapseScripts["late-gap"]},
		{"TrustChangedSource", "a source that has dropped a deletion counts as another one", mutant.Edit{rules, `o.Epoch == c.SourceEpoch && o.Version == from.Version &&`, ``}, run},
		{"TrustOldHighWatermark", "a cleaner's gap is committed, whatever the high watermark", mutant.Edit{follower, `|| !r.isEligible(state)`, ``}, lapseScripts["old-high-watermark"]},
		{"KeepEarlierCopy", "an outdated high watermark doesn't mean that records are lost", mutant.Edit{follower, `max(f.HighWatermark, from.Tombstones, from.Markers)`, `f.HighWatermark`}, standbyScripts["restarted-source"]},
		{"CopyAgainAtAnyGap", "a copy begins again only if a deletion was dropped", mutant.Edit{rules, `since > 0 && from.Tombstones > max(c.End, o.CleanedTo)`, `since > 0`}, run},
		{"DropDuringCopy", "the cleaner drops no deletion while its log is copied", mutant.Edit{cleaner, `c.log.IsBeingCopied(c.began)`, `false`}, lapseScripts["slow-copy"]},
		{"KeepValuesDuringCopy", "it still removes old values then", mutant.Edit{cleaner, `if offset < c.keys.get(key) {`, `if offset < c.keys.get(key) && !c.keepDeletions {`}, run},
	}
}
