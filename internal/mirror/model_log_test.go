package mirror

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// modelLog is a simulated partition. It remembers the records that it has deleted or compacted.
type modelLog struct {
	id        kafka.TopicID
	records   []modelRecord // by offset
	start     kafka.Offset
	epochs    []kafka.Offset // where each leader epoch starts
	compacted bool
}

type modelRecord struct {
	id, key                     int // id is the record's identity, and 0 for a marker
	producer                    int64
	epoch                       int32
	txn                         *transaction
	foreign, compacted, damaged bool
	overwritten                 bool // in the copy, by a producer after a restore
	Record                           // in an internal topic
}

type transaction struct{ open, aborted bool }

// committed reports whether a record is, or was, there for consumers.
func (r *modelRecord) committed() bool { return r.id > 0 && (r.txn == nil || *r.txn == transaction{}) }

func newModelLog() *modelLog { return &modelLog{id: kafka.TopicID{1}, epochs: []kafka.Offset{0}} }

func (l *modelLog) end() kafka.Offset { return int64(len(l.records)) }
func (l *modelLog) epoch() int32      { return int32(len(l.epochs) - 1) }
func (l *modelLog) elect()            { l.epochs = append(l.epochs, l.end()) }

func (l *modelLog) append(records ...modelRecord) (base kafka.Offset) {
	base = l.end()
	for _, r := range records {
		r.epoch = l.epoch()
		l.records = append(l.records, r)
	}
	return base
}

func (l *modelLog) stable() kafka.Offset {
	for o := l.start; o < l.end(); o++ {
		if txn := l.records[o].txn; txn != nil && txn.open {
			return o
		}
	}
	return l.end()
}

// visible yields the committed records from an offset onward that the log still has.
func (l *modelLog) visible(from kafka.Offset) func(func(kafka.Offset, *modelRecord) bool) {
	return func(yield func(kafka.Offset, *modelRecord) bool) {
		for o := max(from, l.start); o < l.end(); o++ {
			if r := &l.records[o]; r.committed() && !r.compacted && !yield(o, r) {
				return
			}
		}
	}
}

func (l *modelLog) ids(from kafka.Offset) map[int]bool {
	ids := make(map[int]bool)
	for _, r := range l.visible(from) {
		ids[r.id] = true
	}
	return ids
}

func (l *modelLog) truncate(end kafka.Offset) {
	l.records = l.records[:max(end, l.start)]
	for i := range l.epochs {
		l.epochs[i] = min(l.epochs[i], l.end())
	}
	l.elect()
}

func (l *modelLog) recreate() {
	*l = modelLog{id: kafka.TopicID{l.id[0] + 1}, epochs: []kafka.Offset{0}, compacted: l.compacted}
}

func (l *modelLog) compact(end kafka.Offset) {
	newest, stable := make(map[int]*modelRecord), min(end, l.stable())
	for o, r := range l.visible(0) {
		if old := newest[r.key]; old != nil && o < stable {
			old.compacted = true
		}
		newest[r.key] = r
	}
}

func (l *modelLog) look() *Log {
	return &Log{l, l.id, l.epoch(), l.start, l.stable(), l.end(), l.compacted, 0}
}

func (l *modelLog) Read(from kafka.Offset) (entries []Entry, next kafka.Offset, err error) {
	for next = from; next < min(from+4, l.end()); next++ {
		switch r := &l.records[next]; {
		case r.compacted:
		case r.damaged && next == from:
			return nil, from, ErrDamaged
		case r.damaged:
			return entries, next, nil
		case r.committed():
			entries = append(entries, Entry{Offset: next, Epoch: r.epoch, Producer: r.producer, Key: uint64(r.key), Content: uint64(r.id), Size: 1})
		}
	}
	return entries, next, nil
}

func (l *modelLog) At(offset kafka.Offset) (*Entry, error) {
	switch r := &l.records[offset]; {
	case r.compacted:
		return nil, nil
	case r.damaged:
		return nil, ErrDamaged
	default:
		return &Entry{Offset: offset, Content: uint64(r.id)}, nil
	}
}

func (l *modelLog) EpochEnd(epoch int32) (kafka.Offset, error) {
	if epoch > l.epoch() {
		return -1, nil
	}
	return append(l.epochs[:len(l.epochs):len(l.epochs)], l.end())[epoch+1], nil
}

// position returns where Kafka's consumer continues, before it looks at the start of the log.
func (l *modelLog) position(c *Commit) kafka.Offset {
	switch {
	case c == nil || (c.Epoch < 0 && c.Offset > l.end()):
		return 0
	case c.Epoch < 0:
		return c.Offset
	}
	end, _ := l.EpochEnd(c.Epoch)
	return min(c.Offset, end)
}

func (l *modelLog) String() string {
	text := fmt.Sprint("start ", l.start, ", epochs ", l.epochs, ":")
	for o, r := range l.visible(0) {
		text += fmt.Sprintf(" %d=#%d%s%s", o, r.id, unless(!r.foreign, "f"), unless(!r.damaged, "!"))
	}
	return text
}
