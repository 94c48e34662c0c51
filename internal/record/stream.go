package record

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io"
	"slices"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kerr"
)

// stream is uncompressed data of which only a part, the window, is in memory.
type stream struct {
	data   *codec.Reader // source of more data, or nil
	buffer []byte        // backs window if data isn't nil; reused for the next batch
	window []byte        // data that hasn't been read yet
	err    error         // last error of the codec, including io.EOF

	// The state of the record that is being skipped.
	taken int   // bytes read from it so far
	fault error // its first error
	tail  int   // size of its encoding in magic 2, from the key's length on

	key      *keyID       // gets the key of a skipped record, unless it is nil
	copyTail func([]byte) // gets the tail of a skipped record piece by piece, unless it is nil
	copying  bool         // the bytes that are taken now belong to that tail
}

// skipFrom is the minimum size of records that are skipped instead of being loaded into the window.
const skipFrom = 256 << 10

// close keeps only a buffer of the usual size.
func (s *stream) close() {
	if s.data != nil {
		s.data.Close()
	}
	if cap(s.buffer) > keepBuffer {
		s.buffer = nil
	}
	*s = stream{buffer: s.buffer[:0]}
}

// fill adds more data to the window, and returns false if there is none.
func (s *stream) fill() bool {
	if s.err != nil || s.data == nil {
		return false
	}
	n := copy(s.buffer[:cap(s.buffer)], s.window)
	s.buffer, s.err = s.data.More(s.buffer[:n])
	s.window = s.buffer
	return s.err == nil
}

// fillTo is like fill for a record of that size. The size is only a claim, so the buffer grows with
// the data that really comes, but in few steps.
func (s *stream) fillTo(size int) bool {
	const room = 128 << 10 // for the usual piece of a codec
	if s.data != nil && size > skipFrom {
		if cap(s.buffer) > keepBuffer && s.data.MayWait(size) {
			s.buffer = slices.Clone(s.window)
			s.window = s.buffer
		}
		s.data.Reserve(size)
		if have := len(s.window); have+room/2 > cap(s.buffer) {
			grown := make([]byte, have, min(4*have, size)+room)
			copy(grown, s.window)
			s.buffer, s.window = grown, grown
		}
	}
	return s.fill()
}

// damage returns the codec's error, unless the data has only ended.
func (s *stream) damage() error {
	if s.err == nil || s.err == io.EOF {
		return nil
	}
	return corruptData(s.err)
}

// skipRecord checks and skips a record of magic 2 that may be too large to fit into memory. It
// fills the numbers of raw, but not the positions.
func (s *stream) skipRecord(raw *rawRecord) error {
	raw.body = int(s.varint())
	s.taken = 0
	if attributes := s.peek(1); attributes != nil {
		raw.attributes = int8(attributes[0])
		s.take(1)
	}
	raw.timestampDelta = s.varlong()
	raw.offsetDelta = s.varint()
	s.tail, s.copying = raw.body-s.taken, s.copyTail != nil
	raw.keySize = int(s.varint())
	s.skipKey(raw.keySize)
	raw.valueSize = int(s.varint())
	s.skip(raw.valueSize)
	headers := s.varint()
	if headers < 0 {
		s.fail(kerr.InvalidRecord.With("Found invalid number of record headers %d", headers))
	}
	for ; headers > 0 && s.fault == nil; headers-- {
		size := s.varint()
		if size < 0 {
			s.fail(kerr.InvalidRecord.With("Invalid negative header key size %d", size))
		}
		s.skip(int(size))
		s.skip(int(s.varint()))
	}
	s.copying = false
	if s.taken != raw.body {
		s.fail(kerr.InvalidRecord.With("Invalid record size: expected to read %d bytes in record payload, but instead read %d", raw.body, s.taken))
	}
	return s.fault
}

