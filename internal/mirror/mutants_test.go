package mirror

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestMutants leaves out one rule at a time, and runs the model until a check fails.
func TestMutants(t *testing.T) {
	var all []mutant.Mutant
	add := func(name, rule, file, text, replacement string) {
		all = append(all, mutant.Mutant{Name: name, Rule: rule, Edits: []mutant.Edit{{"mirror/" + file + ".go", text, replacement}}})
	}
	// also removes a second condition, which covers the same cases in the model.
	also := func(text string) {
		last := &all[len(all)-1]
		last.Edits = append(last.Edits, mutant.Edit{last.Edits[0][0], text, "false && " + text})
	}
	add("CommitEpoch", "a commit holds only within its leader epoch",
		"log", `l.Survives(c.Offset, c.Epoch)`, `l.Survives(c.Offset, -1)`)
	add("CommitBeyondEnd", "a commit beyond the end proves nothing",
		"log", `c.Epoch < 0 && c.Offset > l.End`, `false`)
	add("SyncSourceID", "a sync holds only for its source topic",
		"link", `differ(h.topic, source.ID)`, `false`)
	also(`known <= ledger.Since`)
	add("SyncSourceEpoch", "a sync holds only within the source's epoch",
		"link", `+1, r.epoch)`, `+1, -1)`)
	add("CopyID", "syncs and checkpoints hold only for their copy",
		"link", `differ(t.CopyID, target.ID)`, `false`)
	add("CopyEpoch", "syncs and checkpoints hold only within the copy's epoch",
		"link", `(offset, t.CopyEpoch)`, `(offset, -1)`)
	add("NoEpoch", "records without an epoch hold only for the log that was adopted",
		"link", `min(offset, l.position.Copy.Adopted, l.accounted)`, `min(offset, target.End)`)
	add("Accounted", "no group passes the end of the ledger",
		"link", `min(p.to, l.accounted)`, `min(p.to, math.MaxInt64)`)
	also(`r.own > ledger.own()`)
	add("SyncExtends", "a sync extends the ledger only if nothing foreign precedes it",
		"link", `r.own <= ledger.Since`, `true`)
	also(`r.own > ledger.own()`)
	add("Ranges", "no group passes foreign records",
		"link", `stop < min(r.End, p.to)`, `false`)
	add("WayBack", "no group passes records that the copy never had",
		"link", `p.passed < ledger.Complete`, `false`)
	add("Older", "a warning names records that the source has lost",
		"link", `read < min(since, p.to)`, `read < 0`)
	add("CommitWithEpoch", "the mirror's commits have an epoch",
		"checkpoints", `&Commit{p.to, target.Epoch,`, `&Commit{p.to, -1,`)
	add("Behind", "a switch waits for the copy",
		"move", `n == 0 || err != nil`, `true`)
	add("Compare", "a switch looks for the unread records",
		"move", `i < searched && !compacted`, `false && compacted`)
	add("Compaction", "compaction is no loss",
		"move", `other.Compacted &&`, `false &&`)
	add("RestoreLacks", "a switch without the source names what the copy lacks",
		"move", `max(c.Upstream, 0) < ledger.Complete`, `false`)
	add("PositionID", "a position holds only for its source topic",
		"resume", `if differ(c.TopicID, source.ID) {`, `if false {`)
	add("PositionEpoch", "a position holds only within its epoch",
		"resume", `source.Survives(c.Next, c.Epoch); {`, `source.Survives(c.Next, -1); {`)
	add("Replay", "records that are already copied are not copied again",
		"resume", `target.Stable <= c.Copy.expected()`, `true`)
	add("Doubles", "exactly-once stops where it would double",
		"resume", `if !c.flow.ExactlyOnce {`, `if true {`)
	add("InFlight", "nothing follows a write without an outcome",
		"resume", `s.Writes.inFlight &&`, `false &&`)
	add("Split", "a refused batch is split",
		"writes", `f == BadRecord && n > 1`, `false`)
	add("FetchError", "an error after records ends the session",
		"cursor", `!f.Failed`, `true`)
	add("Unseen", "offsets between writes are noted",
		"cursor", `downstream > l.expected()`, `false`)
	add("LedgerID", "the ledger holds only for its copy",
		"ledger", `differ(l.ID, target.ID)`, `false`)
	add("LedgerEpoch", "the ledger holds only within its epoch",
		"ledger", `(l.End, l.Epoch)`, `(l.End, -1)`)
	add("Reelected", "writes around an election are read",
		"audit", `Range{Reelected, sure,`, `Range{Reelected, l.End,`)
	add("Written", "writes around an election are counted",
		"audit", `n < l.Written`, `n < 0`)
	add("Rewind", "newer records are copied again after a late write",
		"audit", `w.rewinds > maxRewinds`, `true`)
	add("Edit", "an edited position loses its header",
		"format", `last == p.Last`, `last == last`)
	add("CommitBeforeRefusal", "a record is blamed only when those before it are committed",
		"writes", `&& c.wrote`, `&& false`)
	add("SourceRestored", "the source must still have the last copied record",
		"restore", `source.probe(c.Copy.LastCopied[Upstream],`, `source.probe(KnownRecord{-1, 1, 0},`)
	add("CopyRestored", "the copy must still have the last copied record",
		"restore", `target.probe(w,`, `target.probe(KnownRecord{-1, 1, 0},`)
	add("SourceTail", "without the last copied record in the source, the tails are compared",
		"restore", `gapErr == nil && found != settled`, `false`)
	add("CopyTail", "without the last copied record in the copy, the tails are compared",
		"restore", `sureErr == nil && found != settled`, `false`)
	add("Overwritten", "a newer record with its key explains why a record is gone",
		"tails", `newest[e.Key] > twin+1`, `false`)
	add("Reconnected", "a write after a lost connection hides no restore",
		"restore", `!c.reconnected`, `true`)
	add("Stale", "syncs and checkpoints from before a restore prove nothing",
		"link", `offset <= c.StaleTo`, `false`)
	add("Hidden", "the records before a truncation are compared",
		"restore", `n == 0 && countErr == nil`, `n >= 0`)
	add("UncertainCopy", "a warning names records that a restore may have replaced",
		"restore", `max(l.Since, min(sure, l.Audited))`, `max(l.Since, 0)`)
	add("VerifyPosition", "checkpoints compare the position with the copy",
		"link", `c.verifyCopy(cmp.Or(`, `f.cursor(p).verifyCopy(cmp.Or(`)
	flow := flowOf(t)
	mutant.Test(t, all, func(_ string, seed uint64) error { return runModel(*flow, seed) })
}

