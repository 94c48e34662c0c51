package sim

func undeleteMutants(caughtBy mutantAdder) {
	const (
		plan     = "metadata/undelete/plan.go"
		tool     = "metadata/undeleteplan/plan.go"
		topic    = "metadata/undelete/topic.go"
		txns     = "metadata/undelete/transactions.go"
		control  = "cluster/controller/kept.go"
		logs     = "log/storage/kept.go"
		replicas = "partition/replica/kept.go"
		set      = "partition/replica/apply.go"
		offsets  = "coordinator/group/offsets_kept.go"
	)
	f := caughtBy(onKeptTopic((*undeletion).rounds))
	f("protected", "a protected topic isn't deleted", control, "pattern != \"\"", "false")
	f("whole-name", "a pattern matches a whole name", "metadata/undelete/protect.go", "re.FindString(topic) == topic", "re.MatchString(topic)")
	f("off", "nothing is kept by default", control, "d.keep > 0 && ", "")
	f("in-sync", "only a copy that was in sync is complete", plan, "slices.Contains(p.InSync, id) && ", "")
	f("plan-doubt", "an incomplete copy needs --force", tool, "if !s.Complete {", "if s.Missing {")
	f("plan-guess", "the plan doesn't guess among topics of one name", tool, "return nil, ErrAmbiguous", "return &s.Topics[len(s.Topics)-1], nil")
	f("crashed", "a copy that was kept after a crash may lack its end", replicas, "s.keep(d, l, clean)", "s.keep(d, l, clean || true)")
	f("complete-first", "a complete copy beats a longer one", plan, " || s.Complete != o.Complete", "")
	f("lost-files", "a copy that has lost files is not used", logs, "size != about.Bytes", "size < 0")
	f("restart", "kept logs survive a start", "log/storage/dir.go", "!d.kept.find(p)", "true")
	f("missed", "a broker that has missed the deletion keeps its log", set, "s.keepFound(d)", "")
	f("epochs", "the epochs go on", control, "max(t.Epoch, s.LastEpoch+1, k.c.pairing.state().FirstLeaderEpoch+1)", "s.LastEpoch + 1")
	f("stale", "only the source is in the ISR", control, "[]kafka.BrokerID{s.Broker}", "append([]kafka.BrokerID{s.Broker}, without(replicas, s.Broker)...)")
	f("empty-source", "a source never leads with an empty log", set, "!source.Missing && s.lacksKept", "false && !source.Missing && s.lacksKept")
	f("configs", "the configs return with the topic", topic, "l.Configs = c.Entries", "")
	f("log-start", "deleted records stay deleted", logs, "startOffsets: l.Start", "startOffsets: 0")
	f("checkpoints", "the checkpoints are written before a log gets its name", logs, "err = cmp.Or(err, d.checkpoints.write(kind))", "_ = kind")
	f("late-command", "a command is for one deletion", control, "t.Epoch == d.Epoch && ", "")
	f("late-outcome", "a restored topic takes markers, not outcomes", control, "d.Epoch && !t.Restoring", "d.Epoch")
	f("outcome", "a committed transaction is shown", txns, "return o, true", "return open, true")
	f("old-coordinator", "a former coordinator changes no outcome", txns, "old.CoordinatorEpoch >= o.CoordinatorEpoch", "false")
	f("alive", "a live transaction is left to its coordinator", txns, "open, r.Untracked", "open, true")
	f("name-taken", "transactions are aborted if the name was taken", control, "t.Untracked = true", "")
	f("other-name", "transactions are aborted under another name", control, "name != t.Name || ", "")
	f("too-old", "transactions are aborted after the longest timeout", control, " || k.mayLackOutcomes(x.Now, t)", "")
	f("mixed", "an entry remembers a node that saves no outcomes", control, "t.Unmixed && !mixed", "t.Unmixed || !mixed")
	f("sync-markers", "the markers are synced", "partition/replica/inherited.go", "err = log.Flush(log.EndOffset())", "")
	f("entry-stays", "the entry stays until the source has led", control, " && !recovers(img.TopicByID(t.ID))", "")
	f("save-offsets", "offsets are saved from a new topic of the name", offsets, "m.write(&m.saves, saved, n, &o)", "")
	f("listed", "kept offsets aren't listed", offsets, "s.image.Topic(topic) == nil", "false")
	f("offsets-stay", "kept offsets don't expire", "coordinator/group/offsets_expiry.go", "s.isKept(topic, p)", "false")
	f("retention", "a topic is kept for its time", control, ">= keep &&", ">= 0 &&")
	f("hold", "recovered metadata erases nothing", control, " && !HoldsDeletions(img)", "")
	f("erase", "logs go with their entry", replicas, "s.opts.Removed(d.Dir, l.Name, 0)", "")
	f("oldest", "a full disk gives up the oldest topic first", logs, "logs[0].Deleted < oldest[0].Deleted", "logs[0].Deleted > oldest[0].Deleted")

	f = caughtBy(undeleteScripts["renamed"])
	f("renamed", "a broker may miss a deletion and a new name together", set, "s.removeRenamed(changes)", "")

	f = caughtBy(undeleteScripts["hidden"])
	f("hidden", "a stale log keeps no unchecked records below its start", "partition/replica/follow.go", "&& !hidden", "&& (!hidden || true)")

	f = caughtBy(undeleteScripts["unplanned"])
	f("unplanned", "transactions are aborted in a copy that the plan has not seen", "partition/replica/inherited.go", "began >= from.Epoch", "began >= 0")

	f = caughtBy(undeleteScripts["earlier-txn"])
	f("earlier-txn", "outcomes don't apply to an incomplete copy", txns, "!s.Complete", "false")

	f = caughtBy(undeleteScripts["epoch-first"])
	f("epoch-first", "a newer copy beats a longer one", plan, "cmp.Compare(s.LastEpoch, o.LastEpoch), ", "")
}
