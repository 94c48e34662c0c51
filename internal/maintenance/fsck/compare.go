package fsck

import (
	"fmt"
	"sort"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/record"
)

// reportIndexes adds findings about the offset index and the time index of a segment, to the extent
// that they could be compared.
func (e *segmentWalk) reportIndexes() {
	p := e.p
	recovered := p.recovers(e.i)
	if e.s.offsetIndex == "" {
		p.findings.add(Warning, e.s.log, "index-missing", "recovers the segment at startup, which rebuilds its indexes.", "%s is missing", logfile.SegmentName(e.s.base, logfile.IndexSuffix))
	}
	if e.s.timeIndex == "" && p.scan.size > 0 {
		f := p.findings.add(Warning, e.s.log, "index-missing", "rebuilds it when it recovers the segment.", "%s is missing", logfile.SegmentName(e.s.base, logfile.TimeIndexSuffix))
		if !recovered {
			f.Kafka = "creates an empty one. Lookups by timestamp then skip the segment, and retention uses the file's modification time."
			f.Highwater = "rebuilds the indexes when the segment is first read."
			f.WayOut = rebuildLookups
		}
	}
	for _, x := range []*index{&p.offsets, &p.times} {
		if !x.present {
			continue
		}
		switch {
		case x.faults == 0:
		case recovered:
			p.findings.add(Warning, x.name, "index", "rebuilds it when it recovers the segment.", "%s%s", x.fault, andMore(x.faults)).at(x.where, -1)
		default:
			f := p.findings.add(Error, x.name, "index", "does not detect this, because it checks only the indexes of segments that it recovers. Reads may start at the wrong position and fail, or skip records.", "%s%s", x.fault, andMore(x.faults)).at(x.where, -1)
			if x == &p.times {
				f.Kafka = "does not detect this, because it checks only the indexes of segments that it recovers. Lookups by timestamp return wrong results. Retention may be wrong, too, because it uses the last entry as the segment's largest timestamp."
			}
			f.Highwater = "compares each entry with its batch before it uses it, and rebuilds the indexes if they differ."
			f.WayOut = rebuildLookups
			if x == &p.offsets && e.i == len(p.segments)-1 && e.endsBeyond(x) {
				p.kafkasEnd = e.s.base
				f.Kafka = fmt.Sprintf("does not detect this, and takes the log's end from the last entry. No batch has that offset, so the log ends at %d for it, and new records get the offsets of old ones.", e.s.base)
			}
		}
		if x.used < x.entries && x.faults == 0 && p.clean && !p.meta && !recovered {
			p.findings.add(Warning, x.name, "index-zeros", "treats the zeros as entries. Lookups then start at the beginning of the segment, and retention.ms removes the segment, because its time index says 1970.",
				"%d entries of zeros at its end, as in a segment that is being written, although the broker was stopped cleanly", x.entries-x.used).at(x.used*x.width, -1).
				Highwater = "detects where the entries end."
		}
	}
}

// rebuildIndexes begins each way out that rebuilds all indexes of a segment.
const rebuildIndexes = "remove the segment's " + logfile.IndexSuffix + " while the broker is stopped."

const (
	rebuildLookups  = rebuildIndexes + " The next start rebuilds both indexes of a segment without an offset index."
	rebuildTxnIndex = rebuildIndexes + " Then the next start recovers the segment and its transaction index."
)

// warnOfRebuild adds a caution to the findings of a segment whose transaction index is the only
// trace of a marker.
func warnOfRebuild(found []*Finding) {
	for _, f := range found {
		if strings.HasPrefix(f.WayOut, rebuildIndexes) {
			f.WayOut = "first save the records that have lost their marker, with read_uncommitted, because the rebuild may abort them. Then " + f.WayOut
		}
	}
}

// endsBeyond reports whether the last entry of an offset index lies beyond the segment's end.
func (e *segmentWalk) endsBeyond(x *index) bool {
	if x.entries == 0 {
		return false
	}
	b, err := x.at(x.entries - 1)
	if err != nil {
		return false
	}
	relative := logfile.DecodeOffsetEntry(b).Relative
	return e.s.base+int64(relative) >= e.p.walk.next
}

func andMore(faults int) string {
	if faults == 1 {
		return ""
	}
	return fmt.Sprintf(" (and %d more entries that are wrong)", faults-1)
}

