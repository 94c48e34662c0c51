package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A batch may end after any record. The next controller gets another command, and may fail too.
func TestListsChangeWithTheState(t *testing.T) {
	var f func(img *metadata.Image, old []pair.Fork, sizes ...int)
	f = func(img *metadata.Image, old []pair.Fork, sizes ...int) {
		if len(sizes) == 0 {
			return
		}
		forks, version := slices.Repeat([]pair.Fork{{End: int64(len(sizes))}}, sizes[0]), pair.Of(img).Version
		c := New(Options{Rand: newRand(1)}, img, 1, img.Provenance().Offset+1, time.Time{})
		res, err := c.pairing.run(new(Context), &standby.Command{State: &pair.State{Version: version}, Rewinds: forks, Reached: forks})
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range res.Records {
			d, want := metadata.NewDelta(img), old
			metadatatest.Replay(t, d, r.Message)
			if img, _ = d.Apply(); pair.Of(img).Version != version || i == len(res.Records)-1 {
				want = forks
			}
			for _, l := range []pair.List{pair.Rewinds, standby.Reached} {
				if got := l.Read(img); !slices.Equal(got, want) {
					t.Fatalf("after %d of %d records, %s has %d forks, want %d", i+1, len(res.Records), l, len(got), len(want))
				}
			}
			f(img, want, sizes[1:]...)
		}
	}
	f(metadata.Empty(), nil, 1, 500, 2)
	f(metadata.Empty(), nil, 500, 0, 1)
}
