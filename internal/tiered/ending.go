package tiered

// Replicas of a tiered partition are in sync although their disks begin at different offsets. When
// tiering is switched off, the leader's disk therefore says nothing about the others, and any of
// them may lead next. So tiering ends in steps:
//
//  1. Once uploads have stopped, the replicas in the ISR report where their disks begin. The
//     catalogue keeps the lowest offset, also if that disk is lost or its replica is moved.
//  2. When tiering is off and every replica has reported, the leader moves the log start to that
//     offset. This gives up the records that no replica had.
//  3. Each replica copies back what it lacks from the log start on.
//  4. The objects go when every replica has reported that it is whole.
//
// An operator who pauses the uploads first relies on the records that a leader has had since. Its
// disk may be gone before it can report. So after a pause, step 2 gives up nothing unless the
// reports cover all disks: each replica has reported in the partition epoch in which the uploads
// stopped.
//
// Any change of the leader, the ISR, the replicas or their directories raises the partition epoch,
// so step 4 takes only reports from the current one. When uploads resume, the reports are withdrawn
// before a disk drops a record. No replica is compacted while step 4 waits, because a copy from the
// store would bring back the keys whose tombstones are gone.
//
// The controller switches tiering off only while all brokers keep to these steps. Reporters has the
// rule for those that come later.

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

// Report is what a replica says about its disk.
type Report struct {
	State             ReportState
	PartitionEpoch    kafka.PartitionEpoch
	Start, LocalStart kafka.Offset
	// Replicas is the number of the partition's replicas. It is 0 unless the broker has seen the
	// uploads stop in this partition epoch.
	Replicas     int16
	CopyDisabled bool // the topic has remote.log.copy.disable=true
}

// ReportState is stored in the catalogue.
type ReportState uint8

// The states of a Report.
const (
	Uploading ReportState = iota // withdraws the reports of all replicas
	Paused                       // remote.log.copy.disable is set
	Lacking                      // tiering is off, and the replica lacks uploaded records
	Whole                        // tiering is off, and it lacks none
)

// ReportID is the id in a record with a Report of its broker. Like SweepID, Kafka ignores it.
var ReportID = kafka.UUID([]byte("highwater: local"))

// ReportRecord returns the record for a Report. Its custom metadata is in big-endian order.
func ReportRecord(p Partition, r Report) Segment {
	note, _ := binary.Append(nil, binary.BigEndian, r) // all fields have fixed sizes
	return Segment{Partition: p, ID: ReportID, State: DeleteStarted, Custom: note}
}

// Reports has the last Report of each broker since uploads have stopped. It never changes.
type Reports struct {
	of     map[kafka.BrokerID]Report
	lowest kafka.Offset // of all local starts that were reported
	// paused is set once a report has had CopyDisabled, and complete once they cover all disks.
	paused, complete bool
}

// Reports returns the reports about a partition.
func (c *Catalog) Reports(p Partition) Reports {
	if e := c.partitions[p.Key()]; e != nil {
		return e.reports
	}
	return Reports{}
}

func (c *Catalog) applyReport(r *Record) {
	var report Report
	e := c.partitions[r.Partition.Key()]
	if _, err := binary.Decode(r.Custom, binary.BigEndian, &report); err != nil || report.State > Whole || e == nil {
		return
	}
	if report.State == Uploading {
		e.reports = Reports{}
		return
	}
	next := Reports{of: map[kafka.BrokerID]Report{}, lowest: report.LocalStart}
	if e.reports.Any() {
		next = e.reports
		next.of, next.lowest = maps.Clone(e.reports.of), min(e.reports.lowest, report.LocalStart)
	}
	next.of[r.Broker] = report
	next.paused = next.paused || report.CopyDisabled
	next.complete = next.complete || next.allSawStop(report.PartitionEpoch)
	e.reports = next
}

// sawStop reports whether a report is about a disk as it was when the uploads stopped in an epoch.
func (r Report) sawStop(epoch kafka.PartitionEpoch) bool {
	return r.Replicas > 0 && r.PartitionEpoch == epoch
}

func (rs Reports) allSawStop(epoch kafka.PartitionEpoch) bool {
	var seen, all int16
	for _, r := range rs.of { // any order
		if r.sawStop(epoch) {
			seen, all = seen+1, r.Replicas
		}
	}
	return seen > 0 && seen == all
}

// keptFrom returns the offset below which step 2 gives the records up.
func (rs Reports) keptFrom() kafka.Offset {
	if rs.paused && !rs.complete {
		return 0
	}
	return rs.lowest
}

// Any reports whether there are any.
func (rs Reports) Any() bool { return len(rs.of) > 0 }