// lastTime checks the last entry of a time index. In a sealed segment, that entry must contain the
// segment's largest timestamp.
func (e *segmentWalk) lastTime() {
	p := e.p
	if !p.times.present || p.times.faults > 0 || e.most <= 0 || p.recovers(e.i) || p.meta {
		return
	}
	if p.times.lastTimestamp != e.most {
		f := p.findings.add(Warning, p.times.name, "index", "does not detect this. Retention treats the segment as older than it is, and may remove it too early.", "the last entry has timestamp %d, but the segment's largest is %d", p.times.lastTimestamp, e.most)
		if p.times.lastTimestamp < e.most {
			f.Highwater = "rebuilds the indexes when the segment is first used."
		}
		f.WayOut = rebuildLookups
	}
}

// compareAborted compares the transaction index with the transactions aborted by the segment's
// markers. The index may still contain transactions that compaction has removed from the log.
func (e *segmentWalk) compareAborted() {
	p, w, s := e.p, &e.p.walk, e.s
	if p.meta || w.noProducers || s.partialAborted {
		return
	}
	recovered := p.recovers(e.i)
	file := map[kafka.Offset]logfile.AbortedEntry{}
	for _, a := range s.aborted {
		file[a.LastOffset] = a
	}
	name := s.txnIndex
	if name == "" {
		name = s.log
	}
	for _, a := range e.aborted {
		have, ok := file[a.LastOffset]
		// Compaction and deletion remove the start of transactions, so an entry may begin earlier
		// than its records. That is harmless unless it reaches the previous marker of the producer.
		hides := ok && a.follows && have.FirstOffset <= a.previous
		covers := have.ProducerID == a.ProducerID && have.FirstOffset <= a.FirstOffset && (have.LastStableOffset <= a.LastStableOffset || !w.contiguous || !w.complete)
		if ok && covers && !hides {
			continue
		}
		beginsAfterGap := a.FirstOffset < have.FirstOffset && have.FirstOffset <= a.resumed
		if ok && have.ProducerID == a.ProducerID && beginsAfterGap {
			e.lostMarker = true
			p.findings.add(Warning, name, "txn-index", "trusts the index. If the segment is recovered, as after the removal of its "+logfile.IndexSuffix+", those records may be aborted too.",
				"the records of producer %d from offset %d on seem to have lost their marker in a gap; only this index shows that its next transaction begins at %d", a.ProducerID, a.FirstOffset, have.FirstOffset).at(-1, a.LastOffset)
			continue
		}
		severity, kafka := Error, "does not detect this. Consumers with read_committed see the records of the aborted transaction."
		if hides {
			kafka = "does not detect this. Consumers with read_committed may miss records of that producer."
		}
		if recovered {
			severity, kafka = Warning, "rebuilds the index when it recovers the segment."
		}
		var f *Finding
		if ok {
			f = p.findings.add(severity, name, "txn-index", kafka, "the entry of the transaction that producer %d aborted at offset %d has first offset %d and last stable offset %d, but the log has %d and %d", a.ProducerID, a.LastOffset, have.FirstOffset, have.LastStableOffset, a.FirstOffset, a.LastStableOffset).at(-1, a.LastOffset)
		} else {
			f = p.findings.add(severity, name, "txn-index", kafka, "producer %d aborted a transaction with offsets %d to %d, but the transaction index does not contain it", a.ProducerID, a.FirstOffset, a.LastOffset).at(-1, a.LastOffset)
		}
		if !recovered {
			if !ok {
				f.Highwater = "rebuilds the index before it serves these records with read_committed, or compacts them."
			}
			f.WayOut = rebuildTxnIndex
		}
	}
	known := map[kafka.Offset]bool{}
	for _, a := range e.aborted {
		known[a.LastOffset] = true
	}
	for _, a := range s.aborted {
		marker, marked := e.markers[a.LastOffset]
		sane := a.FirstOffset >= 0 && a.FirstOffset <= a.LastOffset && a.LastStableOffset >= 0 && a.LastStableOffset <= a.LastOffset+1 && (!marked || marker == a.ProducerID)
		switch {
		case known[a.LastOffset]:
			continue
		case sane && (!w.contiguous || !w.complete || (marked && a.FirstOffset < p.segments[0].base)):
			continue
		}
		f := p.findings.add(Warning, name, "txn-index", "does not detect this. Consumers with read_committed may miss records of that producer.", "the index contains an aborted transaction of producer %d with offsets %d to %d, but the log does not", a.ProducerID, a.FirstOffset, a.LastOffset).at(-1, a.LastOffset)
		if recovered {
			f.Kafka = "rebuilds the index when it recovers the segment."
		}
	}
}

