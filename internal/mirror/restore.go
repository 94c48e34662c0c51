package mirror

import (
	"cmp"

	"github.com/highwater/highwater/internal/kafka"
)

// A cluster that is restored from a backup keeps its topic ids, and gives out the same leader
// epochs and offsets again. Only the records show that. So the ledger describes the last copied
// record, and the mirror looks for it on both sides after each lost connection.

// KnownRecord is a record that a log is known to have had. The zero value is no record.
type KnownRecord struct{ Offset, Content, Timestamp int64 }

// SetLastCopied describes the original of the last record that was given to Copied.
func (c *Cursor) SetLastCopied(e Entry) {
	c.Copy.LastCopied[Upstream] = KnownRecord{c.Last, int64(e.Content), e.Timestamp}
	if !c.reconnected {
		c.updateLastCopied()
	}
}

func (c *Cursor) updateLastCopied() {
	w := &c.Copy.LastCopied
	w[Downstream] = (KnownRecord{})
	if c.Downstream >= 0 && w[Upstream].Offset == c.Last {
		w[Downstream] = KnownRecord{c.Downstream, w[Upstream].Content, w[Upstream].Timestamp}
	}
}

// TargetReconnected makes the next audit look for the record that was last copied until now. If a
// connection to the target has ended, it must be called before Copied.
func (c *Cursor) TargetReconnected() { c.reconnected = true }

// SourceRestored reports whether the source may have been restored. If a connection to the source
// has ended, it must be called before more records are copied.
func (c *Cursor) SourceRestored(source *Log) (bool, error) {
	found, err := c.probeSource(source)
	return found != settled, err
}

// SourceDiverges checks the suspicion of SourceRestored against the copy. It reports whether the
// session must end, so that Resume notes the difference.
func (c *Cursor) SourceDiverges(source, target *Log) (bool, error) {
	trial := c.flow.cursor(c.Position)
	gap, _, err := trial.verifySource(source, target, 0)
	return gap != nil || trial.findings.Unproven, err
}

// evidence is what a known record says about a restore.
type evidence int

const (
	settled      evidence = iota // there was none, or no other record could show more
	contradicted                 // the record is lost, although the id and the epochs show no loss
	cleaned                      // compaction has removed it, or its replacement
	inconclusive                 // no record is known, or it is not the last before the position
)

func (c *Cursor) probeSource(source *Log) (evidence, error) {
	found, err := source.probe(c.Copy.LastCopied[Upstream], c.TopicID, c.Epoch)
	switch {
	case found == inconclusive && c.Next <= max(source.Start, c.Copy.Complete):
		return settled, nil
	// Records may have replaced aborted ones. A single marker isn't worth a fetch, because nearly
	// each partition with transactions ends in one.
	case found == settled && err == nil && c.Next > c.Last+2:
		passed := source.scan(c.Last+1, c.Next)
		if passed.next() {
			found = inconclusive
		}
		err = unlessUnreadable(passed.err)
	}
	return found, err
}

// probe looks for a record that the log with this id had in a leader epoch.
func (l *Log) probe(w KnownRecord, id kafka.TopicID, epoch int32) (evidence, error) {
	switch {
	case differ(id, l.ID):
		return settled, nil
	case w.Content == 0:
		return inconclusive, nil
	case w.Offset < l.Start:
		return settled, nil
	}
	if epoch < l.Epoch {
		if left, err := l.Survives(w.Offset+1, epoch); left <= w.Offset || err != nil {
			return settled, err
		}
	}
	if w.Offset >= l.End {
		return contradicted, nil
	}
	if w.Offset >= l.Stable {
		return settled, nil
	}
	switch e, err := l.At(w.Offset); {
	case err != nil:
		return settled, unlessUnreadable(err)
	case e == nil: // whatever Compacted says: the policy may be unknown, or have changed
		return cleaned, nil
	case !e.isCopyOf(Entry{Content: uint64(w.Content), Timestamp: w.Timestamp}):
		return contradicted, nil
	}
	return settled, nil
}

// common returns for each side an offset before which a restore of one side has changed nothing.
// A restored broker begins a leader epoch, so it tries end and then the ends of earlier epochs,
// until the other side has the record before one. Otherwise it returns the starts of the logs.
func (c *Cursor) common(side Side, logs [2]*Log, end kafka.Offset) (at [2]kafka.Offset, err error) {
	const tries = 16 // a guess
	restored, other, ends := logs[side], logs[1-side], [2]kafka.Offset{c.Next, c.Copy.End}
	for range tries {
		var last Entry
		if last, err = restored.lastBefore(end); err != nil || last.Offset < 0 {
			break
		}
		near := ends[1-side] - (ends[side] - last.Offset)
		twin, there := newSearch(side, []Entry{last}), other.scan(near-window, min(near+auditLimit, ends[1-side]))
		for there.next() {
			if twin.offer(there.Entry) {
				at[side], at[1-side] = last.Offset+1, there.Offset+1
				return at, nil
			}
		}
		err = there.err
		if last.Epoch <= 0 {
			break
		}
		end, err = restored.EpochEnd(last.Epoch - 1)
		if err = cmp.Or(err, there.err); err != nil {
			break
		}
	}
	return [2]kafka.Offset{logs[Upstream].Start, logs[Downstream].Start}, err
}

