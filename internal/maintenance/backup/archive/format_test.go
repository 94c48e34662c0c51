package archive

import (
	"bytes"
	"flag"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/vfs/objstore"
)

var rewrite = flag.Bool("rewrite", false, "write the stores of a new format version to testdata")

// Every later release must read the stores in testdata.
func TestVersion1(t *testing.T) {
	for prefix, key := range map[string][]byte{"plain/": nil, "encrypted/": testKey} {
		s, dir := newTestStore(t, key), objstore.NewDir("testdata")
		s.o.Prefix = "v1/" + prefix
		if *rewrite {
			s.o.Bucket = dir
		}
		id := s.addPoint(2, 10)
		s.o.Bucket = dir
		c, err := s.contents(id, nil)
		s.must(err)
		var got []byte
		s.must(c.Read(t.Context(), nil, func(chunks []Chunk) error {
			got = slices.Concat(chunks[0].Batches, chunks[1].Batches)
			return nil
		}))
		if want := slices.Concat(slices.Concat(s.batches["a"], s.batches["b"])...); !bytes.Equal(got, want) {
			t.Errorf("%s has %x", prefix, got)
		}
	}
}
