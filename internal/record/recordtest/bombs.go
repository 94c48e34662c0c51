package recordtest

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record"
)

// Huge is the size of a key, value or header that no reader may hold after SmallMemory.
const Huge = 48 << 20

// SmallMemory gives the process the limits of a small node until the test ends.
func SmallMemory(t testing.TB) {
	if underRace {
		t.Skip("the race detector makes huge records slow, and adds allocations")
	}
	before := codec.CurrentLimits()
	codec.SetLimits(codec.Limits{Window: 16 << 20, Held: 4 << 20, Turns: 2})
	t.Cleanup(func() { codec.SetLimits(before) })
}

// Bounded fails the test if f allocates as much as Huge bytes, with all garbage.
func Bounded(t testing.TB, what string, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n >= Huge {
		t.Errorf("%s has allocated %d MiB", what, n>>20)
	}
}

// Packing is a way to store records.
type Packing struct {
	Magic int8
	Codec codec.Type
}

func (p Packing) String() string { return fmt.Sprintf("%v in magic %d", p.Codec, p.Magic) }

// Packings has each codec, and each format.
var Packings = []Packing{{2, codec.Gzip}, {2, codec.Snappy}, {2, codec.LZ4}, {2, codec.Zstd}, {1, codec.Gzip}, {1, codec.Snappy}, {0, codec.LZ4}}

// Entry is the content of a record. Old formats drop the headers.
type Entry struct {
	Key, Value []byte
	Headers    []record.Header
}

// Pack returns one batch whose offsets begin at 0, and whose timestamps begin at ms.
func (p Packing) Pack(t testing.TB, ms int64, entries ...Entry) record.Batch {
	t.Helper()
	if p.Magic < 2 {
		return p.wrap(t, ms, entries)
	}
	o := Plain()
	o.Codec = p.Codec
	b := record.NewBuilder(o)
	for i, e := range entries {
		b.Append(ms+int64(i), e.Key, e.Value, e.Headers...)
	}
	out, err := b.AppendTo(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (p Packing) wrap(t testing.TB, ms int64, entries []Entry) record.Batch {
	t.Helper()
	var set []byte
	for i, e := range entries {
		set = p.appendMessage(set, int64(i), ms+int64(i), codec.None, e)
	}
	value, err := codec.Compress(nil, p.Codec, codec.DefaultLevel, set)
	if err != nil {
		t.Fatal(err)
	}
	last := int64(len(entries) - 1)
	return p.appendMessage(nil, last, ms+last, p.Codec, Entry{Value: value})
}

func (p Packing) appendMessage(dst []byte, offset, ms int64, c codec.Type, e Entry) []byte {
	start, put := len(dst), binary.BigEndian
	dst = put.AppendUint64(put.AppendUint64(dst, uint64(offset)), 0) // then length and CRC
	dst = append(dst, byte(p.Magic), byte(c))
	if p.Magic == 1 {
		dst = put.AppendUint64(dst, uint64(ms))
	}
	for _, field := range [][]byte{e.Key, e.Value} {
		size := int32(len(field))
		if field == nil {
			size = -1
		}
		dst = append(put.AppendUint32(dst, uint32(size)), field...)
	}
	m := dst[start:]
	put.PutUint32(m[8:], uint32(len(m)-record.LogOverhead))
	put.PutUint32(m[12:], crc32.ChecksumIEEE(m[record.PeekHeader-1:]))
	return dst
}

// Bomb returns a batch with the keys "before", "huge" and "after". The second has a Huge value.
func (p Packing) Bomb(t testing.TB, ms int64) record.Batch {
	t.Helper()
	return p.Pack(t, ms, Entry{Key: []byte("before"), Value: []byte("1")}, Entry{Key: []byte("huge"), Value: make([]byte, Huge)}, Entry{Key: []byte("after"), Value: []byte("3")})
}

// Growing returns a zstd batch of 1 MB. After first, it has records with the keys "r0" to "r7",
// which repeat each other from far apart. It is too large to rewrite after SmallMemory, and must
// be built before that.
func Growing(t testing.TB, ms int64, first Entry) record.Batch {
	t.Helper()
	value, entries := make([]byte, 3<<20), []Entry{first}
	_, _ = rand.NewChaCha8([32]byte{}).Read(value[:900_000])
	for i := range 8 {
		entries = append(entries, Entry{Key: fmt.Appendf(nil, "r%d", i), Value: value})
	}
	plain := Packing{Magic: 2}.Pack(t, ms, entries...)
	const frameWith8MiB = "\x28\xb5\x2f\xfd\x00\x68"
	w, err := codec.NewWriter(codec.Zstd, codec.DefaultLevel, []byte(frameWith8MiB))
	if err == nil {
		err = w.Add(plain.Payload())
	}
	if err != nil {
		t.Fatal(err)
	}
	payload, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	const posLength, posCodec = 8, 22
	b := append(plain[:record.HeaderSize:record.HeaderSize], payload...)
	binary.BigEndian.PutUint32(b[posLength:], uint32(len(b)-record.LogOverhead))
	b[posCodec] |= byte(codec.Zstd)
	b.SetCRC()
	return b
}
