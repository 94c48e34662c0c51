package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// longLog makes up its records. Each has its offset as its content and its timestamp.
type longLog struct {
	Reader
	size, bytesRead int
}

func (l *longLog) Read(from kafka.Offset) ([]Entry, kafka.Offset, error) {
	l.bytesRead += l.size
	return []Entry{{Offset: from, Content: uint64(from), Timestamp: from, Size: l.size}}, from + 1, nil
}

func (l *longLog) At(offset kafka.Offset) (*Entry, error) {
	entries, _, err := l.Read(offset)
	return &entries[0], err
}

func (l *longLog) between(start, end kafka.Offset) *Log {
	return &Log{Reader: l, Start: start, Stable: end, End: end}
}

// TestLostPositionOfLongLog has logs whose starts differ, as they do with retention.
func TestLostPositionOfLongLog(t *testing.T) {
	f, l := flowOf(t, "B.exactly.once.source.support=enabled"), new(longLog)
	for _, start := range []kafka.Offset{0, 200001} {
		_, err := f.Resume(Start{Saved: NoPosition, Source: l.between(200000, 2000000), Target: l.between(start, 900000), Reset: 200000, Writes: new(Writes)})
		if !strings.Contains(fmt.Sprint(err), `{"offset":899999}`) {
			t.Errorf("the copy starts at %d: %v", start, err)
		}
	}
}

// TestUpgradeWithLargeRecords checks that adopting a position fits into the start of a session.
func TestUpgradeWithLargeRecords(t *testing.T) {
	for _, downstream := range []kafka.Offset{-1, 19999} { // from Kafka, and from an earlier release
		l, saved := &longLog{size: 500 << 10}, Position{Last: 19999, Next: 20000, Downstream: downstream, Run: 1}
		c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: l.between(0, 20000), Target: l.between(0, 20000), Writes: new(Writes)})
		equal(t, err, nil)
		equal(t, []int64{c.Next, c.Copy.own(), c.Copy.Complete}, []int64{20000, 0, 0})
		if l.bytesRead > 100<<20 {
			t.Errorf("read %d MiB", l.bytesRead>>20)
		}
	}
}

// TestHiddenRecordIsNoGap has a source whose readers no longer get the last copied record.
func TestHiddenRecordIsNoGap(t *testing.T) {
	f := func(why string, hide func(*modelRecord)) {
		flow, source, target := flowOf(t), newModelLog(), newModelLog()
		source.append(modelRecord{id: 1}, modelRecord{id: 2})
		target.append(modelRecord{id: 1})
		c, err := flow.Resume(Start{Saved: NoPosition, Source: source.look(), Target: target.look(), Writes: new(Writes)})
		equal(t, err, nil)
		hide(&source.records[0])
		c, err = flow.Resume(Start{Saved: c.Save(), Found: true, Source: source.look(), Target: target.look(), Writes: new(Writes)})
		equal(t, err, nil)
		if gaps := c.TakeFindings().Gaps; gaps != nil {
			t.Errorf("%s: %v", why, gaps)
		}
	}
	f("cleanup.policy is unknown or has changed", func(r *modelRecord) { r.compacted = true })
	f("isolation.level has changed", func(r *modelRecord) { r.txn = &transaction{aborted: true} })
}

// TestTruncationAfterLongAbort checks that a plain truncation copies nothing again.
func TestTruncationAfterLongAbort(t *testing.T) {
	flow, source, target := flowOf(t, "B.exactly.once.source.support=enabled"), newModelLog(), newModelLog()
	source.append(modelRecord{id: 1})
	for range 2000 {
		source.append(modelRecord{id: 2, txn: &transaction{aborted: true}})
	}
	lost := source.append(modelRecord{id: 3})
	target.append(modelRecord{id: 1}, modelRecord{id: 3})
	c, err := flow.Resume(Start{Saved: NoPosition, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	source.truncate(lost)
	c, err = flow.Resume(Start{Saved: c.Save(), Found: true, Source: source.look(), Target: target.look(), Writes: new(Writes)})
	equal(t, err, nil)
	equal(t, c.Next, lost)
}

// TestRestoreDoublesNothingSilently restores a source at a place that its epochs don't show.
func TestRestoreDoublesNothingSilently(t *testing.T) {
	f := func(mode string, copyStart kafka.Offset, wantErr string, wantWarning bool) {
		t.Helper()
		flow, target := flowOf(t, "B.exactly.once.source.support="+mode), logWith(1, 2, 3, 4)
		c, err := flow.Resume(Start{Saved: NoPosition, Source: logWith(1, 2, 3, 4).look(), Target: target.look(), Writes: new(Writes)})
		equal(t, err, nil)
		target.start = copyStart
		c, err = flow.Resume(Start{Saved: c.Save(), Found: true, Source: logWith(1, 2, 5, 6).look(), Target: target.look(), Writes: new(Writes)})
		if warned := c.TakeFindings().MayDouble; !strings.Contains(fmt.Sprint(err), wantErr) || warned != wantWarning {
			t.Errorf("%s, the copy starts at %d: error %v, warning %v", mode, copyStart, err, warned)
		}
	}
	f("enabled", 0, `{"offset":1}`, false)
	f("enabled", 2, "<nil>", true)
	f("disabled", 0, "<nil>", true)
}

// TestRestoreAfterUpgrade restores a source before the new release has copied a record.
func TestRestoreAfterUpgrade(t *testing.T) {
	for _, downstream := range []kafka.Offset{-1, 1} { // from Kafka, and from an earlier release
		saved := Position{Last: 1, Next: 2, Downstream: downstream, Run: 1}
		c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: logWith(1, 2).look(), Target: logWith(1, 2).look(), Writes: new(Writes)})
		equal(t, err, nil)
		restored, _ := c.SourceRestored(logWith(1, 3).look())
		equal(t, restored, true)
	}
}

// TestStartAtLatest checks that skipped records count as lacking, and don't look like a restore.
func TestStartAtLatest(t *testing.T) {
	l := new(longLog)
	c, err := flowOf(t).Resume(Start{Saved: NoPosition, Source: l.between(0, 5), Target: l.between(0, 0), Reset: 5, Writes: new(Writes)})
	equal(t, err, nil)
	equal(t, []any{c.Next, c.Copy.Complete, c.findings.Unproven}, []any{int64(5), int64(5), false})
}
