package archive

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
)

var rewrite = flag.Bool("rewrite", false, "write the stores of a new format version to testdata")

// Every later release must read the stores in testdata.
func TestVersion1(t *testing.T) { readVersion(t, FirstFormat) }
func TestVersion2(t *testing.T) { readVersion(t, NewestFormat) }

func readVersion(t *testing.T, format int) {
	for prefix, key := range map[string][]byte{"plain/": nil, "encrypted/": testKey} {
		s, dir := newTestStore(t, key), objstore.NewDir("testdata")
		s.o.Prefix = fmt.Sprint("v", format, "/", prefix)
		if *rewrite && format == NewestFormat {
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

// The stored lists and tables must keep rebuilding an index.
func TestVersion2WithoutIndex(t *testing.T) {
	s := newTestStore(t, testKey)
	id := s.addPoint(2, 10)
	s.o.Bucket, s.o.Prefix = withoutIndexes{objstore.NewDir("testdata")}, "v2/encrypted/"
	if c := s.expectWhole(id); len(c.Flaws) != 1 {
		t.Errorf("the flaws are %v", c.Flaws)
	}
}

type withoutIndexes struct{ objstore.Bucket }

func (b withoutIndexes) ReadAll(ctx context.Context, key string, limit int64) ([]byte, error) {
	if strings.Contains(key, string(indexes)) {
		return nil, objstore.ErrMissing
	}
	return b.Bucket.ReadAll(ctx, key, limit)
}
