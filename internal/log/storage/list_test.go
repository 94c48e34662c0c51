package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/mutant"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// listOrder cuts the power after every disk call of a clean, of retention, and of two truncations
// that are followed by other records. The list must never claim what the files don't have.
func listOrder(t *testing.T, seed uint64) error {
	c, now := DefaultConfig(), time.UnixMilli(1000)
	c.SegmentBytes, c.Compact = 300, true
	grow := func(l *Log, size int) (err error) {
		for i := 0; i < 9 && err == nil; i++ {
			b := record.NewBuilder(record.DefaultBatchOptions(0))
			b.Append(1000, fmt.Append(nil, i%4), make([]byte, size))
			raw, _ := b.AppendTo(nil)
			v, invalid := record.Validate(raw, new(c.Validation(faultPartition, record.Client, now)))
			must(t, invalid)
			_, err = l.AppendAsLeader(v, LeaderAppend{Now: now, Origin: record.Client})
			l.SetHighWatermark(l.EndOffset())
		}
		return err
	}
	for what, change := range map[string]func(*Log) error{
		"clean": func(l *Log) error {
			cleaner, err := NewCleaner(CleanerOptions{DedupeBytes: 1 << 12, LoadFactor: 0.9})
			must(t, err)
			r, err := l.CleanRange(now)
			if err == nil {
				_, err = cleaner.Clean(l, r, now)
			}
			return err
		},
		"retention": func(l *Log) error {
			_, _ = l.AdvanceStartOffset(4)
			_, err := l.DeleteOldSegments(now)
			return errors.Join(err, l.fs.Remove(l.path+"/"+logfile.EpochsFile)) // it would overrule the list
		},
		"truncation": func(l *Log) error { return errors.Join(l.TruncateTo(1, now), grow(l, 40)) },
		"restart":    func(l *Log) error { return errors.Join(l.TruncateFullyAndStartAt(0, 0, now), grow(l, 40)) },
	} {
		for calls, more := 0, true; more; calls++ {
			fsys := memfs.New()
			_, l := faultLog(t, fsys, c)
			must(t, grow(l, 10), l.Flush(9), fsys.SyncDir("."))
			fsys.FailPowerAfter(calls)
			more = change(l) != nil
			_, l, err := startLogs(fsys.Crash(rand.New(rand.NewPCG(seed, uint64(calls)))), c)
			if err = noFinding(l, err); err != nil || calls > 1000 {
				return fmt.Errorf("%s, cut after %d calls: %w", what, calls, err)
			}
		}
	}
	return nil
}

func TestListOrder(t *testing.T) {
	for seed := range uint64(few(20, 2)) {
		must(t, listOrder(t, seed))
	}
}

// unlistedLoss empties a compacted segment that was partly synced, but closed just before a kill.
func unlistedLoss(t *testing.T, seed uint64) error {
	c, fsys := deletionConfig(), memfs.New()
	d, l := faultLog(t, fsys, c)
	numbered(t, l, 5+int(seed%2))
	must(t, l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints())
	numbered(t, l, 2)
	must(t, d.Abandon())
	edit(t, fsys, l.path+"/"+logfile.SegmentName(3, logfile.LogSuffix), func(b []byte) []byte { return b[:len(b)/3] })
	c.Compact = true
	if _, l, _ = reopen(t, fsys, c); len(l.Damage()) != 1 {
		return fmt.Errorf("the damage is %+v", l.Damage())
	}
	return nil
}

func TestUnlistedLoss(t *testing.T) {
	must(t, unlistedLoss(t, 0), unlistedLoss(t, 1), firstRollLoss(t))
}

// firstRollLoss removes the first segment of a log that was killed before its first sync.
func firstRollLoss(t *testing.T) error {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, deletionConfig())
	d.Loaded()
	numbered(t, l, 5)
	must(t, d.Abandon())
	for _, suffix := range segment.Suffixes {
		must(t, fsys.RemoveAll(l.path+"/"+logfile.SegmentName(0, suffix)))
	}
	if _, l, _ = reopen(t, fsys, deletionConfig()); !l.Incomplete() {
		return fmt.Errorf("the log starts at %d", l.LogStartOffset())
	}
	return nil
}

func TestListMutants(t *testing.T) {
	m := func(name, rule, file, text, instead string) mutant.Mutant {
		return mutant.Mutant{Name: name, Rule: rule, Edits: []mutant.Edit{{"log/storage/" + file, text, instead}}}
	}
	mutant.Test(t, []mutant.Mutant{
		m("SwapUnannounced", "a swap first lists both outcomes", "list.go", `return t.write(more...)`, `return t.write(more[:0]...)`),
		m("DeleteListed", "retention writes the list first", "retention.go", `l.list.tryWrite()`, `l.Err()`),
		m("TruncateListed", "a truncation writes the list", "list.go", `return false, t.write()`, `return false, nil`),
		m("RestartListed", "an emptied log has no list", "truncate.go", `, l.list.remove(),`, `,`),
		m("RollWithoutHistory", "the first roll records where the log began", "append.go", `len(v.segments) == 1`, `false`),
		m("AdoptOwnGap", "a segment after the list has no gap at its end", "recover_end.go", `= l.hasList &&`, `= false &&`),
	}, func(_ string, seed uint64) error {
		return errors.Join(listOrder(t, seed), unlistedLoss(t, seed), firstRollLoss(t))
	})
}
