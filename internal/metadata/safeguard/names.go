package safeguard

import (
	"slices"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
)

// HoldsName reports whether a kept topic keeps its name from being created automatically. One that
// a standby has kept although undelete is off does not, because applications don't expect that.
func HoldsName(img *metadata.Image, name string) bool {
	return slices.ContainsFunc(kept.Named(img, name), func(t kept.Topic) bool { return t.AtLeast == 0 || Of(img).KeepDeleted > 0 })
}
