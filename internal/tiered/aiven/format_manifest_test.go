package aiven

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/tiered"
)

func TestHostileManifests(t *testing.T) {
	f := func(old, new, want string) {
		t.Helper()
		if _, err := decodeManifest([]byte(strings.Replace(examplePage(), old, new, 1)), 5293, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", new, err, want)
		}
	}
	f(`"1"`, `"2"`, "version")
	f("5293", "2147483647", "the catalogue says")
	f("1024", "0", "originalChunkSize")
	f("1024", "1", "6 chunks instead of 5293")
	f("variable", "fixed", "type")
	f(`"size": 64`, `"size": 2147483647`, "out of range")
	f(`"size": 64`, `"size": -1`, "out of range")
	f("leaderEpoch", "x", "absent")
	f(`"compression"`, `"encryption": {"dataKey": "old:AA=="}, "compression"`, "add it to encryption.key.pairs")
}

func TestSizes(t *testing.T) {
	for _, sizes := range [][]uint32{{}, {7}, {7, 3}, {9, 264, 1}, {9, 265, 1}, {1, 1 << 16, 1 << 27, 5}} {
		want := []int64{0}
		for i, size := range sizes {
			want = append(want, want[i]+int64(size))
		}
		frame := encodeSizes(sizes)
		if got := must(decodeSizes(frame, len(sizes), 1<<27)); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		var h zstd.Header
		if err := h.Decode(frame); err != nil || !h.HasFCS {
			t.Errorf("the plug-in can't read a frame without its content size: %v", err)
		}
		plain := must(decompress(make([]byte, 100), frame))
		for n := range plain {
			if _, err := decodeSizes(compress(nil, plain[:n]), len(sizes), 1<<27); err == nil {
				t.Errorf("%v: the first %d bytes were accepted", sizes, n)
			}
		}
	}
	if _, err := decodeSizes(encodeSizes([]uint32{101}), 1, 100); err == nil {
		t.Error("a chunk above the limit was accepted")
	}
	if _, err := decodeSizes(compress(nil, make([]byte, 1<<20)), 0, 100); err == nil {
		t.Error("a frame was decoded beyond the size of the list")
	}
}

func FuzzObjects(f *testing.F) {
	files, pairs := fixture.Archive(f, recording), keyPairs(f)
	for _, row := range fixture.Table(f, "data/"+recording+".expect/parts.tsv") {
		if row["part"] == "log" {
			stem := "remote/" + row["key"]
			f.Add(files[stem+logSuffix], files[stem+indexesSuffix], files[stem+manifestSuffix], uint16(recorded(f, row["key"]).Size))
		}
	}
	f.Fuzz(func(t *testing.T, log, indexes, manifest []byte, size uint16) {
		s, seg := New(new(objstoretest.Faulty), Options{KeyPairs: pairs}), &tiered.Segment{Size: int32(size)}
		for i, b := range [][]byte{log, indexes, manifest} {
			must(0, s.bucket.Put(t.Context(), must(s.Keys(seg))[i], objstore.Bytes(b)))
		}
		for p := range tiered.Parts {
			if b, _ := s.Part(t.Context(), seg, p); len(b) > len(indexes) {
				t.Errorf("part %d is larger than its object", p)
			}
		}
		whole, third := make([]byte, size), make([]byte, size/3)
		err := s.Read(t.Context(), seg, int64(size/3), third)
		if s.Read(t.Context(), seg, 0, whole) == nil && (err != nil || !bytes.HasPrefix(whole[size/3:], third)) {
			t.Errorf("a range differs from the whole: %v", err)
		}
	})
}

func FuzzSizes(f *testing.F) {
	f.Add(must(decompress(make([]byte, 100), encodeSizes([]uint32{5, 300, 2}))), uint8(3))
	f.Fuzz(func(t *testing.T, plain []byte, count uint8) {
		if starts, err := decodeSizes(compress(nil, plain), int(count), 1000); err == nil && (!slices.IsSorted(starts) || starts[count] > 1000*int64(count)) {
			t.Error(starts)
		}
	})
}

func FuzzCustom(f *testing.F) {
	all := [CustomFields]bool{true, true, true}
	f.Add(custom{1, "a", "b"}.encode(all))
	f.Fuzz(func(t *testing.T, b []byte) {
		var c, again custom
		if c.decode(b) && (!again.decode(c.encode(all)) || again != c) {
			t.Errorf("%v became %v", c, again)
		}
	})
}
