package sim

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

func standbyMutants(t *testing.T, caughtBy mutantAdder) {
	const (
		next     = "standby/next.go"
		handover = "standby/handover.go"
		orders   = "standby/orders.go"
		history  = "standby/history.go"
		control  = "cluster/controller/standby.go"
		leader   = "partition/replica/standby.go"
		copies   = "partition/replica/standby_copy.go"
		copier   = "standby/standbyagent/copier.go"
		gaps     = "standby/standbyagent/deletions.go"
		guess    = "standby/guess.go"
		reports  = "standby/standbyagent/reports.go"
		groups   = "coordinator/group/offsets_promotion.go"
		txns     = "coordinator/txn/promotion.go"
	)
	f := caughtBy(onPair((*pairing).rounds))
	f("version", "a command is for one version of the state", control, "s.Version != p.state().Version", "false")
	f("state-last", "the state follows the other records", control, "appendConfigs(res.Records, s.WriteValues(img, command.Lists())...)", "append(appendConfigs(nil, s.WriteValues(img, command.Lists())...), res.Records...)")
	f("local-epochs", "a standby's epochs stay above the source's", "standby/diff.go", "d.RaiseEpochs = append(d.RaiseEpochs, r)", "")

	f = caughtBy(onPair((*pairing).switchOver))
	f("freeze", "only a primary appends", "partition/replica/append.go", "ro.mode != open", "ro.mode == copying")
	f("coordinators", "only a primary loads coordinators", "partition/replica/replica.go", " && ro.mode == open", "")
	f("topics", "only a primary changes topics, quotas and ACLs", control, "copied && !s.Role.Serves()", "false")
	f("configs", "only a primary changes configs", control, " && !ownGroups", " && ownGroups")
	f("ready", "the primary hands over only to a complete copy", next, "p.SwitchReady && ", "")
	f("ends", "the copy must reach the frozen ends", handover, " && own.EndOffset == source.EndOffset", "")
	f("handed-over", "the standby leads only after the primary has stopped for good", next, "case HandedOver(p, s):", "case s.SwitchReady:")

	f = caughtBy(onPair((*pairing).takeBack))
	f("old-ready", "a switch ends with its term", next, "if p.Term > s.Term {", "if false {")

	f = caughtBy(onPair((*pairing).forgetTopic))
	f("recovered", "recovered metadata deletes no topic", "standby/diff.go", "!c.Recovered && ", "")

	f = caughtBy(onPair((*pairing).showOldMetadata))
	f("old-metadata", "older metadata of the source is ignored", next, "v.Peer.MinMetadataOffset < s.CopiedMetadataOffset", "false", mutant.Edit{history, "return OlderHistory", "return SameHistory"})

	f = caughtBy(onPair((*pairing).restore))
	f("restored", "a source with older files is neither confirmed nor copied", history, "return DivergedHistory", "return SameHistory")
	f("ask-first", "that is checked again before a truncation", copier, " || source.Lineage != standby.SameHistory", "")
	f("one-handover", "a cluster with older files doesn't take over again", handover, " && peer.CopiedMetadataOffset == 0", "")

	f = caughtBy(onPair((*pairing).restart))
	f("release-step", "a primary that doesn't wait takes new epochs", orders, "switchStep + kafka.LeaderEpoch(id[15])", "0")
	f("registration", "a registration that spans batches is no fork", control, "int64(len(before))", "0")
	f("start", "a primary waits for its peer after a start", next, "vouched != s.Term", "false")
	f("one-broker", "a single broker's start doesn't wait", "standby/standbyagent/watch.go", "a.askOwnBrokers(&k)", "")
	f("release", "promote ends that wait", control, "s.ConfirmedOffset = p.c.next", "")

	f = caughtBy(onPair((*pairing).electUncleanly))
	f("resign", "a leader resigns before it truncates", copies, "c.resignLocked(kerr.NotLeaderOrFollower)", "")
	f("unclean", "the standby follows an unclean election", copier, "LastFetchedEpoch: at.LastEpoch", "LastFetchedEpoch: -1")

	f = caughtBy(onPair((*pairing).expireIdle))
	f("log-start", "the standby follows the source's log start", copies, "start > p.LogStart", "false")

	f = caughtBy(onPair((*pairing).missTombstone))
	f("tombstones", "a copy that has missed tombstones starts again", gaps, "gap := hasGap(", "gap := false && hasGap(")
	f("all-replicas", "that must reach all replicas", next, "r.Rewound && r.FullyCommitted && (r.FullISR || !needsAll(r, f))", "r.Rewound")

	f = caughtBy(onPair((*pairing).detach))
	f("filling", "promote refuses a copy that was never complete", orders, "s.CopyIncomplete && ", "false && ")
	f("later-follower", "a follower may have a later epoch than a copying leader", leader, "end != kafka.NoOffset || ro.mode == open", "true")
	f("consumers", "a standby sends consumers away", "api/standby.go", "q.ReplicaID != -1 || comparesCopies", "true || comparesCopies")
	f("alive", "promote refuses while the source takes writes", orders, "p.Peer.State.Role != pair.Standby &&", "false &&")
	f("detach", "a detach doesn't fence the primary", orders, "if !detach {", "if true {")

	f = caughtBy(onPair((*pairing).promote))
	f("displaced", "a truncation below the cleaned offset copies everything again", copies, "cleaned || forked", "cleaned && forked && false")
	f("epoch-step", "a promotion's epochs are above those of the old primary", orders, "kafka.LeaderEpoch(promotionStep)", "kafka.LeaderEpoch(1)")
	f("producer-ids", "each term has its own producer IDs", control, "s.FirstProducerID > max(img.NextProducerID(), 0)", "false")
	f("abort", "a promotion aborts open transactions", leader, "p.Promotion.FirstProducerID, &ro", "p.Promotion.FirstProducerID, nil")
	f("gap", "a producer goes on after lost batches", "partition/replica/append.go", "Fork: ro.fork", "Fork: 0")
	f("one-gap", "but only once", "log/producer/promotion.go", "p.batches[p.n-1].LastOffset >= fork", "fork == 0")
	f("oldest-first", "and only with its oldest batch", "log/producer/promotion.go", "return errRepeat", "return nil")
	f("outranked", "a broker that hears of a later term stops at once", next, "replaced := seen > s.Term", "replaced := false")
	f("hold", "a fenced cluster doesn't compact", leader, "role == pair.Fenced", "false")
	f("fork", "a return begins at the receipt's forks", orders, "c.Rewinds = p.rewinds()", "")
	f("own-topics", "topics that only the old primary has are kept for good", control, "p.state().CopiedMetadataOffset == 0", "false")
	f("full-disk", "even if the disk is full", "partition/replica/kept.go", " && t.AtLeast != undelete.ForGood", "")
	f("filling-disk", "or becomes full", "partition/replica/kept.go", "t.Deleted = storage.NeverGivenUp", "")

	const (
		find    = "log/cut/find.go"
		review  = "log/cut/review.go"
		rewrite = "partition/replica/standby_cut.go"
		claims  = "standby/standbyagent/claims.go"
	)
	f = caughtBy(onCutPair((*cutScript).giveUp))
	f("cut-given-up", "X5: a log that is given up gets its records back", leader, "r.appendRestLocked(now, p, ro.epoch)", "")

	f = caughtBy(onCutPair((*cutScript).failOver))
	f("cut-whole", "X1: a commit stays only if all its partitions have it", review, "case !hasRecords && !l.LeftOut:", "case false:")
	f("cut-markers", "X1: a commit that stays gets its missing markers", review, "case hasRecords && open:", "case hasRecords && open && false:")
	f("cut-stamps", "X1: an old client's markers have the time of their decision", "coordinator/txn/markers.go", "v.ClientTransactionVersion < 2 &&", "false &&")
	f("cut-order", "X2: nothing stays after a decision that may be lost", find, "q.Limit = q.decisionsKnown()", "")
	f("cut-needless", "X3: a partition holds back only from its own transactions on", find, "q.Limit = q.decisionsKnown()", "q.Limit = q.oldest(anyTopic)")
	f("cut-old-decision", "X3: a decision may be older than the window", find, "case !q.Deep && (", "case false && (")
	f("cut-groups", "X4: a group goes back before the oldest copy", find, "c.Groups = q.oldest(mayHaveOutput)", "c.Groups = c.Transactions")
	f("cut-clocks", "X4: times are those of the source", claims, "x.complete + c.skew.Min, ", "x.complete, ")
	f("cut-rest", "X1: a leader appends what it has only saved, and cuts that too", rewrite, "rest, err := files.Rest()\n\tif err", "rest, err := \"\", error(nil)\n\tif err")
	f("cut-saved", "X6: the file has whole transactions", rewrite, "edit.From, edit.Aborts)", "edit.From, func(record.Batch) bool { return false })")
	f("cut-cleaner", "X7: the cleaner stays behind the cut", "log/storage/clean_range.go", "if c.HoldCleaner {", "if false {")
	f("cut-start", "X7: so does the log start", claims, "start = min(x.claim.start, source)", "start = source")
	f("cut-epoch", "X8: rewritten batches get a new epoch", rewrite, "record.Batch(pending[len(pending)-len(b):]).SetPartitionLeaderEpoch(epoch)", "")

	const (
		positions  = "log/cutlog/positions.go"
		deletions  = "standby/deletions.go"
		incomplete = "standby/incomplete.go"
	)
	f("reset-group", "X9: a lower position stays", positions, "case x.commit != nil && x.offset < old.offset:", "case false:")
	f("new-group", "X9: a group keeps a position", positions, "restarts := x.offset >= 0 && old.offset < start", "restarts := false")
	f("first-commit", "X9: a group's first commit may be ahead of its output", positions, "p.replace(b, x, start, old)", "p.replace(b, x, x.offset, old)")
	f("group-start", "X9: a new group begins within the log", "standby/promotion.go", "c.Starts = v.starts(c.deletions)", "")
	f("named-groups", "X9: the receipt names the groups", "standby/promotion.go", "setOf(c.nameGroups(v))", "setOf(nil)")
	f("deleted-before", "X10: a deletion before the cut is applied", leader, "err = r.applyDeletionsLocked(p)", "")
	f("deleted-after", "X10: a later one is not", deletions, "d.ObservedAt <= until", "true")
	f("deleted-named", "X10: it is named instead", deletions, "i == len(h.Deletions)-1", "i < 0")
	f("kept-rest", "X11: also after a crash in the middle", "partition/replica/standby_kept.go", "files.AppendRest(epoch, now)", "error(nil)")
	f("kept-cut", "X11: a restored log is cut", "partition/replica/inherited.go", "r.cutKept(now, in.restored, p.LeaderEpoch)", "")

	f = caughtBy(onCutPair((*cutScript).restoreAfterRejoin))
	f("kept-outcome", "X11: so are the outcomes that the old primary has saved", "partition/replica/inherited.go", " && in.restored.keeps(o, r.partition.Partition)", "")

	f = caughtBy(onPair((*pairing).refill))
	f("revive", "X12: an undelete revives the kept logs", control, "standby.Revives(p.c.Image(), t) && ok", "false && ok")
	f("best-copy", "X12: from the best copy", next, ", Revivals: revivals}", ", Revivals: revivals[:0]}")
	f("absent", "X12: a topic that returns is noted before it is created", incomplete, "isNoted || (!isNew && !v.State.CopyIncomplete)", "isNoted && !isNew")
	f("refilling", "X12: a copy stays incomplete until it has caught up", incomplete, "r.BeganEmpty || r.LostRecords || (isNoted && !caughtUp)", "r.LostRecords || isNoted && !caughtUp && false")
	f("noted", "X12: also after a restart", incomplete, "r.Incomplete && (isNoted || !v.State.CopyIncomplete)", "r.Incomplete && isNoted")
	f("first-record", "X12: an emptied log is noticed without its source", next, "noteFirstRecords(v)", "nil")

	f = caughtBy(promotedShards(t))
	f("group-offsets", "a group's offsets are clamped", groups, "min(o.offset, f.EndOffset)", "o.offset")
	f("new-offsets", "but not those from after the promotion", "metadata/pair/forks.go", "at < end && ", "")
	f("members", "a member of a lost group joins again", groups, "Promotion.FirstLeaderEpoch > 0", "Promotion.FirstLeaderEpoch < 0")
	f("share-offsets", "a share partition is clamped", "coordinator/share/positions.go", "min(x.StartOffset, end)", "x.StartOffset")
	f("share-epoch", "a share group may have lost its epoch", "coordinator/share/promotion.go", "next.StateEpoch = 0", "")
	f("share-state", "or a partition its state", "coordinator/share/promotion.go", "Promotion.FirstLeaderEpoch > 0", "Promotion.FirstLeaderEpoch < 0")
	f("patterns", "another cluster's offset hides no new topic", "coordinator/group/consumer_regex.go", "g.foreignSearch || ", "")
	f("no-commit", "an inherited transaction never commits", txns, "epoch >= t.value.ProducerEpoch", "epoch > t.value.ProducerEpoch")
	f("repeated-commit", "a commit that the copy has may be repeated", txns, "t.state() == CompleteAbort && ", "")
	f("zombie", "a fenced producer stays fenced", "coordinator/txn/init.go", "(!recovers || s.stranded(", "(s.stranded(")

	f = func(name, rule, file, from, to string, more ...mutant.Edit) {
		caughtBy(standbyScripts[name])(name, rule, file, from, to, more...)
	}
	f("thaw", "a lost standby doesn't keep the primary frozen", next, "frozen && v.RoleAge >= v.freezeLimit()", "false")
	f("frozen-reports", "a leader must know of the freeze", reports, "r.FullyCommitted, r.ISRCaughtUp, r.MayLackTombstones, r.NeedsNewCopy = false, false, false, false", "")
	f("committed", "these ends must be settled", "partition/replica/standby_copy.go", "s.ISRCaughtUp && l.HighWatermark() == end && !s.BelowMinISR", "true")
	f("last-metadata", "the last metadata is copied before a switch", next, "s.CopiedMetadataOffset == 0 || !d.Empty()", "s.CopiedMetadataOffset == 0 || !d.Empty() && !v.NeedsPeerReports()")
	f("current", "only the peer's controller confirms the term", "standby/standbyagent/answer.go", "state, err = a.command(&standby.Command{})", "")
	f("known-fork", "records below a known fork are not saved", copies, "s.MayHaveDivergedAt > s.CaughtUpAt && ", "")
	f("fork-in-log", "the primary's log shows a fork that the receipt lacks", orders, "r.ForkInLog != nil", "false")
	f("deleted-fork", "unless it was deleted there", reports, "end != 0 && end <= s.Log().LogStartOffset()", "false")
	f("deleted-beyond", "then the whole log is saved", orders, "if !f.EndIsCertain() {", "if false {")
	f("no-receipt-beyond", "without a receipt, so is a log that ends below the source's start", copies, "if c.Doubted(p) {", "if false {")
	f("no-receipt-to-end", "or at it", copier, "p.Doubted(p.at)", "false")
	f("no-receipt-table", "or that is emptied because it is compacted", copies, "return p.LogStart", "return to")
	f("save", "nothing is truncated unless it was saved", copies, "return fmt.Errorf(\"records that the source lacks can't be saved: %w\", err)", "")
	f("early-discard", "a follower keeps what its leader has yet to save", copies, "if pending && ", "if false && pending && ")
	f("thinned-prefix", "a forked compacted log is emptied even if it ends at the fork", orders, "f.HadLongerLog = r.EndOffset > f.EndOffset", "")
	f("absent-replica", "the rewind of a compacted log waits for all replicas", reports, "r.Compacted = s.Log().Compacted()", "")
	f("reassigning", "rejoin refuses during a reassignment", orders, "p.placement(r).Reassigning()", "false")
	f("damaged-tail", "a damaged tail is repaired before it is truncated", copies, "c.saveIntact(from)", "c.Log().SaveTail(from)")
	f("lost-tail", "unless no replica has it", copies, "f.Lost &&", "false &&")
	f("late-abort", "a transaction that damage has hidden is aborted after the repair", "partition/replica/replica.go", "r.endInheritedLocked(a, now)", "nil")
	f("abort-first", "and before any write", "partition/replica/append.go", "r.endInheritedLocked(s, now)", "nil")
	f("hole", "a standby asks its primary before it gives records up", "partition/scrub/attempt.go", "if a.primaryMayHave(d) {", "if false {")
	f("hole-in-only-copy", "also with one replica", "partition/replica/incomplete.go", "Role == pair.Standby ||", "Role == pair.Unknown ||")
	f("hole-in-table", "or copies the whole partition again", next, "r.NeedsNewCopy && v.allOnline(r)", "false")
	f("old-gap", "records that were given up earlier come back from the primary", "partition/scrub/repairer.go", "r.searchGaps()", "")
	f("skipped-gap", "also inside a segment", "log/storage/scan_gaps.go", "b.AfterGap() && !b.AfterDamage {", "false {")
	f("other-source", "a first copy trusts the gaps of only one leader", gaps, "gap && (stillOverdue", "gap && !x.fill.begun && (stillOverdue")
	f("old-other-source", "also if that sends no deletions", gaps, "log.AsCopy(p.sourceEpoch)", "log.AsCopy(0)")
	f("missed-abort", "a copy that has missed a marker starts again", gaps, "own := log.AsCopy(p.sourceEpoch)", "own := log.AsCopy(p.sourceEpoch); own.FirstOpen = own.End")
	f("missed-commit", "its old segments go when the new copy is complete", gaps, "p.Log().EarlierCopyEnd() == 0", "true")
	f("former-retention", "the source says what it has dropped, whatever its configs are now", gaps, "from := q.Border.Deletions", "from := border.Deletions{}")
	f("copy-once", "a topic without deletions is copied once", gaps, "from := q.Border.Deletions", "from := border.Deletions{}")
	f("cleaned-source", "so is one whose sources were all cleaned", gaps, "x.origin.AfterElection(p.sourceCleanSince)", "x.origin.AfterElection(p.sourceEpoch)")
	f("both-leaders", "followers keep no old copy either", "partition/replica/follow.go", "r.withoutEndOfNewCopy(log, f)", "f")
	f("busy-cleaner", "the source keeps its deletions during a copy", "partition/replica/read.go", "log.NoteCopy(reader.Follower, q.Offset, now)", "")
	f("own-follower", "a standby's followers miss no tombstone", "partition/replica/follow.go", "r.guardDeletionsLocked(now, log, p, f, v); err != nil", "error(nil); err != nil")
	f("promoted-refill", "a promotion keeps the old copy for good", leader, "r.reviewAsLeaderLocked(log, ro.mode), ", "")
	f("old-tombstone", "an old source keeps a tombstone only for delete.retention.ms", guess, "isRecent(g.reachedAt)", "true")
	f("slow-copy", "also during a first copy", guess, "isRecent(g.emptyAt)", "true")
	f("brief-lag", "a new leader knows when the copy was complete", gaps, "x.guess.NoteReached(p.at.Offset, k.state.CaughtUpAt)", "")
	f("former-table", "a gap counts under any cleanup.policy", gaps, "gap := hasGap(", "gap := log.Config().Compact && hasGap(")
	f("former-policy", "a rejoin copies a topic again that was compacted after the fork", orders, "|| wasCompacted(", "|| false && wasCompacted(")
	f("short-log", "a restarted standby compares the logs again", handover, "v.State.ReadyEndOffsetSum == 0", "true")
	f("short-source", "and truncates nothing meanwhile", copier, "if standby.HandedOver(source.State, k.state) {", "if false {")
	f("await-kept", "a revival waits for the broker with the only copy", "standby/kept.go", "s.Missing || (f.AtLeast", "(f.AtLeast")
	f("restored-epoch", "a restored topic has epochs that the other cluster never had", "cluster/controller/kept.go", "k.c.pairing.state().FirstLeaderEpoch+1", "0")
	f("revived-for-good", "a revived only copy is saved before it is emptied", control, "entry.AtLeast == undelete.ForGood", "false")
	f("kept-deletion", "a deletion of records outlasts that of their topic", next, "c.Deletions = v.changedDeletions()", "")
	f("kept-at-rejoin", "X11: the old primary takes the cut over", orders, "c.KeptCuts = keptCutsWith(p.Image, peers)", "")
	f("stored-deletions", "and a restart of the standby", next, "storeDeletionsIfDue(v)", "nil")
	f("degraded", "a primary below min.insync.replicas can be left", handover, "source.ISRCaughtUp && source.BelowMinISR", "false")
	f("given-up-start", "lost segments don't move the log start that a standby follows", leader, "role == pair.Primary || role == pair.Frozen", "false")
}

// checkStandbyDeletions checks that each deletion by a standby has its mutant.
func checkStandbyDeletions(t *testing.T, mutants map[string]simulation) {
	deletions := map[string]string{
		"A [standby](../../operations/standby/set-up.md) deletes a topic, and keeps it.":                    "recovered",
		"A promotion [rewrites the end of a log](../../../internal/log/cut/README.md#how-the-logs-change).": "cut-rest",
		"A new primary moves a log start.":      "deleted-after",
		"A standby's leader truncates its log.": "save",
	}
	fixture.CompareRows(t, "contributors/internals/deletions.md", deletions, "A standby")
	for row, name := range deletions {
		if mutants["standby-"+name] == nil {
			t.Errorf("no mutant for %q", row)
		}
	}
}
