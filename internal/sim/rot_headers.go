package sim

// No checksum covers the offset and the leader epoch of a batch. This file remembers where they
// have flipped, and damages the header indexes that would show it.

import (
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// batchStart is a batch's header up to the end of its checksum.
type batchStart [21]byte

// The leader epoch lies between these bytes of a batch.
const epochBegin, epochEnd = 12, 16

func (s batchStart) offset() kafka.Offset { return kafka.Offset(binary.BigEndian.Uint64(s[:])) }

// noteFlip notes that a fault has changed the offset or the epoch of a batch.
func (d *decay) noteFlip(was, is batchStart) {
	written, flipped := d.flipped[was]
	if !flipped {
		written, d.intact[was] = was, true
	}
	if !d.intact[is] {
		d.flipped[is] = written
	}
}

// writtenOffsets returns the offsets that a batch had before any flip.
func (d *decay) writtenOffsets(tp kafka.TopicPartition, b record.Batch) offsetRange {
	at := offsetsOf(tp, b)
	if written, flipped := d.flipped[batchStart(b)]; flipped {
		at.first, at.end = written.offset(), written.offset()+at.end-at.first
	}
	return at
}

func (f file) headerIndex() string {
	return strings.TrimSuffix(f.name, logfile.LogSuffix) + logfile.HeaderIndexSuffix
}

// headerEntries returns the content of a segment's header index, or nil if it has none.
func (n *raftNode) headerEntries(s file) (entries []byte) {
	n.c.inspect(func() (err error) {
		entries, err = n.disk.ReadFile(s.headerIndex(), math.MaxInt32)
		return logfile.UnlessNotExist(err)
	})
	return entries
}

// rotHeaderIndex flips a bit of any header index, or removes it. That needs no other copy.
func (d *partitions) rotHeaderIndex(r *rand.Rand) {
	n, id := d.c.anyNode(r), int32(r.IntN(d.cfg.Partitions))
	l := n.logOf(id)
	if l == nil || d.c.w.Now.Before(n.paused) {
		return
	}
	segments := d.segmentsOf(n, l.Path())
	if len(segments) == 0 {
		return
	}
	s := segments[r.IntN(len(segments))]
	size, name := len(n.headerEntries(s)), s.headerIndex()
	if size == 0 {
		return
	}
	d.indexRotted[rotPlace{n.id, id}] = true
	d.c.inspect(func() error {
		if r.IntN(3) == 0 {
			d.c.w.Log("n%d: %s is removed", n.id, name)
			d.c.Stats["header indexes lost"]++
			return errors.Join(n.disk.Remove(name), n.disk.SyncDir(path.Dir(name)))
		}
		bit := r.IntN(8 * size)
		d.c.w.Log("n%d: a bit flips at byte %d of %s", n.id, bit/8, name)
		d.c.Stats["header indexes rotted"]++
		return n.disk.FlipBit(name, int64(bit))
	})
	d.waiveUnwitnessed(n, l, s)
}

// waiveUnwitnessed looks at a segment after a fault. Without the header index, nothing shows that
// a batch has moved within a gap. One without an entry of its own also needs the batch before it.
func (d *partitions) waiveUnwitnessed(n *raftNode, l *storage.Log, s file) {
	tp, entries := l.Partition(), n.headerEntries(s)
	// A full disk takes an index too. The simulator accepts no other reason for a missing one.
	mayLackIndex := d.indexRotted[rotPlace{n.id, tp.Partition}] || n.wasFilled
	var positions []int
	var batches []record.Batch
	for at, b := range s.placedBatches() {
		positions, batches = append(positions, at), append(batches, b)
	}
	for i, b := range batches {
		if _, flipped := d.flipped[batchStart(b)]; !flipped {
			continue
		}
		covered, hasEntry := coverage(entries, positions[i])
		unindexed := !covered && mayLackIndex
		gap, afterDamage := offsetRange{tp, 0, math.MaxInt64}, positions[i] > 0
		if i > 0 {
			_, wrong := d.flipped[batchStart(batches[i-1])]
			gap.first = d.writtenOffsets(tp, batches[i-1]).end
			afterDamage = wrong || positions[i-1]+len(batches[i-1]) < positions[i]
		}
		if i+1 < len(batches) {
			gap.end = d.writtenOffsets(tp, batches[i+1]).first
		}
		was, is := d.writtenOffsets(tp, b), offsetsOf(tp, b)
		moved := was != is && gap.contains(is) && is.end <= d.cleaned[tp.Partition]
		if moved && (unindexed || (afterDamage && !hasEntry)) {
			d.c.w.waive(unwitnessedFlip, offsetRange{tp, min(was.first, is.first), max(was.end, is.end)}, "D2", "R3", "R8", "R9", "T1", "T2")
		}
	}
}

// coverage reports whether a header index says something about the batch at a position, and whether
// that has an entry of its own.
func coverage(entries []byte, pos int) (covered, hasEntry bool) {
	for raw := range slices.Chunk(entries[:len(entries)-len(entries)%logfile.HeaderEntrySize], logfile.HeaderEntrySize) {
		e, intact := logfile.DecodeHeaderEntry(raw)
		if intact && int(e.Position) >= pos {
			hasEntry = int(e.Position) == pos
			return covered || hasEntry, hasEntry
		}
		covered = intact
	}
	return covered, false
}
