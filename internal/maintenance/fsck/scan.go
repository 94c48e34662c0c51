package fsck

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// chunkSize is the number of bytes that a scan reads at a time. maxBatch is the size of the largest
// batch held in memory. For larger batches, only the checksum is computed. For comparison, Kafka's
// message.max.bytes defaults to 1 MiB.
const (
	chunkSize = 1 << 20
	maxBatch  = 64 << 20
)

// scanner finds the batches of a segment in which any byte may be wrong. It is reused for the next
// segment.
type scanner struct {
	f         vfs.File
	size      int64
	pos       int64 // position of the next batch
	buf       []byte
	from, end int64 // range of the file that is in buf

	magic int8 // magic of the last batch; 2 if it was lower

	progress func(int64) // if set, called with the number of bytes after each read
}

func (s *scanner) open(f vfs.File) error {
	size, err := f.Size()
	s.f, s.size, s.pos, s.from, s.end = f, size, 0, 0, 0
	return err
}

// frameKind describes what the scanner found at the expected start of a batch.
type frameKind uint8

const (
	frameWhole frameKind = iota // a batch, complete in memory
	frameLarge                  // a batch larger than maxBatch: only its header is in memory
	frameEnd                    // the end of the file
	frameTorn                   // a batch truncated by the end of the file
	frameZeros                  // only zeros up to the end of the file
	frameBad                    // not a batch
)

// next returns the next batch and, if it is complete, advances past it. For a torn batch, b
// contains the available bytes. why describes what is wrong.
func (s *scanner) next() (b record.Batch, pos int64, frame frameKind, why string, err error) {
	pos = s.pos
	left := s.size - pos
	if left <= 0 {
		return nil, pos, frameEnd, "", nil
	}
	head, err := s.read(pos, int(min(left, record.HeaderSize)))
	if err != nil {
		return nil, pos, frameBad, "", err
	}
	s.magic = 2
	if len(head) >= record.PeekHeader && record.Batch(head).Magic() > 2 {
		// Like Kafka, treat a later format as magic 2. The buffer is ours, so it can be modified.
		s.magic, head[record.PeekHeader-1] = record.Batch(head).Magic(), 2
	}
	size, whole, perr := record.PeekSize(head)
	switch {
	case perr != nil || !whole:
		zeros, err := s.zeros(pos)
		if err != nil || zeros {
			return nil, pos, frameZeros, "", err
		}
		if perr != nil {
			return nil, pos, frameBad, reason(perr), nil
		}
		return head, pos, frameTorn, fmt.Sprintf("the file ends after %d bytes of a batch's header", left), nil
	case int64(size) > left:
		return head, pos, frameTorn, fmt.Sprintf("the file ends after %d of the batch's %d bytes", left, size), nil
	case size > maxBatch:
		s.pos += int64(size)
		return head, pos, frameLarge, "", nil
	}
	data, err := s.read(pos, size)
	if err != nil {
		return nil, pos, frameBad, "", err
	}
	if s.magic > 2 {
		data[record.PeekHeader-1] = 2 // read may have loaded these bytes again
	}
	s.pos += int64(size)
	return record.Batch(data), pos, frameWhole, "", nil
}

// reason returns the text of an error without the name of its code.
func reason(err error) string {
	var k *kerr.Error
	if errors.As(err, &k) {
		return k.Message()
	}
	return err.Error()
}

// read returns n bytes at pos, which remain valid until the next call. Callers limit n to the
// file's size and maxBatch.
func (s *scanner) read(pos int64, n int) ([]byte, error) {
	if pos < s.from || pos+int64(n) > s.end {
		// Don't allocate more than the size of the file because most logs on a node with many
		// partitions are small.
		if want := max(int(min(s.size, chunkSize)), n+n/4); want > len(s.buf) {
			s.buf = make([]byte, want)
		}
		got, err := s.f.ReadAt(s.buf[:min(int64(len(s.buf)), s.size-pos)], pos)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		s.from, s.end = pos, pos+int64(got)
		if s.progress != nil {
			s.progress(int64(got))
		}
		if got < n {
			return nil, io.ErrUnexpectedEOF // the file was truncated after it was opened
		}
	}
	return s.buf[pos-s.from:][:n:n], nil
}

