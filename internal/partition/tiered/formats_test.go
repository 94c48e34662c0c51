package tiered

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/pin"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"fork": pin.Codec[forkNote]{
			Encode: func(n forkNote) []byte { return ForkRecord(&Segment{ID: n.Segment}, n.Fork).Custom },
			Decode: func(b []byte) (n forkNote, err error) {
				_, err = binary.Decode(b, binary.BigEndian, &n)
				return n, err
			},
			MakeValid: func(n *forkNote) { n.Fork.State = ForkReleased },
		}.Format(),
		"states of a fork": pin.Text(fmt.Sprintf("%d", []ForkState{NotForked, ForkKept, ForkReleased})),
		"special ids":      pin.Text(fmt.Sprint(ForkID, SweepID, SignID(kafka.UUID{1}, "cluster"))),
	})
}