// divergence is the place from which a restore has, or may have, replaced the records of one side.
type divergence struct {
	at [2]kafka.Offset // by Side
	// certain is false if compaction, retention or an earlier gap can explain the difference too.
	certain bool
}

// divergesBefore compares the records before the offset left, up to which a truncated log is intact
// according to its epochs. They show too little after a restore that is followed by an election.
// It returns nil if the other side has the last of those records.
func (c *Cursor) divergesBefore(side Side, logs [2]*Log, left kafka.Offset) (*divergence, error) {
	if differ(c.Copy.ID, logs[Downstream].ID) && side == Downstream {
		return nil, nil
	}
	at, err := c.common(side, logs, left)
	n, countErr := logs[side].count(at[side], left, 1)
	if n == 0 && countErr == nil {
		return nil, unlessUnreadable(err)
	}
	other, err := logs[1-side], cmp.Or(err, countErr)
	explained := err != nil || other.Compacted || (other.Start > 0 && at[1-side] == other.Start) || other.Reader == nil ||
		c.Copy.LastCopied[side].Content == 0 || differ(c.TopicID, logs[Upstream].ID) || differ(c.Copy.ID, logs[Downstream].ID) ||
		(side == Upstream && (at[Upstream] < c.Copy.Complete || at[Downstream] < c.Copy.Since))
	return &divergence{at, !explained}, unlessUnreadable(err)
}

// verifySource is like checkSource, but also finds the gap that a restore has left.
func (c *Cursor) verifySource(source, target *Log, reset kafka.Offset) (*Gap, *divergence, error) {
	gap, gapErr := c.checkSource(source, reset)
	found, err := c.probeSource(source)
	var d *divergence
	logs := [2]*Log{source, target}
	if found == contradicted {
		d = &divergence{certain: true}
		d.at, err = c.common(Upstream, logs, c.Last)
	} else if err == nil && gap != nil && gap.Cause == Truncated {
		d, err = c.divergesBefore(Upstream, logs, gap.From)
	} else if gap != nil && gap.Cause == Deleted { // no record is left that could show a restore
		c.Copy.Since = c.Copy.End
	} else if gap == nil && gapErr == nil && found != settled {
		err = c.compareTails(Upstream, logs, found == cleaned)
	}
	if err = cmp.Or(gapErr, unlessUnreadable(err)); err != nil || d == nil {
		return gap, nil, err
	}
	c.Copy.markStale(d.at[Downstream], c.Copy.End, target)
	if !d.certain { // copying those records could double them, so they count as lacking
		gap.From, c.Copy.Complete = d.at[Upstream], max(c.Copy.Complete, gap.From)
		return gap, d, nil
	}
	return &Gap{Truncated, d.at[Upstream], c.Next, d.at[Upstream]}, d, nil
}

// verifyCopy leaves the part of the copy that a restore may have replaced to an audit.
func (c *Cursor) verifyCopy(source, target *Log) (*divergence, error) {
	l, w := &c.Copy, c.Copy.LastCopied[Downstream]
	sure, sureErr := l.holds(target)
	found, err := target.probe(w, l.ID, l.Epoch)
	var d *divergence
	logs := [2]*Log{source, target}
	if found == contradicted {
		d = &divergence{certain: true}
		d.at, err = c.common(Downstream, logs, min(w.Offset, l.Audited))
	} else if err == nil && (sure < l.Audited || c.shrank) {
		d, err = c.divergesBefore(Downstream, logs, min(sure, l.Audited))
	} else if sureErr == nil && found != settled && l.End > target.Start && !l.inherits() {
		err = c.compareTails(Downstream, logs, found == cleaned)
	}
	if err = cmp.Or(sureErr, unlessUnreadable(err)); err != nil || d == nil {
		return nil, err
	}
	if !d.certain { // an audit would take records for foreign whose originals are gone
		l.Since = max(l.Since, min(sure, l.Audited))
		return d, nil
	}
	from, end := min(d.at[Downstream], l.End), min(l.End, target.End)
	l.markStale(from, max(l.End, w.Offset+1), target)
	c.lost(from)
	l.End, l.Epoch, l.Producer = end, target.Epoch, -1 // producer ids are given out again too
	l.add(Range{Reelected, from, end, c.Next})
	return d, nil
}

// markStale notes that syncs and checkpoints prove nothing in a range of the copy.
func (l *Ledger) markStale(from, to kafka.Offset, target *Log) {
	if l.StaleTo > target.Start {
		from, to = min(from, l.StaleFrom), max(to, l.StaleTo)
	}
	l.StaleFrom, l.StaleTo = from, to
}