// TestGuards has the rules that an ordinary test covers.
func TestGuards(t *testing.T) {
	var all []mutant.Guard
	pkg := "mirror"
	add := func(name, test, rule, file, text, replacement string) {
		m := mutant.Mutant{Name: name, Rule: rule, Edits: []mutant.Edit{{"mirror/" + file + ".go", text, replacement}}}
		all = append(all, mutant.Guard{Mutant: m, Package: pkg, Test: test})
	}
	add("InheritedCommit", "TestInheritedCommit", "an earlier mirror's commit proves no reading",
		"link", `g.There.Epoch < 0`, `false`)
	add("SyncedCommit", "TestSyncedCommit", "our own commit silences no warning",
		"link", `l.flow.SyncGroupOffsets > 0`, `false`)
	add("Hole", "TestInheritedHole", "an upgrade looks for records that the copy lacks",
		"audit", `!copied[f[0]]`, `false`)
	add("Trimmed", "TestWayBackFromTrimmedCopy", "the way back names what the copy has deleted early",
		"move", `s.Timestamp >= target.Retained`, `false`)
	add("StaysAhead", "TestCommitStaysAheadOfReset", "a commit that stays ahead of its checkpoint is named",
		"checkpoints", `p.to < last.Downstream`, `false`)
	add("Excluded", "TestOmissions", "a group that is named and excluded is reported",
		"selection", `f.groups.exclude(name)`, `false`)
	add("RewindDoubles", "TestRestoreDoublesNothingSilently", "a restored source is not copied again silently",
		"resume", `d.certain &&`, `false &&`)
	add("CorruptFetch", "TestFetchFailed", "a corrupt batch is not fetched again silently",
		"fetches", `errors.Is(err, kerr.CorruptMessage)`, `false`)
	add("LargeRecord", "TestFailureOf", "a record that is too large is a refused record",
		"writes", `|| TooLarge(err)`, `|| false`)
	add("HalveSingle", "TestBatchLimits", "a batch of one record is not halved",
		"writes", `n == 1`, `false`)
	add("OldCheckpoint", "TestCheckpointFromBeforeRestore", "a published checkpoint passes no foreign records",
		"checkpoints", `l.stopAtRanges(p)`, `_ = p`)
	add("VerifySyncs", "TestSyncFromBeforeRestore", "syncs that are ahead of the position need their records",
		"link", `last < end`, `true`)
	add("AfterGap", "TestRestoreAfterGap", "the tails are compared if nothing was copied since a gap",
		"restore", `return inconclusive, nil`, `return settled, nil`)
	add("UncertainSource", "TestTruncationWithExpiredCopy", "records that a restore may have replaced count as lacking",
		"restore", `max(c.Copy.Complete, gap.From)`, `c.Copy.Complete`)
	add("Latest", "TestStartAtLatest", "records before the first position are lacking",
		"resume", `offset > source.Start`, `false`)
	pkg = "cli/mirroring"
	add("UnmovedOffset", "TestSwitchWithoutCommit", "a switch names an offset that it leaves in place",
		"route", `moves || !ok`, `true || moves || !ok`)
	add("AllPartitions", "TestSwitchWithoutCommit", "a switch waits for partitions without a commit",
		"mirrorloop/switch_leg", `l.ends[tp] == 0`, `true`)
	mutant.TestGuards(t, all)
}
