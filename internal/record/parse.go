package record

import (
	"github.com/highwater/highwater/internal/kerr"
)

// rawRecord contains the positions of the parts of an encoded record, relative to its first byte.
type rawRecord struct {
	timestampDelta int64
	offsetDelta    int32
	attributes     int8
	key, keySize   int // a negative size means null
	value          int
	valueSize      int
	headers        int // position of the first header
	headerCount    int
	body           int // value of the record's length field
}

// Special results of parseRecord, which otherwise returns a size.
const (
	recordCut = 0  // b ends inside the record
	recordBad = -1 // malformed; recordFault returns the reason
)

// minRecordBody is the size of the smallest body: attributes, two deltas, two lengths, and the
// number of headers.
const minRecordBody = 6

// parseRecord locates the parts of the record at the start of b and returns the record's size,
// recordCut or recordBad. It performs all checks of Kafka's decoder. It runs in the hottest loop,
// so it doesn't allocate or create error values. It also decodes one-byte and two-byte numbers
// inline because a function call for each would halve its speed.
func parseRecord(b []byte, r *rawRecord) int {
	if len(b) == 0 {
		return recordCut
	}
	var n int32
	i := 1
	if b[0] < 0x80 {
		n = int32(b[0]>>1) ^ -int32(b[0]&1)
	} else if len(b) > 1 && b[1] < 0x80 {
		u := uint32(b[0]&0x7f) | uint32(b[1])<<7
		n = int32(u>>1) ^ -int32(u&1)
		i = 2
	} else if n, i = readVarintSlow(b, 0); i < 0 {
		if i == varintCut {
			return recordCut
		}
		return recordBad
	}
	if n < minRecordBody {
		return recordBad
	}
	if len(b)-i < int(n) {
		return recordCut
	}
	b = b[:i+int(n)]
	r.body = int(n)
	r.attributes = int8(b[i])
	i++
	var delta int64
	if i < len(b) && b[i] < 0x80 {
		delta = int64(b[i]>>1) ^ -int64(b[i]&1)
		i++
	} else if i+1 < len(b) && b[i+1] < 0x80 {
		u := uint32(b[i]&0x7f) | uint32(b[i+1])<<7
		delta = int64(u>>1) ^ -int64(u&1)
		i += 2
	} else if delta, i = readVarlongSlow(b, i); i < 0 {
		return recordBad
	}
	r.timestampDelta = delta
	if i < len(b) && b[i] < 0x80 {
		n = int32(b[i]>>1) ^ -int32(b[i]&1)
		i++
	} else if i+1 < len(b) && b[i+1] < 0x80 {
		u := uint32(b[i]&0x7f) | uint32(b[i+1])<<7
		n = int32(u>>1) ^ -int32(u&1)
		i += 2
	} else if n, i = readVarintSlow(b, i); i < 0 {
		return recordBad
	}
	r.offsetDelta = n
	if i < len(b) && b[i] < 0x80 {
		n = int32(b[i]>>1) ^ -int32(b[i]&1)
		i++
	} else if i+1 < len(b) && b[i+1] < 0x80 {
		u := uint32(b[i]&0x7f) | uint32(b[i+1])<<7
		n = int32(u>>1) ^ -int32(u&1)
		i += 2
	} else if n, i = readVarintSlow(b, i); i < 0 {
		return recordBad
	}
	r.key, r.keySize = i, int(n)
	if n > 0 {
		if int(n) > len(b)-i {
			return recordBad
		}
		i += int(n)
	}
	if i < len(b) && b[i] < 0x80 {
		n = int32(b[i]>>1) ^ -int32(b[i]&1)
		i++
	} else if i+1 < len(b) && b[i+1] < 0x80 {
		u := uint32(b[i]&0x7f) | uint32(b[i+1])<<7
		n = int32(u>>1) ^ -int32(u&1)
		i += 2
	} else if n, i = readVarintSlow(b, i); i < 0 {
		return recordBad
	}
	r.value, r.valueSize = i, int(n)
	if n > 0 {
		if int(n) > len(b)-i {
			return recordBad
		}
		i += int(n)
	}
	if i < len(b) && b[i] < 0x80 {
		n = int32(b[i]>>1) ^ -int32(b[i]&1)
		i++
	} else if i+1 < len(b) && b[i+1] < 0x80 {
		u := uint32(b[i]&0x7f) | uint32(b[i+1])<<7
		n = int32(u>>1) ^ -int32(u&1)
		i += 2
	} else if n, i = readVarintSlow(b, i); i < 0 {
		return recordBad
	}
	r.headers, r.headerCount = i, int(n)
	if n != 0 {
		if n < 0 || int(n) > len(b)-i {
			return recordBad
		}
		i = skipHeaders(b, i, int(n))
		if i < 0 {
			return recordBad
		}
	}
	if i != len(b) {
		return recordBad
	}
	return i
}