// beginProducers loads the producer state from the snapshot at the log's first offset, if there is
// one.
func (p *partition) beginProducers() {
	first := kafka.Offset(0)
	if len(p.segments) > 0 {
		first = p.segments[0].base
	}
	w := &p.walk
	w.complete = first == 0
	var entries []logfile.SnapshotEntry
	for ; w.snapshot < len(p.snapshots) && p.snapshots[w.snapshot] <= first; w.snapshot++ {
		e, ok := p.readSnapshot(p.snapshots[w.snapshot])
		if ok && p.snapshots[w.snapshot] == first {
			entries, w.complete = e, true
		}
	}
	w.producers = producer.FromSnapshot(entries, first)
}

func (p *partition) snapshotName(offset kafka.Offset) string {
	return p.name(logfile.SegmentName(offset, logfile.SnapshotSuffix))
}

// readSnapshot reads a producer snapshot and adds a finding if it is bad.
func (p *partition) readSnapshot(offset kafka.Offset) ([]logfile.SnapshotEntry, bool) {
	name := p.snapshotName(offset)
	b, err := p.fs.ReadFile(name, logfile.MaxSnapshotSize)
	if err != nil {
		p.unreadable(name, err)
		return nil, false
	}
	p.counts.Bytes += int64(len(b))
	entries, err := logfile.DecodeSnapshot(b)
	if err != nil {
		p.findings.add(Warning, name, "producer-snapshot", "removes it when it reads it, and restores the producer state from an older snapshot and the records after it.", "%v", err)
		return nil, false
	}
	return entries, true
}

// compareSnapshots compares the producer snapshots up to an offset with the producer state there. A
// producer missing in a snapshot may have expired. If it exists only in the snapshot, its records
// may have been compacted away.
func (p *partition) compareSnapshots(end kafka.Offset) {
	w := &p.walk
	for ; w.snapshot < len(p.snapshots) && p.snapshots[w.snapshot] <= end; w.snapshot++ {
		at := p.snapshots[w.snapshot]
		entries, ok := p.readSnapshot(at)
		if !ok || w.noProducers || at < w.next {
			continue
		}
		for _, s := range entries {
			r, known := w.producers.Entry(s.ProducerID)
			switch {
			case !known && (!w.complete || !w.contiguous):
				continue
			case known && s.ProducerEpoch == r.ProducerEpoch && s.LastSequence == r.LastSequence && s.LastOffset == r.LastOffset && s.TxnFirstOffset == r.TxnFirstOffset:
				continue
			case known && !w.contiguous && (s.LastOffset < r.LastOffset || s.TxnFirstOffset != r.TxnFirstOffset || s.LastOffset == r.LastOffset):
				// Compaction retains a producer's last batch, but not the start of its transaction.
				continue
			case known && s.LastOffset > r.LastOffset && p.mayBeCompactedAway(s.LastOffset, at):
				// The batch was the producer's last one at the snapshot, but not for the cleaner.
				continue
			case known && !w.complete && s.TxnFirstOffset >= 0 && s.TxnFirstOffset < p.segments[0].base:
				continue
			}
			f := p.findings.add(Warning, p.snapshotName(at), "producer-snapshot", "trusts the snapshot. It may refuse batches of this producer, or accept one twice.", "for producer %d it says %s, but the log says %s", s.ProducerID, describeProducer(s, true), describeProducer(r, known))
			if p.unflushed(len(p.segments) - 1) {
				f.Kafka = "rebuilds the state from the part of the log that it recovers."
			}
		}
	}
}

// mayBeCompactedAway reports whether a cleaner may have removed the batch at an offset. The
// producer state must contain all batches before end.
func (p *partition) mayBeCompactedAway(offset, end kafka.Offset) bool {
	w := &p.walk
	mayBeCleaned := p.policy == policyCompacted || p.policy == policyUnknown || offset < p.border
	beforeGapEnd := offset < w.afterGap
	afterLastBatch := w.replayed <= offset && offset < end
	return mayBeCleaned && (beforeGapEnd || afterLastBatch)
}

func describeProducer(e logfile.SnapshotEntry, known bool) string {
	if !known {
		return "nothing"
	}
	s := fmt.Sprintf("(epoch %d, last sequence %d, last offset %d", e.ProducerEpoch, e.LastSequence, e.LastOffset)
	if e.TxnFirstOffset >= 0 {
		s += fmt.Sprintf(", open transaction from %d", e.TxnFirstOffset)
	}
	return s + ")"
}

