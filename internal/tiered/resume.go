package tiered

// A partition whose replicas have all lost their logs can go on after its uploaded records. This
// file finds the logs that the uploads describe. The operator chooses among them.

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// UploadedLog is one history of a partition, as far as it was uploaded.
type UploadedLog struct {
	*View
	// Start is the first uploaded offset that isn't known to be deleted. Nothing in remote storage
	// shows a DeleteRecords that came after the last upload, so the log may have started later.
	Start kafka.Offset
	Tip   *Segment // it has the last record
}

// DroppedFrom returns the first offset that an unclean election is known to have lost, or -1.
func (l UploadedLog) DroppedFrom() kafka.Offset {
	for _, p := range l.Spans {
		if p.Fork.State != NotForked && p.Fork.From < p.End {
			return p.Fork.From
		}
	}
	return kafka.NoOffset
}

// LastEpoch returns the leader epoch of the segment's last record.
func (s *Segment) LastEpoch() kafka.LeaderEpoch {
	epoch, _ := s.history().At(s.Last)
	return epoch
}

// UploadedLogs returns the histories of a partition, the one with the latest leader epoch first.
// epochs reads a segment's part EpochHistory.
func (l *Listing) UploadedLogs(epochs func(*Segment) (History, error)) (all []UploadedLog, _ error) {
	usable := &Listing{deleted: l.deleted, end: l.end}
	usable.Segments = slices.DeleteFunc(l.finished(), func(s *Segment) bool { return s.Doomed })
	for left := slices.Clone(usable.Segments); len(left) > 0; {
		tip := slices.MaxFunc(left, func(a, b *Segment) int {
			return cmp.Or(cmp.Compare(a.LastEpoch(), b.LastEpoch()), cmp.Compare(a.Last, b.Last))
		})
		h, err := epochs(tip)
		if err != nil {
			return nil, err
		}
		h.Epochs = h.Between(0, tip.Last+1)
		if !h.spanOf(tip).Whole() { // the entry is what readers go by
			h = tip.history()
		}
		// A log drops the epochs below its start.
		v, startAtUpload := NewView(usable, h), h.Epochs[0].Start
		if len(v.Spans) > 0 {
			marks := Marks{Start: max(startAtUpload, v.Spans[0].From), LocalStart: tip.Last + 1}
			all = append(all, UploadedLog{v, v.afterDeleted(marks), tip})
		}
		left = slices.DeleteFunc(left, func(s *Segment) bool { return s == tip || s.Last < startAtUpload || h.spanOf(s).Whole() })
	}
	return all, nil
}
