package standby

// The configs of a recovered source may be outdated, so its hold on deletions travels with them,
// and outlasts a switch, a promotion or a detach. It isn't Copied like another config, because a
// standby must keep the hold from a recovery of its own quorum.

import (
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

const holdKey = "highwater.recovery.hold.deletions"

// SharedHoldKey is set in pair.Resource if the hold ends with the source's.
const SharedHoldKey = pair.Prefix + "shared.hold"

// HoldsDeletions reports whether a cluster holds deletions.
func HoldsDeletions(img *metadata.Image) bool { return hasFlag(img, describe.ClusterDefaults, holdKey) }

// beginHold must precede the source's configs, because the records may span batches.
func (d *Changes) beginHold(img *metadata.Image, c *describe.Catalog) {
	if c.Recovered {
		d.setFlag(img, pair.Resource, SharedHoldKey, true)
		d.setFlag(img, describe.ClusterDefaults, holdKey, true)
	}
}

// endHold must follow them.
func (d *Changes) endHold(img *metadata.Image, c *describe.Catalog) {
	if !c.Recovered && hasFlag(img, pair.Resource, SharedHoldKey) {
		d.setFlag(img, describe.ClusterDefaults, holdKey, false)
		d.setFlag(img, pair.Resource, SharedHoldKey, false)
	}
}

func (d *Changes) setFlag(img *metadata.Image, of metadata.Resource, key string, on bool) {
	if hasFlag(img, of, key) == on {
		return
	}
	r := &schema.ConfigRecord{ResourceType: int8(of.Type), ResourceName: of.Name, Name: key}
	if on {
		r.Value = new("true")
	}
	d.Records = append(d.Records, r)
}

func hasFlag(img *metadata.Image, of metadata.Resource, key string) bool {
	value, _ := img.ConfigValue(of, key)
	return describe.IsTrue(value)
}
