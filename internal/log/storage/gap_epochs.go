package storage

// A copy learns where a leader epoch begins from that epoch's first batch. If compaction has
// removed that batch, the copy would take the earlier epoch to last longer. Once it leads, a former
// leader would truncate too little, and keep records that were never committed. In Kafka it does.
// So a leader tells its followers where the epochs in its gaps begin.

import (
	"slices"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// maxGapEpochs limits the epochs for one response. It is a guess.
const maxGapEpochs = 1000

// GapEpochs returns the leader epochs that begin from an offset on, and may do so within a gap.
func (l *Log) GapEpochs(from kafka.Offset) []logfile.EpochStart {
	b := l.Border()
	end := max(b.Limit(), b.LastGapEnd())
	if from >= end {
		return nil
	}
	l.epochs.mu.RLock()
	defer l.epochs.mu.RUnlock()
	all := below(l.epochs.entries, end)
	all = all[sort.Search(len(all), func(i int) bool { return all[i].Start >= from }):]
	return slices.Clone(all[:min(len(all), maxGapEpochs)])
}

// LearnGapEpochs follows the append of a leader's batches at the offset from. It adds those of the
// leader's GapEpochs to the history that begin between the batches, and don't contradict them.
func (l *Log) LearnGapEpochs(epochs []logfile.EpochStart, from kafka.Offset, batches []record.Facts) error {
	var hidden []logfile.EpochStart
	for i := 0; i < len(batches) && len(epochs) > 0; i++ {
		b := &batches[i]
		for ; len(epochs) > 0 && epochs[0].Start <= b.LastOffset; epochs = epochs[1:] {
			e := epochs[0]
			inGap := from <= e.Start && e.Start < b.FirstOffset
			if inGap && 0 <= e.Epoch && e.Epoch <= b.LeaderEpoch && b.LastOffset < l.EndOffset() {
				hidden = append(hidden, e)
			}
		}
		from = b.LastOffset + 1
	}
	if hidden == nil {
		return nil
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	// If the history began before the first segment, a segment would seem to be missing.
	hidden = slices.DeleteFunc(hidden, func(e logfile.EpochStart) bool { return e.Start < l.LocalStartOffset() })
	l.epochs.prepend(hidden)
	for _, e := range hidden {
		l.epochs.insert(e)
	}
	// Recovery can't rebuild these entries. On a full disk, the next sync writes them.
	if err := l.epochs.write(l.fs, l.path, l.EndOffset()); err != nil && !vfs.NoSpace(err) {
		return l.fail(err)
	}
	return nil
}
