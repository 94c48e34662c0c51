package aiven

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/pin"
	"github.com/highwater/highwater/internal/tiered"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"heartbeat":             pin.JSON[tiered.Heartbeat](),
		"key of a heartbeat":    pin.Text(New(nil, Options{Prefix: "p/"}).heartbeatKey("a/b", 1)),
		"key of a contest":      pin.Text(New(nil, Options{Prefix: "p/"}).heartbeatKey("a/b", tiered.Contest)),
		"manifest":              pin.JSON[manifest](),
		"segment in a manifest": pin.JSON[description](),
		"custom metadata": pin.Codec[custom]{
			Encode: func(c custom) []byte {
				c.size = 300 // it is written, but never read
				return c.encode([CustomFields]bool{true, true, true})
			},
			Decode: func(b []byte) (c custom, _ error) {
				ok := c.decode(b)
				return pin.OK(c, ok)
			},
			NotStored: []string{".size"},
		}.Format(),
	})
}
