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
		"report of a replica": pin.Codec[Report]{
			Encode: func(r Report) []byte { return ReportRecord(Partition{}, r).Custom },
			Decode: func(b []byte) (r Report, err error) {
				_, err = binary.Decode(b, binary.BigEndian, &r)
				return r, err
			},
			MakeValid: func(r *Report) { r.State = Whole },
		}.Format(),
		"ownership": pin.Codec[Ownership]{
			Encode: func(o Ownership) []byte { return OwnerRecord(o).Custom },
			Decode: func(b []byte) (o Ownership, err error) {
				_, err = binary.Decode(b, binary.BigEndian, &o)
				return o, err
			},
		}.Format(),
		"id and partition of an ownership": pin.Text(fmt.Sprint(OwnerID, CatalogPartition(OwnerPartition, 50))),
		"states and id of a report":        pin.Text(fmt.Sprintf("%d %v", []ReportState{Uploading, Paused, Lacking, Whole}, ReportID)),
		"states of a fork":                 pin.Text(fmt.Sprintf("%d", []ForkState{NotForked, ForkKept, ForkReleased})),
		"special ids":                      pin.Text(fmt.Sprint(ForkID, SweepID, SignID(kafka.UUID{1}, "cluster"))),
	})
}
