package sim

func backupMutants(caughtBy mutantAdder) {
	const (
		live      = "log/cut/live.go"
		point     = "backup/capture/point.go"
		fetch     = "backup/capture/fetch.go"
		partition = "backup/capture/partition.go"
		needs     = "backup/archive/needs.go"
		expire    = "backup/archive/expire.go"
	)
	f := caughtBy(backUp)
	f("markers", "B1: an undone commit loses its markers", live, "return bounded && !m.Before(bound)", "return bounded && !m.Before(bound) && false")
	f("completes", "B1: a commit that stays gets its missing markers", live, "c.completes[e.producer] = e.partitions", "")
	f("decisions", "B1: the coordinator forgets an undone commit", point, "log.Undone = found.Records[i]", "log.Undone = found.Records[i][:0]")
	f("groups", "B2: groups go back before the ends are noted", point, "copied && ofGroups(p)", "copied && false")
	f("gap", "B4: a gap stops a copy", fetch, "return stoppedByGap", "c.pass = &pass{retention: 1<<63 - 1}")
	f("slow-pass", "B4: so does a slow first pass", partition, "return tooSlow && ", "return false && tooSlow && ")
	f("fork", "B8: a point names a truncation", "backup/capture/dropped.go", "p.drop(backup.Forked)", "")
	f("needed", "B6: a pack stays while a point needs it", needs, "n.needed[p.Name] = true", "")
	f("last-copy", "B10: the last copy of a partition stays", "backup/archive/expire_whole.go", "stays[c.ID] = true", "_ = c")
	f("covered", "B6: a parent below the horizon says nothing about its child", needs, "case n.covered[s.Parent]:", "case true:")
	f("order", "B4: a merge keeps the order of a log", "backup/archive/merge_plan.go", "return all[:first], all[last+1:]", "return all[last+1:], all[:first]")
	f("running", "B6: the new objects of a run stay", expire, "base >= e.horizon ||", "(base >= e.horizon && k != packs) ||")
	caughtBy(backUpUnreadable)("stuck", "B9: a proof is no progress", partition, "c.end > before || caughtUp", "true || caughtUp")
	caughtBy(backUpUnreadable)("silent", "B9: a silent partition is awaited once", "backup/capture/follow.go", "p.wasBehind && !p.stuckSince.IsZero()", "false")
	caughtBy(backUpWithRivals)("overtaken", "B6: a run drops a state whose base has expired", "backup/archive/writer.go", "case is.horizon > w.base:", "case false:")
}
