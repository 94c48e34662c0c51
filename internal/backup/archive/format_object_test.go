package archive

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

var testKey = bytes.Repeat([]byte{7}, 32)

func TestEnvelopeRoundTrip(t *testing.T) {
	for _, key := range [][]byte{nil, testKey} {
		for _, size := range []int{0, 1, blockBytes - 1, blockBytes, 2*blockBytes + 5} {
			e, content := newEnvelope("a", key, NewestFormat), bytes.Repeat([]byte("secret"), size)[:size]
			sealed := e.seal(nil, content[:size/3], content[size/3:])
			if key != nil && bytes.Contains(sealed, []byte("secret")) {
				t.Error("the content can be read without the key")
			}
			if _, err := e.open(slices.Clone(sealed[:e.position(int64(size/blockBytes))])); !errors.Is(err, ErrDamaged) {
				t.Errorf("%d bytes without the last block: %v", size, err)
			}
			if got, err := e.open(sealed); err != nil || !bytes.Equal(got, content) {
				t.Errorf("%d bytes: got %d, %v", size, len(got), err)
			}
		}
	}
}

func TestEnvelopeFindsAllDamage(t *testing.T) {
	for _, key := range [][]byte{nil, testKey} {
		e := newEnvelope("a", key, NewestFormat)
		sealed := e.seal(nil, []byte("content"))
		for i := range sealed {
			flipped := slices.Clone(sealed)
			flipped[i] ^= 1
			for _, bad := range [][]byte{flipped, slices.Clone(sealed[:i])} {
				if _, err := e.open(bad); !errors.Is(err, ErrDamaged) {
					t.Errorf("byte %d: %v", i, err)
				}
			}
		}
	}
}

func TestEnvelopeNamesWrongKey(t *testing.T) {
	for _, keys := range [][2][]byte{{nil, testKey}, {testKey, nil}, {testKey, make([]byte, 32)}} {
		if _, err := newEnvelope("a", keys[1], NewestFormat).open(newEnvelope("a", keys[0], NewestFormat).seal(nil)); !errors.Is(err, ErrKey) {
			t.Errorf("%x: %v", keys, err)
		}
	}
}
