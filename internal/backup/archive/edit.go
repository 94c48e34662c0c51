package archive

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/record"
)

// restored checks the batches of a portion. It returns those from an offset on, after the cut.
func restored(p portion, stored []byte, from kafka.Offset) ([]byte, error) {
	var edited []byte
	unchanged, end := 0, kafka.NoOffset // the batches from that position on are not in edited
	for position := 0; position < len(stored); {
		b, _, _ := record.Next(stored[position:])
		if b == nil || b.Check() != nil {
			return nil, fmt.Errorf("the batch at byte %d is invalid", p.Position+int64(position))
		}
		if b.NextOffset() > p.limit && end == p.limit {
			stored = stored[:position]
			break
		}
		changed, err := change(p.log, b)
		if err != nil {
			return nil, err
		}
		end = b.NextOffset()
		if end <= from {
			unchanged = position + len(b)
		} else if changed != nil {
			edited = append(append(edited, stored[unchanged:position]...), changed...)
			unchanged = position + len(b)
		}
		position += len(b)
	}
	if end != p.end() {
		return nil, fmt.Errorf("its batches end at offset %d instead of %d", end, p.end())
	}
	if edited == nil {
		return stored[unchanged:], nil
	}
	return append(edited, stored[unchanged:]...), nil
}

// change returns nil if the cut leaves a batch as it is.
func change(log *backup.Log, b record.Batch) (record.Batch, error) {
	i, _ := slices.BinarySearch(log.Undone, b.BaseOffset())
	undone := i < len(log.Undone) && log.Undone[i] <= b.LastOffset()
	late := b.BaseOffset() >= log.End-log.Late && !b.Transactional()
	switch {
	case undone && b.Control():
		return cutlog.AsAbort(b), nil
	case undone:
		return cutlog.Keep(b, func(r *record.Record) bool { return !slices.Contains(log.Undone[i:], r.Offset) })
	case late:
		return cutlog.Keep(b, func(r *record.Record) bool { return !cutlog.IsProgress(log.Topic, r) })
	}
	return nil, nil
}

// closingMarkers returns the markers for a log's open transactions, from an offset on.
func closingMarkers(log *backup.Log, from kafka.Offset, at time.Time) (batches []byte) {
	for i, open := range log.Open {
		m := record.Marker{Type: record.Abort}
		if open.Commits {
			m.Type = record.Commit
		}
		if offset := log.End + int64(i); offset >= from {
			batches = append(batches, record.MarkerBatch(offset, log.LastEpoch, at.UnixMilli(), open.Producer, open.Epoch, m)...)
		}
	}
	return batches
}
