package dev

import (
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/record"
)

// epochRange is the offsets that one leader has written.
type epochRange struct {
	Epoch int32 `json:"epoch"`
	From  int64 `json:"from"`
	To    int64 `json:"to"` // the first offset after them
}

// logFiles follows the last segment of a replica. No request returns the records above a follower's
// high watermark, and a dead node answers none.
type logFiles struct {
	dir     string
	name    string
	batches []storedBatch
}

type storedBatch struct {
	epochRange
	position, size int64
}

// read returns the ranges in the segment now. It only reads the headers that are new.
func (l *logFiles) read() []epochRange {
	ranges := []epochRange{}
	entries, _ := os.ReadDir(l.dir) // without the directory, there is nothing to show
	name := ""
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".log" {
			name = filepath.Join(l.dir, e.Name())
		}
	}
	if name != l.name {
		l.name, l.batches = name, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return ranges
	}
	defer f.Close()
	end := int64(0)
	for ; len(l.batches) > 0; l.batches = l.batches[:len(l.batches)-1] { // the node may have truncated it
		last := l.batches[len(l.batches)-1]
		if now, _ := batchAt(f, last.position); now == last {
			end = last.position + last.size
			break
		}
	}
	for b, ok := batchAt(f, end); ok; b, ok = batchAt(f, b.position+b.size) {
		l.batches = append(l.batches, b)
	}
	for _, b := range l.batches {
		if n := len(ranges); n > 0 && ranges[n-1].Epoch == b.Epoch {
			ranges[n-1].To = b.To
		} else {
			ranges = append(ranges, b.epochRange)
		}
	}
	return ranges
}

func batchAt(f *os.File, position int64) (storedBatch, bool) {
	header := make(record.Batch, record.HeaderSize)
	if _, err := f.ReadAt(header, position); err != nil {
		return storedBatch{}, false
	}
	size, ok, err := record.PeekSize(header)
	if !ok || err != nil || header.Magic() != 2 {
		return storedBatch{}, false
	}
	return storedBatch{epochRange{int32(header.PartitionLeaderEpoch()), int64(header.BaseOffset()), int64(header.NextOffset())}, position, int64(size)}, true
}

// dropped returns the offsets at the end of a log's last epoch that it no longer has.
func dropped(was, now []epochRange) (from, to int64) {
	if len(was) == 0 || (len(now) > 0 && now[0].From > was[0].From) { // a new segment
		return 0, 0
	}
	last := was[len(was)-1]
	for _, r := range now {
		if r.Epoch <= last.Epoch {
			from = r.To
		}
	}
	return from, last.To
}
