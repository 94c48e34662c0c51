package storage

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/pin"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"scrub checkpoint": pin.Codec[scrub]{Encode: encodeScrub, Decode: decodeScrub}.Format(),
	})
}
