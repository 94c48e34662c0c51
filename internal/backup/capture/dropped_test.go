package capture

import (
	"reflect"
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
)

// Another release may have stored a notice in other words. Its advice must stay as it is.
func TestStoredNoticesKeepTheirAdvice(t *testing.T) {
	for _, text := range []string{droppedTexts[backup.Forked] + restoreDropped, droppedTexts[backup.Forked] + restoreEarlier, "Other words."} {
		stored := []backup.Lack{{Kind: backup.Forked, Text: text, Names: []string{"t-0"}}}
		var s archive.State
		(&runner{notices: stored}).describeDropped(&s)
		if !reflect.DeepEqual(s.Notices, stored) {
			t.Errorf("%v has become %v", stored, s.Notices)
		}
	}
}
