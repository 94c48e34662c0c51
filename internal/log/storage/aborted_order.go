package storage

// A search of the transaction indexes ends at an entry whose last stable offset says that no
// earlier transaction follows. So does the comparison with the batches. A later entry that begins
// below that offset is thus compared only with the batches near its marker, but a longer fetch gets
// it for earlier ones too. One of the two entries is wrong, which shows without reading a batch.

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
)

// decided is the highest last stable offset among some entries, and the segment of that entry.
type decided struct {
	below kafka.Offset
	seg   *segment.Segment
}

func (d *decided) add(e logfile.AbortedEntry, s *segment.Segment) {
	if e.LastStableOffset > d.below {
		*d = decided{e.LastStableOffset, s}
	}
}

// checkOrder rebuilds the indexes that contradict each other in a search for [from, to).
func (l *Log) checkOrder(from, to kafka.Offset) error {
	c := &l.checkedTxns
	wrong := l.view.Load().outOfOrder(from, to, c.inherited)
	for s := range wrong {
		if c.isReordered(s.Base) {
			delete(wrong, s)
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	if err := l.repairAborted(wrong); err != nil {
		return err
	}
	for s := range wrong {
		c.addReordered(s.Base)
	}
	return nil
}

func (c *txnIndexCheck) isReordered(base kafka.Offset) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reordered[base]
}

func (c *txnIndexCheck) addReordered(base kafka.Offset) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reordered == nil {
		c.reordered = map[kafka.Offset]bool{}
	}
	c.reordered[base] = true
}

// outOfOrder follows a search for [from, to) through the entries with markers below end. It returns
// the segments of those that begin below an earlier one's last stable offset, and of these earlier
// ones. It leaves errors to the search.
func (v *view) outOfOrder(from, to, end kafka.Offset) (wrong map[*segment.Segment]bool) {
	var earlier decided
	for _, s := range v.segments[v.floor(from):] {
		if from >= end || s.Base >= end {
			break
		}
		entries, _ := s.AbortedFrom(from)
		for _, e := range entries {
			if e.LastOffset < end && e.FirstOffset < earlier.below {
				if wrong == nil {
					wrong = map[*segment.Segment]bool{}
				}
				wrong[s], wrong[earlier.seg] = true, true
			}
			earlier.add(e, s)
			if earlier.below >= to {
				return wrong
			}
		}
	}
	return wrong
}