// Lacks reports whether the catalogue needs a broker's current Report.
func (rs Reports) Lacks(id kafka.BrokerID, now Report) bool {
	switch old := rs.of[id]; now.State {
	case Uploading:
		return rs.Any()
	case Paused:
		uncounted := now.Replicas > 0 && !old.sawStop(now.PartitionEpoch)
		return old.State != Paused || now.LocalStart < rs.lowest || uncounted
	case Lacking:
		return old.State != Lacking || now.LocalStart < rs.lowest || now.Start > old.Start
	default:
		return old != now
	}
}

// Member is a replica, as the metadata describes it.
type Member struct {
	ID kafka.BrokerID
	// Mute is set if its broker never reports: it runs other software, or has no store.
	Mute bool
	// Rejoining is set if its broker runs, but it is not in the ISR.
	Rejoining bool
}

// Reporters returns the replicas that step 2 waits for. A mute follower can't skip remote records
// once tiering is off, so it may need a whole leader to get into the ISR. While one tries that, the
// steps 2 and 3 go on without the mute replicas. Step 4 still waits for them.
func Reporters(members []Member) (ids []kafka.BrokerID) {
	needsWholeLeader := slices.ContainsFunc(members, func(m Member) bool { return m.Mute && m.Rejoining })
	for _, m := range members {
		if !m.Mute || !needsWholeLeader {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Silent returns the replicas that have not reported since tiering was switched off.
func (rs Reports) Silent(replicas []kafka.BrokerID) []kafka.BrokerID {
	return slices.DeleteFunc(slices.Clone(replicas), func(id kafka.BrokerID) bool { return rs.of[id].State >= Lacking })
}

// Awaited returns the replicas for which the objects of a listing must stay (step 4). There are
// none once the log start has passed all uploads, which is how an operator ends any wait.
func (rs Reports) Awaited(l *Listing, replicas []kafka.BrokerID, epoch kafka.PartitionEpoch) []kafka.BrokerID {
	for _, r := range rs.of { // any order
		if r.State >= Lacking && r.Start >= l.UploadedEnd() {
			return nil
		}
	}
	return slices.DeleteFunc(slices.Clone(replicas), rs.isWholeIn(epoch))
}

func (rs Reports) isWholeIn(epoch kafka.PartitionEpoch) func(kafka.BrokerID) bool {
	return func(id kafka.BrokerID) bool { return rs.of[id].State == Whole && rs.of[id].PartitionEpoch == epoch }
}

// UploadedEnd returns the offset after the last record of the finished segments, or 0.
func (l *Listing) UploadedEnd() (end kafka.Offset) {
	for _, s := range l.Segments {
		if s.State == CopyFinished {
			end = max(end, s.Last+1)
		}
	}
	return end
}

// EndStep is what a replica does next about the records that its disk lacks.
type EndStep int8

// The steps.
const (
	AwaitReports EndStep = iota
	MoveStart            // only a leader does; its followers wait for that
	CopyBack
	AskReplicas // the store lacks records, so a repair must take them from the other replicas
	// AwaitObjects is AskReplicas while no replica is whole. That repair would also give up the
	// records that the store still has.
	AwaitObjects
)

// NextEndStep decides for a log that has remote records although tiering is off. The offset is the
// new log start for MoveStart. The replicas are the Reporters.
func (v *View) NextEndStep(m Marks, rs Reports, replicas []kafka.BrokerID, epoch kafka.PartitionEpoch) (EndStep, kafka.Offset) {
	allReported := len(rs.Silent(replicas)) == 0
	switch {
	case allReported && rs.keptFrom() > m.Start:
		return MoveStart, min(rs.keptFrom(), m.LocalStart)
	case len(v.Within(m.Start, m.LocalStart)) == 0: // Kafka deletes the objects without waiting
		return AskReplicas, m.Start
	case !allReported:
		return AwaitReports, m.Start
	case len(v.Unavailable(m)) == 0:
		return CopyBack, m.Start
	case slices.ContainsFunc(replicas, rs.isWholeIn(epoch)):
		return AskReplicas, m.Start
	}
	return AwaitObjects, m.Start
}

// Unavailable returns the ranges below the local start that the store can't supply.
func (v *View) Unavailable(m Marks) tieredmsg.Ranges {
	spans := v.Unreadable(m.Start, m.LocalStart)
	for from := v.Covered(m.Start); from < m.LocalStart; {
		end := v.HoleEnd(from, m)
		spans, from = append(spans, Span{From: from, End: end}), v.Covered(end)
	}
	return RangesOf(spans)
}
