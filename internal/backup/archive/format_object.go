package archive

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// An object is a header, and then its content in blocks. Each block has a checksum, or is
// encrypted. Both cover the object's name and the block's place, so a part can be read alone, and
// no object can stand in for another.

// The formats of a store. Each object has its number as the version.
const (
	FirstFormat  = 1
	NewestFormat = 2
)

const (
	magic       = "HWBK"
	headerBytes = 20
	blockBytes  = 64 << 10
)

var (
	// ErrKey indicates that the key is missing or wrong, or that the store isn't encrypted.
	ErrKey = errors.New("the encryption key doesn't fit")
	// ErrDamaged indicates that an object isn't the one that was written under its name.
	ErrDamaged = errors.New("it is damaged, or doesn't belong here")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// envelope encodes and decodes one object.
type envelope struct {
	name   string // without the store's prefix, so that a store can be moved
	header []byte
	cipher cipher.AEAD // nil without a key
}

// newEnvelope returns an envelope that writes a version, and reads all.
func newEnvelope(name string, key []byte, version int) *envelope {
	e := &envelope{name: name, header: make([]byte, headerBytes-crc32.Size)}
	copy(e.header, magic)
	e.header[4] = byte(version)
	if key != nil {
		// None of these fails for such sizes.
		fingerprint, _ := hkdf.Key(sha256.New, key, nil, "fingerprint", 8)
		own, _ := hkdf.Key(sha256.New, key, nil, name, 32)
		block, _ := aes.NewCipher(own)
		e.cipher, _ = cipher.NewGCMWithRandomNonce(block)
		e.header[5] = 1
		copy(e.header[8:], fingerprint)
	}
	e.header = binary.BigEndian.AppendUint32(e.header, crc32.Checksum(e.header, castagnoli))
	return e
}

func (e *envelope) overhead() int64 {
	if e.cipher != nil {
		return int64(e.cipher.Overhead())
	}
	return crc32.Size
}

// storedSize returns the size of an object with so much content. Its last block is never full.
func (e *envelope) storedSize(content int64) int64 {
	return headerBytes + content + (content/blockBytes+1)*e.overhead()
}

// position returns where a block begins. The header counts as a part of the first.
func (e *envelope) position(block int64) int64 {
	if block == 0 {
		return 0
	}
	return headerBytes + block*(blockBytes+e.overhead())
}

func (e *envelope) place(block int64) []byte {
	return binary.BigEndian.AppendUint64([]byte(e.name), uint64(block))
}

func (e *envelope) checksum(block int64, content []byte) uint32 {
	return crc32.Update(crc32.Checksum(e.place(block), castagnoli), castagnoli, content)
}

// seal returns the object with some pieces as its content. It reuses buffer.
func (e *envelope) seal(buffer []byte, pieces ...[]byte) []byte {
	var size, block int64
	for _, p := range pieces {
		size += int64(len(p))
	}
	out := append(slices.Grow(buffer[:0], int(e.storedSize(size))), e.header...)
	begin := len(out)
	for _, p := range pieces {
		for len(p) > 0 {
			n := min(len(p), begin+blockBytes-len(out))
			out, p = append(out, p[:n]...), p[n:]
			if len(out) == begin+blockBytes {
				out = e.sealBlock(out, begin, block)
				begin, block = len(out), block+1
			}
		}
	}
	return e.sealBlock(out, begin, block)
}

func (e *envelope) sealBlock(out []byte, begin int, block int64) []byte {
	if e.cipher != nil {
		return e.cipher.Seal(out[:begin], nil, out[begin:], e.place(block))
	}
	return binary.BigEndian.AppendUint32(out, e.checksum(block, out[begin:]))
}

// open decodes a whole object in place.
func (e *envelope) open(stored []byte) ([]byte, error) {
	content, err := e.openBlocks(stored, 0)
	if err == nil && e.storedSize(int64(len(content))) != int64(len(stored)) {
		return nil, fmt.Errorf("%w: it lacks its end", ErrDamaged)
	}
	return content, err
}

// openBlocks decodes in place what an object has from the position of a block on.
func (e *envelope) openBlocks(stored []byte, block int64) ([]byte, error) {
	content := stored[:0]
	if block == 0 {
		if err := e.checkHeader(stored); err != nil {
			return nil, err
		}
		stored = stored[headerBytes:]
	}
	for sealed := range slices.Chunk(stored, int(blockBytes+e.overhead())) {
		b, intact := e.openBlock(sealed, block)
		if !intact {
			return nil, fmt.Errorf("%w: the checksum of block %d is wrong", ErrDamaged, block)
		}
		content = append(content, b...)
		block++
	}
	return content, nil
}

func (e *envelope) openBlock(sealed []byte, block int64) (_ []byte, intact bool) {
	if e.cipher != nil {
		b, err := e.cipher.Open(sealed[:0], nil, sealed, e.place(block))
		return b, err == nil
	}
	n := len(sealed) - crc32.Size
	if n < 0 {
		return nil, false
	}
	return sealed[:n], binary.BigEndian.Uint32(sealed[n:]) == e.checksum(block, sealed[:n])
}

func (e *envelope) checkHeader(stored []byte) error {
	const fields = headerBytes - crc32.Size
	switch {
	case len(stored) < headerBytes, binary.BigEndian.Uint32(stored[fields:]) != crc32.Checksum(stored[:fields], castagnoli):
		return fmt.Errorf("%w: it has no valid header", ErrDamaged)
	case stored[4] < FirstFormat || stored[4] > NewestFormat:
		return fmt.Errorf("it has format version %d, and this release reads up to version %d; use a newer release", stored[4], NewestFormat)
	case bytes.Equal(stored[5:fields], e.header[5:fields]):
		return nil
	case stored[5] == 0:
		return fmt.Errorf("%w: the object is not encrypted", ErrKey)
	case e.cipher == nil:
		return fmt.Errorf("%w: the object is encrypted, and no key was given", ErrKey)
	}
	return fmt.Errorf("%w: the object is encrypted with another key", ErrKey)
}
