package safeguard

import (
	"slices"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// HoldsName reports whether a kept topic keeps its name from being created automatically. One that
// a standby has kept for a day although undelete is off does not. Applications don't expect that.
func HoldsName(img *metadata.Image, name string) bool {
	return slices.ContainsFunc(undelete.Named(img, name), func(t undelete.Topic) bool {
		byUndelete := t.AtLeast == 0 || Of(img).KeepDeleted > 0
		onlyCopy := t.AtLeast == undelete.ForGood
		return byUndelete || onlyCopy
	})
}