// zeros reports whether the file contains only zeros from pos onward.
func (s *scanner) zeros(pos int64) (bool, error) {
	for pos < s.size {
		b, err := s.read(pos, int(min(s.size-pos, 64<<10)))
		if err != nil {
			return false, err
		}
		for _, c := range b {
			if c != 0 {
				return false, nil
			}
		}
		pos += int64(len(b))
	}
	return true, nil
}

// largeCRC reports whether the checksum of a large batch at pos is correct. It reads the batch in
// chunks.
func (s *scanner) largeCRC(header record.Batch, pos int64) (bool, error) {
	stored, size, table, from := header.CRC(), int64(header.Size()), crc32.IEEETable, pos+16
	if header.Magic() >= 2 {
		table, from = crc32.MakeTable(crc32.Castagnoli), pos+21
	}
	sum := uint32(0)
	for at := from; at < pos+size; {
		b, err := s.read(at, int(min(pos+size-at, chunkSize)))
		if err != nil {
			return false, err
		}
		sum = crc32.Update(sum, table, b)
		at += int64(len(b))
	}
	return sum == stored, nil
}

// headerFits reports whether b is long enough for the methods that access a batch's header.
func headerFits(b record.Batch) bool {
	switch {
	case len(b) < record.PeekHeader:
		return false
	case b.Magic() >= 2:
		return len(b) >= record.HeaderSize
	case b.Magic() == 1:
		return len(b) >= 34
	}
	return len(b) >= 26
}

// contents describes the records of one batch.
type contents struct {
	records int64
	err     error  // the error that prevented reading the records
	stamp   string // what is wrong with the batch's timestamps
}

// readRecords reads all records of a complete batch with a correct checksum.
func readRecords(b record.Batch) (in contents) {
	wanted := 0
	if b.Magic() < 2 { // each message has a checksum of its own
		wanted = record.MaxHeld()
	}
	r := record.Skim(b, wanted)
	defer r.Close()
	last, most := int64(-1), record.NoTimestamp
	legacy := b.Magic() < 2
	for r.Next() {
		rec := r.Record()
		in.records++
		switch {
		case rec.Offset <= last:
			in.err = fmt.Errorf("record %d has offset %d after %d", in.records-1, rec.Offset, last)
			return in
		case rec.Offset > b.LastOffset(), !legacy && rec.Offset < b.BaseOffset():
			in.err = fmt.Errorf("record %d has offset %d in a batch of offsets %d to %d", in.records-1, rec.Offset, b.BaseOffset(), b.LastOffset())
			return in
		}
		last, most = rec.Offset, max(most, rec.Timestamp)
		if m := r.Message(); legacy && m != nil && m.CRC() != m.ComputeCRC() {
			in.err = fmt.Errorf("the message at offset %d has the checksum %d, but its bytes have %d", rec.Offset, m.CRC(), m.ComputeCRC())
			return in
		}
	}
	in.err = r.Err()
	if in.err != nil {
		return in
	}
	if b.Magic() >= 2 && in.records > 0 && most != b.MaxTimestamp() && b.TimestampType() == record.CreateTime {
		in.stamp = fmt.Sprintf("the largest timestamp is %d, but the header says %d", most, b.MaxTimestamp())
	}
	return in
}

// checkHeader checks a header of magic 2 for invalid or contradictory fields and returns a
// description of the first one or "".
func checkHeader(b record.Batch) string {
	if b.Magic() < 2 {
		return ""
	}
	switch {
	case b.Count() < 0:
		return fmt.Sprintf("it has a count of %d records", b.Count())
	case b.LastOffsetDelta() < 0:
		return fmt.Sprintf("its last offset is %d less than its first", -int64(b.LastOffsetDelta()))
	case int64(b.Count()) > int64(b.LastOffsetDelta())+1:
		return fmt.Sprintf("it has %d records in %d offsets", b.Count(), int64(b.LastOffsetDelta())+1)
	case !b.Codec().Valid():
		return fmt.Sprintf("its codec %d does not exist", int8(b.Codec()))
	case b.Transactional() && !b.HasProducerID():
		return "it is transactional without a producer id"
	}
	return ""
}
