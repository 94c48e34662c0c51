package mirror

import (
	"cmp"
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
	// The remaining fields are valid if HasEpoch is set.
	CopyLog
	Epoch int32 // of the source
	// Own is the target offset from which the copy has nothing but the mirror's records.
	Own kafka.Offset
}

// CopyLog has the topic id and the leader epoch to which an offset on the target belongs.
type CopyLog struct {
	// HasEpoch is false in the records of Kafka's MirrorMaker and of earlier releases.
	HasEpoch  bool
	CopyID    kafka.TopicID
	CopyEpoch int32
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
	CopyLog
	epoch int32
	own   kafka.Offset
}

// before returns the part of a run before an offset on each side. Its length may be 0 or less.
func (r run) before(upstream, downstream kafka.Offset) run {
	n := max(0, r.last[Upstream]-upstream+1, r.last[Downstream]-downstream+1)
	r.last, r.length = [2]kafka.Offset{r.last[Upstream] - n, r.last[Downstream] - n}, r.length-n
	return r
}

func (s Sync) run() run {
	return run{[2]kafka.Offset{s.Upstream, s.Downstream}, s.Run, s.CopyLog, s.Epoch, s.Own}
}

func (r run) first(s Side) kafka.Offset { return r.last[s] - r.length + 1 }

// partitionRuns contains the known runs of one partition. They ascend on both sides without
// overlap.
type partitionRuns struct {
	topic kafka.TopicID
	runs  []run
}

// All partitions together keep about maxRuns runs, which take 16 MB, but each may keep minRuns.
const (
	maxRuns = 1 << 18
	minRuns = 256
)

// Syncs contains the syncs of a flow. The zero value is ready to use.
type Syncs struct {
	partitions map[kafka.TopicPartition]*partitionRuns
}

// Add adds the next sync of a source partition.
func (s *Syncs) Add(tp kafka.TopicPartition, sync Sync) {
	if sync.Repeated && sync.Downstream < s.of(tp).end(Downstream) {
		return
	}
	h := s.partitions[tp]
	if h == nil || differ(h.topic, sync.TopicID) {
		if s.partitions == nil {
			s.partitions = make(map[kafka.TopicPartition]*partitionRuns)
		}
		h = new(partitionRuns)
		s.partitions[tp] = h
	}
	h.topic = sync.TopicID
	h.add(sync.run())
	if limit := max(minRuns, maxRuns/len(s.partitions)); len(h.runs) > limit {
		h.thin(int64(limit / 64))
	}
}

func (s *Syncs) of(tp kafka.TopicPartition) *partitionRuns {
	return cmp.Or(s.partitions[tp], new(partitionRuns))
}

// add appends a run, and removes the records that it covers or contradicts.
func (h *partitionRuns) add(r run) {
	h.truncate(r.first(Upstream), r.first(Downstream))
	h.runs = append(h.runs, r)
}

// truncate keeps only the records that lie before both offsets.
func (h *partitionRuns) truncate(upstream, downstream kafka.Offset) {
	for len(h.runs) > 0 {
		old := &h.runs[len(h.runs)-1]
		*old = old.before(upstream, downstream)
		if old.length > 0 {
			break
		}
		h.runs = h.runs[:len(h.runs)-1]
	}
}

// thin drops runs as long as the hole that remains is at most one part in precision of its distance
// from the newest run. The number of runs then grows only with the logarithm of the log's length.
func (h *partitionRuns) thin(precision int64) {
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

// translate returns the offset on the other side that corresponds to an offset on one side, or an
// earlier one. known is the offset on its own side that corresponds to the result, so the records
// from known to offset are read twice. ok is false if the offset is before all syncs.
func (h *partitionRuns) translate(from Side, offset kafka.Offset) (result, known kafka.Offset, ok bool) {
	after := sort.Search(len(h.runs), func(i int) bool { return h.runs[i].first(from) > offset })
	if after == 0 {
		return 0, 0, false
	}
	r := h.runs[after-1]
	known = min(offset, r.last[from]+1)
	return r.last[1-from] + known - r.last[from], known, true
}

// end returns the offset after the newest sync on one side, or -1.
func (h *partitionRuns) end(side Side) kafka.Offset {
	if len(h.runs) == 0 {
		return -1
	}
	return h.runs[len(h.runs)-1].last[side] + 1
}

// past returns the offset on the other side that follows the last known record before an offset,
// or 0.
func (h *partitionRuns) past(from Side, offset kafka.Offset) kafka.Offset {
	n := sort.Search(len(h.runs), func(i int) bool { return h.runs[i].first(from) >= offset })
	result, _, _ := (&partitionRuns{runs: h.runs[:n]}).translate(from, offset)
	return result
}

// next returns the offset on the other side of the first known record at or after an offset. ok is
// false if there is none.
func (h *partitionRuns) next(from Side, offset kafka.Offset) (result kafka.Offset, ok bool) {
	n := sort.Search(len(h.runs), func(i int) bool { return h.runs[i].last[from] >= offset })
	if n == len(h.runs) {
		return 0, false
	}
	r := h.runs[n]
	return max(r.first(1-from), r.last[1-from]-(r.last[from]-offset)), true
}
