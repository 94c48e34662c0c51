package safeguard

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// The controller looks for notes after each record of their resource, which the kept topics share.
func BenchmarkNoteKeys(b *testing.B) {
	d := metadata.NewDelta(metadata.Empty())
	for i := range 30_000 {
		r := &schema.ConfigRecord{ResourceType: int8(Notes.Type), ResourceName: Notes.Name, Name: fmt.Sprintf("highwater.kept.name/%06d", i), Value: new("v")}
		if err := d.Replay(metadata.Provenance{}, r); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		NoteKeys(d.Image(), NotePrefix)
	}
}
