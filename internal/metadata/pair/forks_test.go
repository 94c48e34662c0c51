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
		want := slices.Repeat([]Fork{{End: UnknownEnd, SourceEnd: int64(n)}}, n)
		for _, r := range Receipt.Write(d.Image(), want) {
			metadatatest.Replay(t, d, r)
		}
		if got := Receipt.Read(d.Image()); !slices.Equal(got, want) {
			t.Errorf("read %d forks of %d", len(got), n)
		}
	}
	if d.Image().Config(Resource) != nil {
		t.Error("pieces are left")
	}
}

func TestUnreadableStateServesNobody(t *testing.T) {
	for _, text := range []string{"{", `{"Role":"new"}`} {
		d := metadata.NewDelta(metadata.Empty())
		if metadatatest.Replay(t, d, set(stateKey, &text)); Of(d.Image()).Role.Serves() {
			t.Errorf("%s serves", text)
		}
	}
}
