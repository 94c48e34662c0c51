package mirror

import (
	"math"
	"slices"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
)

// A record has different offsets on the source (upstream) and on the target (downstream). The
// source has holes from compaction and transactions. The target has markers of its own, and records
// that were copied twice.
//
// The obvious way to translate is to add the difference of the nearest known pair. That skips
// records as soon as the source has a hole in between. It doesn't help if two pairs have the same
// difference either, because a hole on one side can cancel out a marker on the other. Kafka's
// MirrorMaker therefore never goes further than one past a known pair.
//
// Our syncs also say for how many records before the pair neither side had a hole. Within such a
// run, translation is exact. Between runs it is Kafka's.

// Sync says that the record at Upstream in the source is at Downstream in the target.
type Sync struct {
	Upstream, Downstream kafka.Offset
	// Run is the number of records up to this one that are adjacent on both sides. It is 1 in a
	// sync from Kafka's MirrorMaker.
	Run     int64
	TopicID kafka.TopicID // of the source topic; zero if it is unknown
	// Repeated means that the sync comes from a saved position, and may be older than others.
	Repeated bool
}

// Side is one of the two clusters of a flow.
type Side int

// The sides.
const (
	Upstream Side = iota
	Downstream
)

// run is a range of adjacent records. last has the offset of its last record on each side.
type run struct {
	last   [2]kafka.Offset
	length int64
}

func (r run) first(s Side) kafka.Offset { return r.last[s] - r.length + 1 }

// history contains the known runs of one partition. They ascend on both sides without overlap.
type history struct {
	topic kafka.TopicID
	runs  []run
}

// All partitions together keep about maxRuns runs, which take 6 MB, but each may keep minRuns.
const (
	maxRuns = 1 << 18
	minRuns = 256
)

// Syncs translates offsets with the syncs of a flow. The zero value is ready to use.
type Syncs struct {
	partitions map[kafka.TopicPartition]*history
}

// Add adds the next sync of a source partition.
func (s *Syncs) Add(tp kafka.TopicPartition, sync Sync) {
	if sync.Repeated && sync.Downstream < s.End(tp, Downstream) {
		return
	}
	h := s.partitions[tp]
	if h == nil || differ(h.topic, sync.TopicID) {
		if s.partitions == nil {
			s.partitions = make(map[kafka.TopicPartition]*history)
		}
		h = new(history)
		s.partitions[tp] = h
	}
	h.topic = sync.TopicID
	r := run{[2]kafka.Offset{sync.Upstream, sync.Downstream}, sync.Run}
	h.cut(r.first(Upstream), r.first(Downstream)) // the new run covers or contradicts the rest
	h.runs = append(h.runs, r)
	if limit := max(minRuns, maxRuns/len(s.partitions)); len(h.runs) > limit {
		h.thin(int64(limit / 64))
	}
}

// cut removes the records from an offset onward on either side.
func (h *history) cut(upstream, downstream kafka.Offset) {
	for len(h.runs) > 0 {
		old := &h.runs[len(h.runs)-1]
		overlap := max(0, old.last[Upstream]-upstream+1, old.last[Downstream]-downstream+1)
		if overlap < old.length {
			*old = run{[2]kafka.Offset{old.last[Upstream] - overlap, old.last[Downstream] - overlap}, old.length - overlap}
			break
		}
		h.runs = h.runs[:len(h.runs)-1]
	}
}

// thin drops runs as long as the hole that remains is at most one part in precision of its distance
// from the newest run. The number of runs then grows only with the logarithm of the log's length.
func (h *history) thin(precision int64) {
	newest := len(h.runs) - 1
	end, kept := h.runs[newest].last[Upstream], newest
	for i := newest - 1; i >= 0; i-- {
		after := h.runs[kept].first(Upstream)
		if i == 0 || after-h.runs[i-1].last[Upstream] > (end-after)/precision {
			kept--
			h.runs[kept] = h.runs[i]
		}
	}
	h.runs = slices.Delete(h.runs, 0, kept)
}

// Translate returns the offset on the other side at which a consumer misses nothing, if it has read
// everything before an offset on one side. known is the offset on its own side that corresponds to
// the result, so the records from known to offset are read twice. ok is false if the offset is
// before all syncs.
func (s *Syncs) Translate(tp kafka.TopicPartition, from Side, offset kafka.Offset) (result, known kafka.Offset, ok bool) {
	h := s.partitions[tp]
	if h == nil {
		return 0, 0, false
	}
	after := sort.Search(len(h.runs), func(i int) bool { return h.runs[i].first(from) > offset })
	if after == 0 {
		return 0, 0, false
	}
	r := h.runs[after-1]
	known = min(offset, r.last[from]+1)
	return r.last[1-from] + known - r.last[from], known, true
}

// Skips reports whether a consumer at a target offset would miss a record from a source offset
// onward, or is beyond all that was copied.
func (s *Syncs) Skips(tp kafka.TopicPartition, upstream, downstream kafka.Offset) bool {
	if end := s.End(tp, Downstream); end < 0 || downstream > end {
		return end >= 0
	}
	runs := s.partitions[tp].runs
	before := sort.Search(len(runs), func(i int) bool { return runs[i].first(Downstream) >= downstream })
	if before == 0 {
		return false
	}
	r := runs[before-1]
	return r.last[Upstream]-max(r.last[Downstream]-downstream+1, 0) >= upstream
}

// Truncate forgets the records from a source offset onward, which the source has lost.
func (s *Syncs) Truncate(tp kafka.TopicPartition, upstream kafka.Offset) {
	if h := s.partitions[tp]; h != nil {
		if h.cut(upstream, math.MaxInt64); len(h.runs) == 0 {
			delete(s.partitions, tp)
		}
	}
}

// End returns the offset after the newest sync on one side, or -1.
func (s *Syncs) End(tp kafka.TopicPartition, side Side) kafka.Offset {
	h := s.partitions[tp]
	if h == nil {
		return -1
	}
	return h.runs[len(h.runs)-1].last[side] + 1
}

// Complete adds what a saved position knows beyond the syncs. It also forgets syncs that the
// position contradicts, or that belong to an earlier topic than the one with this id.
func (s *Syncs) Complete(tp kafka.TopicPartition, p Position, topic kafka.TopicID) {
	if sync, ok := p.SavedSync(); ok {
		s.Add(tp, sync)
	} else if !p.TopicID.IsZero() { // the copy has just crossed a gap
		s.Truncate(tp, p.Next)
	}
	if h := s.partitions[tp]; h != nil && differ(h.topic, topic) {
		delete(s.partitions, tp)
	}
}
