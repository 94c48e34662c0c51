package candidacy

import "github.com/highwater/highwater/internal/kafka"

// Action is something that a broker must do about a replica.
type Action struct {
	Kind ActionKind
	Dir  kafka.DirectoryID // to report
}

// ActionKind is the kind of an Action.
type ActionKind int8

// The kinds of action.
const (
	// Report sends Dir to the controller.
	Report ActionKind = iota
	// ReportSameLog does so for a replica that has only resigned, and so may stay in the ELR.
	ReportSameLog
	// ResumeMove lets a move to another directory go on, because Ledger.Doubts no longer holds.
	ResumeMove
)

// Due updates the record of a replica with an open log, and returns what the broker must do, in
// order. It must be called for each change of the partition. The first rule that applies decides:
//
//  1. A replica that lacks records is reported as incomplete, while the metadata must show that.
//  2. A replica on probation stays lost.
//  3. Any other is reported as stored, unless the metadata says so already.
func (l *Ledger) Due(key kafka.TopicIDPartition, f Facts, log Log) []Action {
	d := decision{record: l.records[key], facts: f, log: log}
	d.probation = d.probation.after(f)
	if !d.reportIncomplete() && !d.keepLost() {
		d.reportStored()
	}
	l.put(key, d.record)
	return d.actions
}

// decision is one call of Due.
type decision struct {
	record
	facts   Facts
	log     Log
	actions []Action
}

// reportIncomplete is rule 1. It returns false if the real directory may be reported instead.
func (d *decision) reportIncomplete() bool {
	if d.lack == nil {
		return false
	}
	f := d.facts
	mustShow, unheard := d.lack.mustShow(f), d.lack.unheard(f)
	if d.log.Incomplete {
		if unheard {
			d.add(Report, d.lack.dir())
		}
		leadsIncomplete := f.leads() && f.listedIncomplete()
		return mustShow || leadsIncomplete
	}
	if mustShow && !unheard && f.leaderless() {
		return false // the lack stays, so that the next review comes back for the second report
	}
	if unheard { // the report as incomplete may still be on its way
		d.reportAgain()
	}
	d.lack = nil
	d.resumeMove()
	return false
}

// keepLost is rule 2. It reports whether the controller must not learn the real directory yet.
func (d *decision) keepLost() bool {
	f, returning := d.facts, d.probation != none
	switch {
	case f.listed() == kafka.DirLost, returning && f.listedIncomplete():
		if !d.probation.passed(f) {
			return true
		}
		d.probation = reported
	case returning:
		d.probation = none
		if f.leaderless() && f.listed() == d.log.Dir {
			d.reportAgain()
		}
		d.resumeMove()
	}
	return false
}

// reportStored is rule 3.
func (d *decision) reportStored() {
	f := d.facts
	if d.log.Dir.IsZero() || f.listed() == d.log.Dir || !CanReport(f.Image) {
		return
	}
	if f.leaderless() && d.log.ListedDirMissing && !f.listedIncomplete() {
		d.probation = reported // so keepLost sends the second report that an election needs
	}
	if d.log.Resigned {
		d.add(ReportSameLog, d.log.Dir)
	} else {
		d.add(Report, d.log.Dir)
	}
}

// reportAgain reports a replica as stored even if the metadata says so, unless it is on probation.
// Other controllers hold an election for each report, but with the directory from before it.
func (d *decision) reportAgain() {
	if d.probation.passed(d.facts) {
		d.add(Report, d.log.Dir)
	}
}

func (d *decision) resumeMove() {
	if !d.doubted() {
		d.actions = append(d.actions, Action{Kind: ResumeMove})
	}
}

func (d *decision) add(kind ActionKind, dir kafka.DirectoryID) {
	d.actions = append(d.actions, Action{kind, dir})
}

// AsksForElection reports whether a replica must be reported as stored at each review, as in
// reportAgain. That is so if its wait has ended, and the partition may elect it.
func (l *Ledger) AsksForElection(key kafka.TopicIDPartition, f Facts) bool {
	r := l.records[key]
	waitEnded := r.lack != nil && r.lack.Stage() == Unreported
	return waitEnded && (f.eligible() || f.trusted()) && r.probation.passed(f)
}