// compareEpoch compares a batch's leader epoch with the history in leader-epoch-checkpoint.
func (p *partition) compareEpoch(b record.Batch, e *segmentWalk) {
	w := &p.walk
	epoch, base := b.PartitionLeaderEpoch(), b.BaseOffset()
	if b.Magic() < 2 || epoch < 0 {
		return
	}
	w.batches = true
	if !p.epochsRead || base < p.logStart { // the history doesn't cover deleted records
		return
	}
	for w.epochAt+1 < len(p.epochs) && p.epochs[w.epochAt+1].Start <= base {
		w.epochAt++
	}
	known := kafka.NoLeaderEpoch
	if w.epochAt < len(p.epochs) && p.epochs[w.epochAt].Start <= base {
		known = p.epochs[w.epochAt].Epoch
	}
	if known == epoch || w.epochFault {
		return
	}
	w.epochFault = true
	f := p.findings.add(Warning, p.name(logfile.EpochsFile), "leader-epochs", "does not detect this. Followers and consumers that look up where an epoch ends get a wrong result, and followers may truncate too little or too much.",
		"offset %d has leader epoch %d in the log, but %d in this file", base, epoch, known).at(-1, base)
	if p.recovers(e.i) && epoch > known {
		f.Severity = Note
		f.Kafka = "adds the epoch when it recovers the segment."
	}
	p.damaged = p.damaged || !p.recovers(e.i)
	f.Highwater = "trusts the batches of the segments that it recovers."
}

// listedEpoch returns the leader epoch of an offset according to leader-epoch-checkpoint.
func (p *partition) listedEpoch(offset kafka.Offset) kafka.LeaderEpoch {
	if n := sort.Search(len(p.epochs), func(i int) bool { return p.epochs[i].Start > offset }); n > 0 {
		return p.epochs[n-1].Epoch
	}
	return kafka.NoLeaderEpoch
}

// finish performs the checks that need the whole log.
func (p *partition) finish() {
	w := &p.walk
	end := max(w.next, 0)
	if len(p.segments) == 0 {
		end = max(p.logStart, 0)
		p.noSegments()
	}
	if n := len(p.snapshots); n > 0 && w.truncation == nil && p.clean && !p.meta && p.brokenEnd {
		// After a clean shutdown, which has left a snapshot at the log end offset, the damage isn't
		// detected at startup.
		end = max(end, p.snapshots[n-1])
	}
	if w.truncation != nil {
		end = w.truncation.Offset
		p.forecast.EndOffset = end
		p.closeCut()
	} else {
		p.compareSnapshots(end)
	}
	p.forecast.EndOffset = end
	if p.kafkasEnd >= 0 && w.truncation == nil {
		p.forecast.EndOffset = p.kafkasEnd
	}
	p.forecast.StartOffset = max(p.logStart, 0)
	if len(p.segments) > 0 {
		p.localStart = p.segments[0].base
	}
	if !p.tiered {
		p.forecast.StartOffset = max(p.localStart, p.logStart)
	}
	for _, o := range p.snapshots[min(w.snapshot, len(p.snapshots)):] {
		if o > end {
			p.findings.add(Note, p.snapshotName(o), "producer-snapshot", "removes it at startup.", "it is for offset %d, beyond the log's end %d", o, end)
		}
	}
	p.finishEpochs(end)
	p.finishCheckpoints(end)
	if p.clean && !p.meta && w.producers != nil && w.producers.Len() > 0 && len(p.snapshots) == 0 && !w.noProducers {
		severity, kafka := Warning, "loses the log's producer state, so it accepts a retried batch a second time."
		if len(w.producers.Ongoing()) > 0 {
			severity, kafka = Error, fmt.Sprintf("loses the log's producer state, so it doesn't know that %s open. Consumers with read_committed read past it.", plural(len(w.producers.Ongoing()), "transaction is"))
		}
		f := p.findings.add(severity, p.path, "producer-snapshot", kafka, "no producer snapshot, and %s in the log", plural(w.producers.Len(), "producer"))
		f.Highwater = "restores the state from the log at startup."
		f.WayOut = "remove " + logfile.CleanShutdownFile + " while the broker is stopped. Then the next start restores the state from the log."
	}
}

// noSegments adds a finding about a partition without any segments.
func (p *partition) noSegments() {
	if p.dir.Kind == logfile.Stray { // a replica that moves leaves only its saved records there
		return
	}
	severity := Note
	text := "no segment: nothing was written yet"
	if last := max(p.recoveryPoint, p.highWatermark); last > max(p.logStart, 0) {
		severity, text = Error, fmt.Sprintf("no segment, but there were records up to offset %d", last)
	}
	p.findings.add(severity, p.path, "no-segment", fmt.Sprintf("creates an empty segment at offset %d.", max(p.logStart, 0)), "%s", text)
}

