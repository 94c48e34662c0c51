package overload

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const batchPrefixSize = 12 // the base offset and the length

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendRecord(records []byte, offsetDelta int, value []byte) []byte {
	head := binary.AppendVarint([]byte{0, 0}, int64(offsetDelta)) // after attributes and time
	head = binary.AppendVarint(head, -1)                          // no key
	head = binary.AppendVarint(head, int64(len(value)))
	records = binary.AppendVarint(records, int64(len(head)+len(value)+1))
	records = append(append(records, head...), value...)
	return append(records, 0) // no headers
}

func batchOf(header kmsg.RecordBatch) []byte {
	header.Magic, header.LastOffsetDelta, header.MaxTimestamp = 2, header.NumRecords-1, header.FirstTimestamp
	header.ProducerID, header.ProducerEpoch, header.FirstSequence = -1, -1, -1
	batch := header.AppendTo(nil)
	const lengthAt, crcAt = 8, 17
	be.PutUint32(batch[lengthAt:], uint32(len(batch)-batchPrefixSize))
	be.PutUint32(batch[crcAt:], crc32.Checksum(batch[crcAt+4:], castagnoli))
	return batch
}

// plainBatch has one record with a value of size bytes.
func plainBatch(size int) []byte {
	records := appendRecord(nil, 0, bytes.Repeat([]byte{'x'}, size))
	return batchOf(kmsg.RecordBatch{NumRecords: 1, FirstTimestamp: time.Now().UnixMilli(), Records: records})
}

// costlyBatch takes a leader milliseconds to validate, and a client only a write.
func costlyBatch() []byte {
	const count, gzipCodec = 7000, 1
	const event = `{"user":%d,"event":"page_view","path":"/shop/item/%d","agent":"Mozilla/5.0 (X11; Linux x86_64)","ms":%d}`
	random := rand.New(rand.NewPCG(1, 2))
	var records bytes.Buffer
	w := gzip.NewWriter(&records)
	for i := range count {
		w.Write(appendRecord(nil, i, fmt.Appendf(nil, event, random.IntN(999), random.IntN(999), random.IntN(999))))
	}
	w.Close()
	return batchOf(kmsg.RecordBatch{NumRecords: count, Attributes: gzipCodec, FirstTimestamp: time.Now().UnixMilli(), Records: records.Bytes()})
}

// sparseLog describes a log that is too large to write. Each batch has one record, a millisecond
// after the one before. Its value is a hole in the file. The indexes are complete.
type sparseLog struct {
	segments, batches int  // batches per segment
	valueSize         int  // more than log.index.interval.bytes
	onlyEnds          bool // all but a segment's first and last batches are one invalid hole
	begin             time.Time
}

func (l sparseLog) end() int64 { return int64(l.segments * l.batches) }

func (l sparseLog) timestamp(offset int64) int64 { return l.begin.UnixMilli() + offset }

const (
	recoveryPoints = "recovery-point-offset-checkpoint"
	highWatermarks = "replication-offset-checkpoint"
)

// implant replaces the empty logs of a node's only topic, during a clean restart.
func (b *Bed) implant(n node, t *topic, l sparseLog) {
	b.check(n.Stop())
	var dirs []string
	ends := make([]int64, t.partitions)
	for p := range t.partitions {
		dirs, ends[p] = append(dirs, n.partitionDir(t.name, p)), l.end()
	}
	b.replaceLogs(dirs, l)
	noProducers := make([]byte, 4)
	snapshot := append(be.AppendUint32([]byte{0, 1}, crc32.Checksum(noProducers, castagnoli)), noProducers...)
	for _, dir := range dirs {
		for segment := range l.segments {
			b.writeFile(fmt.Sprintf("%s/%020d.snapshot", dir, (segment+1)*l.batches), snapshot)
		}
	}
	b.writeCheckpoint(n, recoveryPoints, t, ends)
	b.writeCheckpoint(n, highWatermarks, t, ends)
	b.start(n)
	t.awaitServed()
}

func (b *Bed) replaceLogs(dirs []string, l sparseLog) {
	for _, dir := range dirs {
		old, err := filepath.Glob(dir + "/0*")
		b.check(err)
		for _, name := range old {
			b.check(os.Remove(name))
		}
		b.writeFile(dir+"/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	}
	for base := int64(0); base < l.end(); base += int64(l.batches) {
		b.writeSegments(dirs, l, base)
	}
}

// writeSegments gives each directory the same segment.
func (b *Bed) writeSegments(dirs []string, l sparseLog, base int64) {
	const batchesAtEachEnd = 3
	type piece struct {
		position int64
		bytes    []byte
	}
	var (
		pieces           []piece
		index, timeIndex []byte
		size, batchSize  int64
	)
	records := appendRecord(nil, 0, make([]byte, l.valueSize))
	for i := range l.batches {
		offset := base + int64(i)
		if !l.onlyEnds || i < batchesAtEachEnd || i >= l.batches-batchesAtEachEnd {
			batch := batchOf(kmsg.RecordBatch{FirstOffset: offset, NumRecords: 1, FirstTimestamp: l.timestamp(offset), Records: records})
			pieces = append(pieces, piece{size, bytes.Clone(batch[:len(batch)-l.valueSize])})
			batchSize = int64(len(batch))
		}
		if i > 0 {
			index = be.AppendUint32(be.AppendUint32(index, uint32(i)), uint32(size))
			timeIndex = be.AppendUint32(be.AppendUint64(timeIndex, uint64(l.timestamp(offset))), uint32(i))
		}
		size += batchSize
	}
	writeLog := func(name string) {
		f, err := os.Create(name)
		b.check(err)
		defer func() { b.check(f.Close()) }()
		b.check(f.Truncate(size))
		for _, p := range pieces {
			_, err := f.WriteAt(p.bytes, p.position)
			b.check(err)
		}
	}
	for _, dir := range dirs {
		stem := fmt.Sprintf("%s/%020d", dir, base)
		writeLog(stem + ".log")
		b.writeFile(stem+".index", index)
		b.writeFile(stem+".timeindex", timeIndex)
	}
}

func (b *Bed) writeCheckpoint(n node, name string, t *topic, offsets []int64) {
	text := fmt.Appendf(nil, "0\n%d\n", len(offsets))
	for p, offset := range offsets {
		text = fmt.Appendf(text, "%s %d %d\n", t.name, p, offset)
	}
	b.writeFile(n.logDir()+"/"+name, text)
}

func (b *Bed) readCheckpoint(n node, name string, t *topic) []int64 {
	text, err := os.ReadFile(n.logDir() + "/" + name)
	b.check(err)
	offsets := make([]int64, t.partitions)
	for line := range bytes.Lines(text) {
		var partition, offset int64
		if _, err := fmt.Sscanf(string(line), t.name+" %d %d", &partition, &offset); err == nil {
			offsets[partition] = offset
		}
	}
	return offsets
}

// logBytes returns the size of a topic's segments on a node.
func (b *Bed) logBytes(n node, t *topic) (size int64) {
	names, err := filepath.Glob(n.logDir() + "/" + t.name + "-*/*.log")
	b.check(err)
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	return size
}
