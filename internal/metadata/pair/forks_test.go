package pair

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

func TestListsOfManyPieces(t *testing.T) {
	d := metadata.NewDelta(metadata.Empty())
	for _, n := range []int{1000, 300, 1, 0} {
		want := slices.Repeat([]Fork{{EndOffset: UnknownEnd, SourceHighWatermark: int64(n)}}, n)
		for _, forks := range [][]Fork{want, nil} { // nil keeps the list
			metadatatest.Replay(t, d, set(Rewinds.key(1, 7), new("left by a failed controller")))
			for _, r := range new(State).Write(d.Image(), map[List][]Fork{Receipt: forks}) {
				metadatatest.Replay(t, d, r)
			}
		}
		if got := Receipt.Read(d.Image()); !slices.Equal(got, want) {
			t.Errorf("read %d forks of %d", len(got), n)
		}
	}
	if len(d.Image().Config(Resource).Entries) != 1 {
		t.Error("pieces are left")
	}
}

func TestUnreadableStateServesNobody(t *testing.T) {
	for _, text := range []string{"{", `{"Role":"new"}`} {
		d := metadata.NewDelta(metadata.Empty())
		metadatatest.Replay(t, d, set(stateKey, &text))
		if Of(d.Image()).Role.Serves() {
			t.Errorf("%s serves", text)
		}
	}
}
