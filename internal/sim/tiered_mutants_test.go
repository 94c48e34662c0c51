package sim

func tieredMutants(caughtBy mutantAdder) {
	const (
		view      = "tiered/view.go"
		history   = "tiered/history.go"
		retention = "tiered/retention.go"
		ending    = "tiered/ending.go"
		tier      = "log/storage/tier.go"
		local     = "log/storage/tier_upload.go"
		upload    = "tiered/remote/upload.go"
		sweep     = "tiered/remote/sweep.go"
		prefix    = "tiered/remote/prefix.go"
		read      = "tiered/remote/read.go"
	)
	tieredRecoveryMutants(caughtBy)
	tieredOperationMutants(caughtBy)
	f := caughtBy(runTiered(tieredEndings...))
	f("uploaded", "a local segment goes only if it is uploaded", local, "min(confirmed, l.hw.Load())", "l.hw.Load()")
	f("finished", "an unfinished upload covers nothing", view, "s.State == CopyFinished && p.From", "s.State <= CopyFinished && p.From")
	f("live", "a deleted segment covers nothing", view, "s.State == CopyFinished && p.From", "s.State >= CopyFinished && p.From")
	f("gap", "uploads count only up to a gap", view, "if p.From > offset {", "if false {")
	f("lineage", "another leader's records cover nothing", view, "h.commonEnd(s.history())", "min(s.Last+1, h.End)")
	f("diverged", "a segment counts only as far as the log has it", history, "return end", "return min(o.End, h.End)")
	f("order", "local records don't expire before remote ones", "log/storage/retention.go", "if l.Tier().HasRemoteOnly() {", "if false {")
	f("time", "a segment expires with its newest record", retention, "p.MaxTimestamp < now-r.Millis", "p.EventTime < now-r.Millis")
	f("overlap", "each remote byte counts once", retention, "end, n = p.Start, ", "end, n = p.End-1, ")
	f("pending", "uploaded bytes don't count as local too", "tiered/remote/round.go", "epoch, backlog.Bytes", "epoch, k.log.Size()")
	f("below-start", "a remote segment goes only if it lies below the log start", retention, "s.Last < start &&", "s.Start < start &&")
	f("replaced", "an unfinished upload stays until it is replaced", retention, " && v.replaced(s, start, localStart)", "")
	f("abandoned", "an unfinished upload goes once it is replaced", retention, "v.replaced(s, start, localStart)", "false")
	f("resume", "a deletion is resumed", retention, " || s.State == DeleteStarted", "")
	f("announce", "the catalogue changes before the objects go", "tiered/remote/delete.go", "s.write(ctx, *seg, tiered.DeleteStarted)", "seg, m.o.Store.Delete(ctx, seg)")
	f("failed", "a failed upload doesn't finish", upload, "cmp.Or(u.unchanged(), err)", "u.unchanged()")
	f("new-topic", "a sweep waits for current metadata", sweep, "m.o.AwaitMetadata(ctx)", "ctx.Err()")
	f("lost-epochs", "lost epochs don't raise the log start", tier, "case lost || ", "case false && lost || ")
	f("move", "a move keeps the log start", "log/storage/move.go", "if from.Tier().HasRemoteOnly() {", "if false {")
	f("checksum", "downloaded batches are checked", "tiered/remote/source.go", "c.check(b); err", "error(nil); err")

	f = caughtBy(tieredEnding((*tiering).abortAcrossTiers))
	f("snapshot", "a missing snapshot is rebuilt", "log/storage/snapshots.go", "v.segments[i].Base)", "base)")
	f("aborted", "an abort may be in a local segment", read, "k.log.Tier().EachAborted(from, add)", "nil")
	f("producers", "a new follower learns of open transactions", prefix, "ps.Apply(&facts)", "_ = facts")
	f("carried", "a lost transaction index is noticed", "log/storage/tier_read.go", "last != nil && *last ==", "true || *last ==")
	f("first-snapshot", "a lost first snapshot is restored", "log/storage/snapshots.go", "return err != nil", "return false")

	f = caughtBy(tieredEnding((*tiering).divergeRemotely))
	f("truncation", "a truncation into remote records begins again", "log/storage/truncate.go", "offset = start", "")

	f = caughtBy(tieredEnding((*tiering).missDeletion))
	f("catch-up", "a new leader passes what its predecessor has deleted", retention, "m.Start, v.DeletedEnd()", "m.Start, m.Start")

	f = caughtBy(tieredEnding((*tiering).deleteTopic))
	f("mark", "a log stays tiered without its config", tier, "l.tier.marked.Load() || mode", "mode")
	f("kept", "a kept topic keeps its segments", sweep, "!undelete.Has(image, p.TopicID)", "true")
	f("held", "recovered metadata deletes nothing", sweep, "m.o.HoldsDeletions(image)", "false")
	f("no-replica", "a sweep needs no replica", sweep, "p.Leader == s.m.o.ID", "p.Leader < 0")

	f = caughtBy(tieredEnding((*tiering).forgetTopic))
	f("forgotten", "a topic that a recovery forgot keeps its segments", sweep, "<= s.m.o.RecoveryEpochStep/2", ">= 0")

	f = caughtBy(tieredEnding((*tiering).switchOffAndOn))
	f("doomed", "a doomed segment lets no local one go", view, "return p.Doomed", "return false")
	f("doom", "a sweep announces itself", sweep, "if doomed ||", "if true || doomed ||")

	f = caughtBy(tieredEnding((*tiering).loseCatalog))
	f("evidence", "an empty catalogue moves no log start", retention, "m.Start, v.DeletedEnd()", "m.Start, m.LocalStart")
	f("hole", "only deleted records are out of range", read, "offset < k.DeletedEnd()", "true")

	f = caughtBy(tieredEnding((*tiering).splitStore))
	f("found", "a replica looks for an upload itself", "tiered/remote/confirm.go", "a.final && p.From", "p.From")

	f = caughtBy(tieredEnding((*tiering).reuseOffsets))
	f("later-leader", "an old leader leaves a later one's segments", retention, " && s.Epochs[len(s.Epochs)-1].Epoch <= leader", "")

	f = caughtBy(tieredEnding((*tiering).forgetConfigs))
	f("forgotten-key", "remote records outlast a forgotten config", "node/assembly/topics.go", "case log.Tier.Mode == storage.TierOff && image.Provenance().Epoch > raft.RecoveryEpochStep/2:",
		"case log.Tier.Mode == storage.TierOff && image.Provenance().Epoch > raft.RecoveryEpochStep/2 && false:")

	f = caughtBy(tieredEnding((*tiering).endWithReplicaDown))
	f("awaited", "the objects wait for every replica", sweep, "!s.awaitsReplicasLocked(image, p)", "true")

	f = caughtBy(tieredEnding((*tiering).endWithUnheardReplica))
	f("silent", "the log start waits for every replica", ending, "case allReported && rs.keptFrom()", "case rs.keptFrom()")

	f = caughtBy(tieredEnding((*tiering).endAfterLosingUnheardCopy))
	f("unheard", "a disk that never reported may have had all records", ending, "rs.paused && !rs.complete", "false")

	f = caughtBy(tieredEnding((*tiering).endBeforeCompaction))
	f("compaction", "no log is compacted while a replica may copy back", local, "t.mayBeCopiedBack() || ", "")

	f = caughtBy(tieredEnding((*tiering).endAfterLosingFullCopy))
	f("lowest", "the lowest local start outlasts its disk", ending, "min(e.reports.lowest, report.LocalStart)", "report.LocalStart")

	f = caughtBy(tieredEnding((*tiering).endWithMuteFollower))
	f("mute", "a leader becomes whole for a follower that can't skip records", ending, "m.Mute && m.Rejoining", "false")

	f = caughtBy(tieredEnding((*tiering).endUnderKafka))
	f("peers", "records without objects come from the other replicas", ending, "case len(v.Within(m.Start, m.LocalStart)) == 0:", "case false:")

	f = caughtBy(tieredEnding((*tiering).endAfterResumedUploads))
	f("withdrawn", "new uploads withdraw the reports", ending, "e.reports = Reports{}", "")

	tieredLossMutants(caughtBy)
}