// skipMessage is like skipRecord for a message of magic 0 or 1 with that size, and a header of
// fixed bytes before its key.
func (s *stream) skipMessage(size, fixed int) (keySize, valueSize int, err error) {
	s.taken = 0
	s.skip(fixed)
	s.tail = 0
	field := func(skip func(int)) int {
		p := s.peek(4)
		if p == nil {
			return 0
		}
		n := max(int(int32(binary.BigEndian.Uint32(p))), -1)
		s.take(4)
		if max(n, 0) > size-s.taken {
			s.fail(structureFault())
		}
		s.addToTail(int32(n))
		s.tail, s.copying = s.tail+max(n, 0), s.copyTail != nil
		skip(n)
		s.copying = false
		return n
	}
	keySize, valueSize = field(s.skipKey), field(s.skip)
	s.addToTail(0)         // no headers
	s.skip(size - s.taken) // as in Kafka, ignore trailing data
	return keySize, valueSize, s.fault
}

func (s *stream) addToTail(n int32) {
	s.tail += sizeOfVarint(n)
	if s.copyTail != nil {
		s.copyTail(appendVarint(nil, n))
	}
}

func (s *stream) skipKey(n int) {
	if s.key == nil {
		s.skip(n)
		return
	}
	s.key.reset()
	for n > 0 && s.peek(1) != nil {
		step := min(n, len(s.window))
		s.key.add(s.window[:step])
		s.take(step)
		n -= step
	}
}

// peek returns the next n bytes, or nil after an error.
func (s *stream) peek(n int) []byte {
	for len(s.window) < n && s.need() {
	}
	if s.fault != nil {
		return nil
	}
	return s.window[:n]
}

// fail stores the first error. Afterwards nothing more is read.
func (s *stream) fail(err error) {
	if s.fault == nil {
		s.fault = err
	}
}

// need adds more data to the window. If that isn't possible, it stores an error and returns false.
func (s *stream) need() bool {
	if s.fault != nil || s.fill() {
		return s.fault == nil
	}
	if s.err == io.EOF {
		s.fail(kerr.InvalidRecord.With("Reached end of input stream before skipping all bytes."))
	} else {
		s.fail(corruptData(s.err))
	}
	return false
}

func (s *stream) take(n int) {
	if s.copying {
		s.copyTail(s.window[:n])
	}
	s.window = s.window[n:]
	s.taken += n
}

func (s *stream) varint() int32 {
	for s.fault == nil {
		v, n := readVarint(s.window, 0)
		switch {
		case n > 0:
			s.take(n)
			return v
		case n == varintLong:
			s.fail(structureFault())
		default:
			s.need()
		}
	}
	return 0
}

func (s *stream) varlong() int64 {
	for s.fault == nil {
		v, n := readVarlong(s.window, 0)
		switch {
		case n > 0:
			s.take(n)
			return v
		case n == varintLong:
			s.fail(structureFault())
		default:
			s.need()
		}
	}
	return 0
}

func (s *stream) skip(n int) {
	for n > 0 && s.fault == nil {
		if len(s.window) == 0 && !s.need() {
			return
		}
		step := min(n, len(s.window))
		s.take(step)
		n -= step
	}
}

// longKey is the size above which a keyID is not the key itself.
const longKey = 64 << 10

// keyID stands for a key of any size: it has the first longKey bytes, and a SHA-256 hash of the
// rest. The ID of a long key is longer than any short key, so no short key is taken for it.
type keyID struct {
	start []byte
	rest  hash.Hash // nil for a short key
}

func (k *keyID) reset() { k.start, k.rest = k.start[:0], nil }

func (k *keyID) add(p []byte) {
	n := min(len(p), longKey-len(k.start))
	k.start = append(k.start, p[:n]...)
	if n == len(p) {
		return
	}
	if k.rest == nil {
		k.rest = sha256.New()
	}
	k.rest.Write(p[n:])
}

// finish returns the ID, which is valid until the next reset.
func (k *keyID) finish() []byte {
	if k.rest != nil {
		k.start = k.rest.Sum(k.start)
	}
	if k.start == nil {
		return []byte{}
	}
	return k.start
}

// of returns the ID of a key that is in memory.
func (k *keyID) of(key []byte) []byte {
	if len(key) <= longKey {
		return key
	}
	return k.ofLong(key)
}

func (k *keyID) ofLong(key []byte) []byte {
	k.reset()
	k.add(key)
	return k.finish()
}
