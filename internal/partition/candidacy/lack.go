package candidacy

// A replica whose log is known to lack records must not lead, because the others would drop those
// records too. So before its broker is unfenced, it reports a directory that no broker has; see
// extension.IncompleteDir. No controller elects such a replica cleanly. It follows as usual, and
// reports its real directory once it has caught up and its missing segments are repaired.

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// lack is the state of a replica that lacks records.
type lack struct {
	Wait
	had kafka.Offset // the end that the log had, or 0 if it lacks only segments
}

// dir returns the directory to report.
func (k *lack) dir() kafka.DirectoryID {
	if k.Stage() == Barred {
		return extension.IncompleteDir(k.had)
	}
	return extension.RankedDir
}

// mustShow reports whether the metadata must show the replica as incomplete. A recovered quorum
// compares all copies by itself.
func (k *lack) mustShow(f Facts) bool {
	return k.Stage() != Unreported && !f.leads() && CanReport(f.Image) && !f.AwaitsReports
}

// unheard reports whether the metadata must show that, and doesn't yet.
func (k *lack) unheard(f Facts) bool { return k.mustShow(f) && f.listed() != k.dir() }

// BeginLack records that a log which was just opened lacks records. had is the end that it once
// had, or 0 if it lacks only segments.
func (l *Ledger) BeginLack(key kafka.TopicIDPartition, had kafka.Offset) {
	l.put(key, record{l.records[key].probation, &lack{had: had}})
}

// ForgetLack undoes BeginLack, because that log is no longer in service.
func (l *Ledger) ForgetLack(key kafka.TopicIDPartition) {
	l.put(key, record{probation: l.records[key].probation})
}

// Lacks reports whether a replica's record has a lack. Due ends it, once the log is whole.
func (l *Ledger) Lacks(key kafka.TopicIDPartition) bool { return l.records[key].lack != nil }

// Lacking returns the replicas for which Lacks holds, by topic ID and partition. The methods below
// may only be called for these.
func (l *Ledger) Lacking() []kafka.TopicIDPartition {
	return l.keys(func(r record) bool { return r.lack != nil })
}

// Unheard reports whether the metadata has yet to show a replica as incomplete.
func (l *Ledger) Unheard(key kafka.TopicIDPartition, f Facts) bool {
	return l.records[key].lack.unheard(f)
}

// StepWait advances a replica's wait; see Wait.Step. It reports whether the partition has just
// given up waiting for a better copy.
func (l *Ledger) StepWait(now time.Time, key kafka.TopicIDPartition, f Facts) (gaveUp bool) {
	k := l.records[key].lack
	barred := k.Stage() == Barred
	k.Step(now, f)
	return barred && k.Stage() != Barred && f.Loss != WaivedSegments
}

// EndWait ends a replica's wait; see Wait.End.
func (l *Ledger) EndWait(key kafka.TopicIDPartition) { l.records[key].lack.End() }

// UpdateEnd takes the end that a log is missing now, or 0. Call it before Due, because a truncation
// can turn a missing segment into a missing end. It reports whether the replica has caught up with
// a leader, so that the log must accept its present end.
func (l *Ledger) UpdateEnd(key kafka.TopicIDPartition, f Facts, missing kafka.Offset) (caughtUp bool) {
	if missing <= 0 {
		return false
	}
	k := l.records[key].lack
	k.had = missing
	// Until the controller knows of the loss, a place in the ISR proves nothing.
	return f.inSync() && !k.unheard(f)
}
