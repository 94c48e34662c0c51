package storage

// Leader epochs usually rise within a log. But a restored log can be newer than the metadata, and
// its leader then appends in a lower epoch. The history must rise, so it drops the higher epochs,
// as in Kafka. Their batches are intact, but have a higher epoch than the history from then on.
//
// A flipped bit can look exactly the same, because no checksum covers the epoch. So such a batch is
// only a doubt, and consumers get it. It becomes damage if another replica shows that its epoch is
// wrong. Other replicas wait for that answer, so that they don't copy a flipped bit. The answer
// isn't stored: each scan raises the doubt again.

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
)

// EpochDoubt is a batch with the right checksum, and another leader epoch than the history has. A
// scan doubts only a higher one, because it can judge a lower one by itself.
type EpochDoubt struct {
	LastOffset kafka.Offset
	Epoch      kafka.LeaderEpoch // in the batch
	Listed     kafka.LeaderEpoch // in the history
}

// epochsMayFall is false for the metadata log, because Raft takes its epochs from the log itself.
func (l *Log) epochsMayFall() bool { return l.hasCheckpoints() }

// maxDoubts limits each list of epochDoubts. A log has at most one for each epoch or flipped bit.
const maxDoubts = 1000

// epochDoubts has the doubts of a log. Its lock stands alone.
type epochDoubts struct {
	// holding is set while other replicas must not copy the batches of the open doubts.
	holding atomic.Bool

	mu    sync.Mutex
	open  []EpochDoubt
	wrong []EpochDoubt // scans count these as damage
	ended []EpochDoubt // a copy doesn't raise these again
}

// withDoubt adds d to a list that lacks it. A full list drops its oldest entry.
func withDoubt(list []EpochDoubt, d EpochDoubt) []EpochDoubt {
	if slices.Contains(list, d) {
		return list
	}
	if len(list) == maxDoubts {
		list = list[1:]
	}
	return append(list, d)
}

func (e *epochDoubts) add(d EpochDoubt) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.open) == 0 {
		e.holding.Store(true)
	}
	e.open = withDoubt(e.open, d)
}

func (e *epochDoubts) refute(d EpochDoubt) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wrong = withDoubt(e.wrong, d)
}

func (e *epochDoubts) isWrong(d EpochDoubt) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(e.wrong, d)
}

func (e *epochDoubts) hasEnded(d EpochDoubt) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(e.ended, d)
}

// EpochDoubts returns the doubts that wait for EndDoubt.
func (e *epochDoubts) EpochDoubts() []EpochDoubt {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.open)
}

// EndDoubt forgets a doubt.
func (e *epochDoubts) EndDoubt(d EpochDoubt) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.open = slices.DeleteFunc(e.open, func(o EpochDoubt) bool { return o == d })
	e.ended = withDoubt(e.ended, d)
	if len(e.open) == 0 {
		e.holding.Store(false)
	}
}

// ReleaseDoubted lets other replicas copy doubted batches, until all doubts have ended.
func (e *epochDoubts) ReleaseDoubted() { e.holding.Store(false) }

// copyLimit returns the offset at which another replica's read of [offset, end) must end.
func (e *epochDoubts) copyLimit(offset, end kafka.Offset) kafka.Offset {
	if e.holding.Load() {
		for _, d := range e.EpochDoubts() {
			if d.LastOffset >= offset {
				end = min(end, d.LastOffset)
			}
		}
	}
	return end
}

// RefuteEpoch makes CheckSuspects find a doubted batch damaged. End the doubt after that.
func (h Health) RefuteEpoch(d EpochDoubt) {
	h.log.doubts.refute(d)
	h.Suspect(d.LastOffset)
}

// ReadUndoubted is ReadToCopy, but ends before a doubted batch. If that is the first one, it
// returns KAFKA_STORAGE_ERROR. A segment that differs from the list counts as damaged here, because
// any of its batches may have a wrong offset or epoch.
func (l *Log) ReadUndoubted(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	limit := l.doubts.copyLimit(offset, end)
	s, err := l.ReadToCopy(offset, maxBytes, minOneBatch, limit)
	if s.seg != nil {
		if ds := s.seg.AllDamages(); ds != nil && ds[0].Kind == segment.Differs {
			s.Release()
			return Slice{}, ds[0].Err()
		}
	}
	if err == nil && limit < end && s.Len() == 0 && !s.FirstEntryIncomplete {
		s.Release()
		return Slice{}, l.doubtedAt(limit)
	}
	return s, err
}

func (l *Log) doubtedAt(offset kafka.Offset) error {
	return kerr.KafkaStorageError.With("the leader epoch at offset %d of %v is being compared with other replicas", offset, l.partition)
}

// doubt puts the log into the repair queue with these doubts, if there are any.
func (h Health) doubt(doubts ...EpochDoubt) {
	for _, d := range doubts {
		h.log.doubts.add(d)
		h.log.dir.repairQueue.add(h.log)
	}
}

// doubtFirstBatch compares the first batch of a slice with the history.
func (h Health) doubtFirstBatch(s *Slice) {
	b, ok := s.firstHeader()
	if !ok {
		return
	}
	if listed, ok := h.log.epochs.at(b.LastOffset()); ok && b.PartitionLeaderEpoch() > listed {
		h.doubt(EpochDoubt{b.LastOffset(), b.PartitionLeaderEpoch(), listed})
	}
}

// EpochOfBatchBefore reads the leader epoch of the batch that ends right before an offset. ok is
// false if there is no such batch, or if it can't be read.
func (l *Log) EpochOfBatchBefore(end kafka.Offset) (epoch kafka.LeaderEpoch, ok bool) {
	s, _ := l.ReadToCopy(end-1, 1, true, l.EndOffset()) // it reports its own errors
	defer s.Release()
	b, ok := s.firstHeader()
	if !ok || b.NextOffset() != end {
		return kafka.NoLeaderEpoch, false
	}
	return b.PartitionLeaderEpoch(), true
}

// EpochOfBatchFrom is like EpochOfBatchBefore, for the batch that begins at an offset.
func (l *Log) EpochOfBatchFrom(first kafka.Offset) (epoch kafka.LeaderEpoch, ok bool) {
	s, _ := l.ReadToCopy(first, 1, true, l.EndOffset()) // it reports its own errors
	defer s.Release()
	return s.first.Epoch, s.Len() > 0 && s.first.Base == first
}

// firstHeader reads the header of the slice's first batch, if that has a leader epoch.
func (s *Slice) firstHeader() (record.Batch, bool) {
	b := make(record.Batch, record.HeaderSize)
	_, err := s.ReadAt(b, 0)
	return b, err == nil && b.HasLeaderEpoch()
}