// skipHeaders returns the index after the n headers that start at i, or a negative number if they
// are malformed.
func skipHeaders(b []byte, i, n int) int {
	var size int32
	for ; n > 0; n-- {
		if size, i = readVarint(b, i); i < 0 || size < 0 || int(size) > len(b)-i {
			return recordBad
		}
		i += int(size)
		if size, i = readVarint(b, i); i < 0 || int(size) > len(b)-i {
			return recordBad
		}
		if size > 0 {
			i += int(size)
		}
	}
	return i
}

func structureFault() error { return kerr.InvalidRecord.With("Found invalid record structure") }

func recordTooLarge(size, limit int) error {
	return kerr.InvalidRecord.With("Invalid record size: %d exceeds the configured maximum record size of %d.", size, limit)
}

func prematureEOF() error {
	return kerr.InvalidRecord.With("Incorrect declared batch size, premature EOF reached")
}

func stillRemaining() error {
	return kerr.InvalidRecord.With("Incorrect declared batch size, records still remaining in file")
}

// recordFault returns an error with Kafka's text for the bad record at the start of b. parseRecord
// must have returned recordBad for it or, at the end of the data, recordCut. Like Kafka's decoder,
// recordFault may read beyond the record's declared end.
func recordFault(b []byte) error {
	length, i := readVarint(b, 0)
	switch {
	case i == varintCut:
		return prematureEOF()
	case i == varintLong:
		return kerr.InvalidRecord.With("Varint is too long, the most significant bit in the 5th byte is set")
	case len(b)-i < int(length):
		return kerr.InvalidRecord.With("Invalid record size: expected %d bytes in record payload, but instead the buffer has only %d remaining bytes.", length, len(b)-i)
	}
	start := i
	i++
	if i > len(b) { // attributes
		return structureFault()
	}
	if _, i = readVarlong(b, i); i < 0 {
		return structureFault()
	}
	if _, i = readVarint(b, i); i < 0 {
		return structureFault()
	}
	var n int32
	for range 2 { // key, value
		if n, i = readVarint(b, i); i < 0 || int(n) > len(b)-i {
			return structureFault()
		}
		i += max(0, int(n))
	}
	if n, i = readVarint(b, i); i < 0 {
		return structureFault()
	}
	if n < 0 {
		return kerr.InvalidRecord.With("Found invalid number of record headers %d", n)
	}
	if int(n) > len(b)-i {
		return kerr.InvalidRecord.With("Found invalid number of record headers. %d is larger than the remaining size of the buffer", n)
	}
	for ; n > 0; n-- {
		var size int32
		if size, i = readVarint(b, i); i < 0 {
			return structureFault()
		}
		if size < 0 {
			return kerr.InvalidRecord.With("Invalid negative header key size %d", size)
		}
		if int(size) > len(b)-i {
			return structureFault()
		}
		i += int(size)
		if size, i = readVarint(b, i); i < 0 || int(size) > len(b)-i {
			return structureFault()
		}
		i += max(0, int(size))
	}
	return kerr.InvalidRecord.With("Invalid record size: expected to read %d bytes in record payload, but instead read %d", length, i-start)
}
