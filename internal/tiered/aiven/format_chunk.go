package aiven

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha3"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Limits for chunks that are compressed or encrypted. Such a chunk is decoded in memory, and the
// manifest lists the size of each compressed one.
const (
	MinChunkSize = 512
	MaxChunkSize = 128 << 20
)

const (
	nonceSize   = 12
	sealingSize = nonceSize + 16 // what encryption adds to a piece
	dataKeySize = 32
	aadSize     = 32
	// decoderSlack is the spare capacity with which zstd takes its fast path.
	decoderSlack = 64
)

// maxStored is more than compression and encryption can make of size bytes.
func maxStored(size int) int { return size + size/128 + 512 }

// The options below are valid, so the constructors can't fail.
var (
	encoders = sync.Pool{New: func() any {
		// The plug-in needs the content size, which small frames only have as a single segment.
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithSingleSegment(true),
			zstd.WithWindowSize(2<<20), zstd.WithLowerEncoderMem(true))
		return e
	}}
	decoders = sync.Pool{New: func() any {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
		return d
	}}
)

func compress(dst, src []byte) []byte {
	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	return e.EncodeAll(src, dst)
}

// decompress overwrites dst. It fails if the content exceeds the capacity of dst.
func decompress(dst, src []byte) ([]byte, error) {
	d := decoders.Get().(*zstd.Decoder)
	defer decoders.Put(d)
	return d.DecodeAll(src, dst[:0])
}

// sealer encrypts and decrypts the pieces of one segment. A nil sealer leaves them as they are.
type sealer struct {
	gcm cipher.AEAD
	aad []byte
}

func newSealer(key, aad []byte) (*sealer, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCM(block)
	return &sealer{gcm, aad}, err
}

// drawKey returns a sealer with a new data key, and its entry for the manifest.
func drawKey(id string, pair *rsa.PrivateKey) (*sealer, *encryption, error) {
	key, aad := random(dataKeySize), random(aadSize)
	wrapped, err := rsa.EncryptOAEP(sha3.New512(), rand.Reader, &pair.PublicKey, key, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("key pair %s: %w", id, err)
	}
	s, err := newSealer(key, aad)
	return s, &encryption{id + ":" + base64.StdEncoding.EncodeToString(wrapped), aad}, err
}

func random(size int) []byte {
	b := make([]byte, size)
	rand.Read(b) // never fails
	return b
}

// unwrap returns the sealer for a manifest's entry.
func (e *encryption) unwrap(pairs map[string]*rsa.PrivateKey) (*sealer, error) {
	id, text, _ := strings.Cut(e.DataKey, ":")
	if pairs[id] == nil {
		return nil, fmt.Errorf("the segment is encrypted with the key pair %.100q: add it to encryption.key.pairs", id)
	}
	key, err := base64.StdEncoding.DecodeString(text)
	if err == nil {
		key, err = rsa.DecryptOAEP(sha3.New512(), nil, pairs[id], key, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("the key pair %q does not open the segment's data key: %w", id, err)
	}
	return newSealer(key, e.AAD)
}

// overhead returns the bytes that seal adds.
func (s *sealer) overhead() int {
	if s == nil {
		return 0
	}
	return sealingSize
}

// seal appends a piece to dst.
func (s *sealer) seal(dst, piece []byte) []byte {
	if s == nil || len(piece) == 0 {
		return append(dst, piece...)
	}
	nonce := random(nonceSize)
	return s.gcm.Seal(append(dst, nonce...), nonce, piece, s.aad)
}

// open decrypts a piece in place.
func (s *sealer) open(piece []byte) ([]byte, error) {
	if s == nil {
		return piece, nil
	}
	if len(piece) < sealingSize {
		return nil, fmt.Errorf("an encrypted piece has only %d bytes", len(piece))
	}
	return s.gcm.Open(piece[nonceSize:nonceSize], piece[:nonceSize], piece[nonceSize:], s.aad)
}
