package storage

// This file gathers the facts from which package recovery decides where a log ends, and carries out
// its verdicts. A fact that costs a read is left out in the usual cases that ignore it.

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/recovery"
	"github.com/highwater/highwater/internal/log/segment"
)

func (l *opening) facts() recovery.Log {
	return recovery.Log{
		RecoveryPoint: l.recoveryPoint, Metadata: l.metadata, Replica: l.isReplica(),
		OnlyReplica: l.config.Load().OnlyReplica, Durable: l.replay.promised || !l.replay.records.Empty(),
	}
}

// recoverUnsynced recovers segment i, which may have unsynced batches, and reports whether the log
// ends with it.
func (l *opening) recoverUnsynced(i int) (endsLog bool, _ error) {
	s, later := l.segments[i], l.segments[i+1:]
	if standsInForLoss := s.Size() == 0 && s.Damages() != nil; standsInForLoss {
		return false, nil
	}
	if emptyActive := len(later) == 0 && s.Size() == 0 && !s.HasTxnIndex(); emptyActive {
		l.found.Recovered++
		if err := s.RecoverEmpty(); err != nil {
			return false, fmt.Errorf("recover %s: %w", s.File.Path(), err)
		}
		return true, nil
	}
	how := unsyncedPart
	if l.metadata {
		how = wholeSegment // every batch matters
	}
	notes := len(l.found.Notes)
	rest, err := l.recoverSegment(i, how)
	if err != nil {
		return false, err
	}
	found := recovery.Segment{End: s.Next(), Tail: rest.kind, NextContinues: len(later) > 0 && later[0].Base == s.Next()}
	if rest.kind == recovery.NoTail {
		found.Gap = l.gapAfter(s, later)
	}
	switch verdict := recovery.AfterSegment(l.facts(), found); verdict {
	case recovery.TrimZeros:
		return false, s.TruncateTail()
	case recovery.MarkGap:
		s.Expect(logfile.ListedSegment{Size: -1})
		return false, l.scanAtStart(s)
	case recovery.EndLog, recovery.EndLogAtGap:
		harmless, err := l.endsHarmlessly(s, later)
		if err != nil {
			return false, err
		}
		if harmless {
			l.found.Notes = l.found.Notes[:notes]
			return true, l.dropAfter(i, rest)
		}
		return true, l.endWith(i, rest, verdict)
	}
	return false, nil
}

// endAtBadBatch handles the error of the next batch. If the segment ends before that batch, it
// returns what the rest of the file has.
func (l *opening) endAtBadBatch(p *recoveryPass, cause error) (recovery.Tail, error) {
	c, corrupt := errors.AsType[*logfile.CorruptError](cause)
	if !corrupt {
		return 0, cause
	}
	bad, err := l.badBatchOf(p)
	if err != nil {
		return 0, err
	}
	switch recovery.AtBadBatch(l.facts(), bad) {
	case recovery.KeepDamage:
		c.Reason = fmt.Sprintf("the batch at offset %d, which had been synced (the recovery point is %d): %s", p.next, l.recoveryPoint, c.Reason)
		return 0, cause
	case recovery.EndAtTear:
		l.found.note("truncating log before its last synced records, because they are destroyed, as after a power failure", "end", p.next, "syncedTo", l.recoveryPoint, "error", c)
		if l.metadata { // a replica's checkpoints show the loss
			err = l.tears.add(p.next)
		}
		return recovery.OtherBytes, err
	case recovery.EndInDoubt:
		if err := l.tears.add(p.next); err != nil {
			return 0, err
		}
	}
	if zeros, err := segment.OnlyZeros(p.f, p.pos, p.size); err != nil || zeros {
		return recovery.Zeros, err
	}
	l.found.note("truncating log before a damaged or incomplete batch", "end", p.next, "error", c)
	return recovery.OtherBytes, nil
}

// badBatchOf returns the facts about the batch at which a pass has stopped.
func (l *opening) badBatchOf(p *recoveryPass) (b recovery.BadBatch, err error) {
	b = recovery.BadBatch{Offset: p.next, InSyncedSegment: p.below, InLastSegment: p.s == l.segments[len(l.segments)-1]}
	synced := l.facts().Synced(b)
	if (synced && b.InLastSegment && l.isReplica()) || (!synced && l.metadata) {
		if b.Incomplete, err = p.s.EndsInsideBatch(p.f, p.next, p.pos, p.size); err != nil {
			return b, err
		}
	}
	if l.metadata && !synced && !b.Incomplete {
		if b.NeverWritten, err = neverWritten(p.f, p.pos, p.size); err != nil {
			return b, err
		}
	}
	// Only damage needs a tear to explain it. A scan may have found one already.
	if l.tornTail == nil && recovery.AtBadBatch(l.facts(), b) == recovery.KeepDamage {
		err = l.findTornTail(p)
	}
	b.BeginsTornTail = l.tornTail != nil && l.tornTail.from == p.pos
	return b, err
}

