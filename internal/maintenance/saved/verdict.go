package saved

// Verdict says what has become of a saved record.
type Verdict int8

// The verdicts.
const (
	Lost    Verdict = iota // it was committed or had no transaction, and consumers don't get it
	InLog                  // consumers with read_committed get it
	Aborted                // its own file shows that its transaction was aborted
	Unknown                // nothing shows how its transaction has ended, or where it belongs
	Removed                // retention, compaction or a deletion may have removed it on purpose
	// Verdicts is their number.
	Verdicts
)

func (v Verdict) String() string {
	return [Verdicts]string{"lost", "in-log", "aborted", "unknown", "removed"}[v]
}

// outcome is how a record's transaction has ended. A record without one counts as committed. If
// files disagree, the highest value counts: an election or a promotion can abort a transaction that
// its producer has committed, but never the reverse.
type outcome int8

const (
	undecided outcome = iota
	aborted
	committed
)

// presence is what the partition's log has of a saved record.
type presence int8

const (
	absent  presence = iota // it has another record there or none, or has aborted this one
	visible                 // it has the record, and has committed it
	pending                 // it has the record, and may yet commit it
	cleaned                 // the offset is below its start, or in a gap of a compacted topic
)

func judge(inFiles outcome, inLog presence) Verdict {
	switch {
	case inLog == visible:
		return InLog
	case inFiles == aborted:
		return Aborted
	case inFiles == undecided, inLog == pending:
		return Unknown
	case inLog == cleaned:
		return Removed
	}
	return Lost
}
