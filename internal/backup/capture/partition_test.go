package capture

import (
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
)

// The copy has the offsets 0 to 509, and the last point ends at 10.
func TestStartKeepsWhatNoPointHas(t *testing.T) {
	f := func(sourceStart, wantStart kafka.Offset, wantDropped int) {
		t.Helper()
		p := &partition{current: resumeCopy(backup.Log{End: 510}, archive.Cursor{Began: 1, Unsaved: 500})}
		p.followStart(p.current, sourceStart)
		if p.current.start != wantStart || len(p.dropped) != wantDropped {
			t.Errorf("the copy starts at %d, and has dropped %v", p.current.start, p.dropped)
		}
	}
	f(5, 5, 0)
	f(200, 10, 0)
	f(510, 10, 0)
	f(511, 511, 1)
}