// gapAfter returns the facts about the gap between s and the later segments, or nil.
func (l *opening) gapAfter(s *segment.Segment, later []*segment.Segment) *recovery.Gap {
	if len(later) == 0 {
		return nil
	}
	g := recovery.Gap{End: later[0].Base}
	if size := g.End - s.Next(); size <= 0 || size >= hugeGap {
		return nil
	}
	g.Unlisted = l.hasList && g.End > l.list.synced // see list.go
	if g.End > l.recoveryPoint {
		g.NeverCleaned = l.neverCleaned(s, g) && (g.Unlisted || s.Contiguous())
	}
	if g.NeverCleaned && l.config.Load().OnlyReplica {
		g.InTransaction = slices.ContainsFunc(l.producers.Sorted(), func(p *producer.Producer) bool { return p.TxnFirstOffset >= 0 })
		g.IntactFollows = beginIntact(later)
	}
	return &g
}

// beginIntact reports whether the first bytes in some segments are an intact batch.
func beginIntact(segments []*segment.Segment) bool {
	i := slices.IndexFunc(segments, func(s *segment.Segment) bool { return s.Size() > 0 })
	if i < 0 {
		return false
	}
	f, err := segments[i].File.Use()
	if err != nil {
		return true // recovery will report it
	}
	defer segments[i].File.Release()
	w := segment.NewWindow(f, segments[i].Size(), nil)
	defer w.Close()
	_, fault := w.Batch(0)
	return fault == "" || w.Err != nil
}

// neverCleaned reports whether no cleaner has made the gap after the segment s. Kafka's cleaner
// writes its checkpoint only after it has swapped segments in. If it was interrupted before that,
// the old segments still exist as .deleted. A cleaner changes the whole segment that contains its
// checkpoint, but then lists it. A move can put that offset into a segment that isn't listed.
//
// A log gets a line in the checkpoint of the recovery points before it first rolls. If it has none,
// checkpoints were lost, and any of its segments may have been cleaned, whatever its policy is now.
func (l *opening) neverCleaned(s *segment.Segment, g recovery.Gap) bool {
	if !l.listed.Load() {
		return false
	}
	cleaned := l.cleaned.Load()
	if cleaned < 0 && !l.config.Load().Compact {
		return true
	}
	aboveCheckpoint := s.Base >= cleaned || (g.Unlisted && s.Next() >= cleaned)
	return aboveCheckpoint && !slices.ContainsFunc(l.found.leftovers, func(o kafka.Offset) bool { return o >= s.Base && o < g.End })
}

// endWith ends the log after the intact batches of segment i. Later segments are set aside,
// unless they are all empty.
func (l *opening) endWith(i int, rest tail, verdict recovery.SegmentVerdict) error {
	s, gone := l.segments[i], l.segments[i+1:]
	laterData := slices.ContainsFunc(gone, func(s *segment.Segment) bool { return s.Size() > 0 })
	if rest.kind == recovery.OtherBytes {
		if err := l.keepTail(s, laterData); err != nil {
			return err
		}
	}
	l.found.TruncatedTo = s.Next()
	l.found.TruncatedBytes += rest.bytes
	l.found.DroppedSegments = len(gone)
	var err error
	switch {
	case verdict == recovery.EndLogAtGap:
		err = l.setAsideAfter(s, gone, "log has a gap; ending it there and setting aside the segments after it",
			"firstMissing", s.Next(), "lastMissing", gone[0].Base-1, "after", s.File.Path(), "before", gone[0].File.Path())
	case laterData:
		err = l.setAsideAfter(s, gone, "log has a damaged batch; ending it there and setting aside the segments after it")
	case len(gone) > 0:
		err = l.removeSegmentsLocked(gone, l.now)
	}
	if err != nil {
		return err
	}
	return l.truncateAfter(i, rest)
}

// dropAfter is endWith for a log that needs nothing of the rest.
func (l *opening) dropAfter(i int, rest tail) error {
	if err := l.truncateSegmentsLocked(l.segments[i+1:], l.now); err != nil {
		return err
	}
	return l.truncateAfter(i, rest)
}

// truncateAfter makes segment i the last one. It must follow the removal of the later ones. Until
// then, the bad batch shows the next recovery where the log ends.
func (l *opening) truncateAfter(i int, rest tail) error {
	if rest.bytes > 0 {
		if err := l.segments[i].TruncateTail(); err != nil {
			return err
		}
	}
	l.segments = l.segments[: i+1 : i+1]
	return nil
}

// setAsideAfter takes the segments after s out of the log, and notes why.
func (l *opening) setAsideAfter(s *segment.Segment, gone []*segment.Segment, why string, facts ...any) error {
	names, err := l.setAsideLocked(gone)
	if err != nil {
		return err
	}
	lastNames := strings.Join(names[max(len(names)-3, 0):], ", ")
	l.found.note(why, append(facts, "end", s.Next(), "segments", len(names), "names", lastNames)...)
	return nil
}