func (p *partition) finishEpochs(end kafka.Offset) {
	name := p.name(logfile.EpochsFile)
	for _, e := range p.epochs {
		if e.Start > end {
			p.findings.add(Warning, name, "leader-epochs", "drops the entry at startup.", "epoch %d begins at offset %d, beyond the log's end %d", e.Epoch, e.Start, end).at(-1, e.Start)
		}
	}
	if len(p.epochs) > 0 && len(p.segments) > 0 && !p.meta {
		// Retention truncates the history, too. The history can only contain older epochs if the
		// process was killed between these two steps.
		if start := p.forecast.StartOffset; p.clean && p.epochs[0].Start < start {
			p.findings.add(Warning, name, "leader-epochs", "removes the part of the history before the log's start.", "it begins at offset %d, but the log at %d. Unless retention has deleted the records in between, segments are missing", p.epochs[0].Start, start).at(-1, p.epochs[0].Start).
				Highwater = "copies the missing records from another replica, if one has them."
		}
	}
	if p.epochsAbsent && p.walk.batches && p.dir.Kind != logfile.Stray {
		f := p.findings.add(Warning, p.path, "leader-epochs", "continues without a history. Followers and consumers can't look up where an epoch ends.", "%s is missing", logfile.EpochsFile)
		if len(p.segments) > 0 && p.unflushed(0) {
			f.Severity, f.Kafka = Note, "rebuilds it when it recovers the log."
		}
		f.Highwater = "rebuilds it from the batches."
	}
}

// finishCheckpoints compares the offsets in the directory's checkpoints with the log.
func (p *partition) finishCheckpoints(end kafka.Offset) {
	if p.dir.Kind != logfile.Current {
		return
	}
	add := func(severity Severity, file, kafka, format string, args ...any) *Finding {
		slash := len(p.path) - len(p.dir.Name)
		return p.findings.add(severity, p.path[:slash]+file, "checkpoint", kafka, p.dir.Partition.String()+": "+format, args...)
	}
	if p.meta {
		if p.recoveryPoint > max(end, p.newestSnapshot) && p.forecast.TruncatedTo < 0 {
			add(Error, logfile.RecoveryPointsFile, fmt.Sprintf("has no recovery point for this log, and continues at offset %d. Committed records after it may be lost.", end), "the metadata log was synced up to offset %d, but ends at %d", p.recoveryPoint, end).at(-1, p.recoveryPoint)
		}
		return
	}
	if p.logStart > end {
		add(Error, logfile.StartOffsetsFile, fmt.Sprintf("removes all segments and starts an empty log at offset %d.", p.logStart), "the log start offset %d lies beyond the log's end %d", p.logStart, end).at(-1, p.logStart).
			WayOut = "restore the missing segments, or remove the line while the broker is stopped, and lower the count in the file's second line by one."
	}
	if p.recoveryPoint > end && len(p.segments) > 0 {
		severity := Warning
		if p.clean {
			severity = Error
		}
		add(severity, logfile.RecoveryPointsFile, fmt.Sprintf("continues at offset %d. The synced records after it are lost.", end), "the log was synced up to offset %d, but ends at %d", p.recoveryPoint, end).at(-1, p.recoveryPoint)
	}
	if p.highWatermark > end && len(p.segments) > 0 {
		severity := Warning
		if p.clean && p.recoveryPoint <= end {
			severity = Error
		}
		add(severity, logfile.HighWatermarksFile, fmt.Sprintf("uses %d as the high watermark. Consumers may have seen records that no longer exist.", end), "the high watermark %d lies beyond the log's end %d", p.highWatermark, end).at(-1, p.highWatermark)
	}
	if p.dirty > end {
		add(Note, logfile.CleanerOffsetsFile, "compacts the log from its start again.", "the cleaner's offset %d lies beyond the log's end %d", p.dirty, end).at(-1, p.dirty)
	}
	if p.clean && p.recoveryPoint >= 0 && p.recoveryPoint < end && len(p.segments) > 0 {
		add(Note, logfile.RecoveryPointsFile, "is not affected.", "the log ends at %d, but the recovery point after the clean shutdown is %d", end, p.recoveryPoint).at(-1, p.recoveryPoint)
	}
}
