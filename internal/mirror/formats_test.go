package mirror

import (
	"bytes"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/pin"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"position's key": pin.JSON[sourcePartition](),
		"position": pin.Codec[Position]{
			Encode:    func(p Position) []byte { return joinRecord(p.Record(nil)) },
			Decode:    func(b []byte) (Position, error) { return ParsePosition(splitRecord(b)) },
			MakeValid: func(p *Position) { p.Last, p.Next, p.Run, p.Copy.Ranges[0].Kind = 100, 102, 3, Early },
		}.Format(),
		"checkpoint": pin.Codec[Checkpoint]{
			Encode:    func(c Checkpoint) []byte { return joinRecord(c.Record()) },
			Decode:    func(b []byte) (Checkpoint, error) { return pin.OK(ParseCheckpoint(splitRecord(b))) },
			NotStored: []string{".Written"},
		}.Format(),
		"followed configs": pin.Codec[[]string]{
			Encode: func(keys []string) []byte { return joinRecord(FollowedRecord("A.t", keys)) },
			Decode: func(b []byte) ([]string, error) {
				_, keys, ok := ParseFollowed(splitRecord(b))
				return pin.OK(keys, ok)
			},
		}.Format(),
		"sync": pin.Codec[Sync]{
			Encode: func(s Sync) []byte { return joinRecord(SyncRecord(kafka.TopicPartition{Topic: "t", Partition: 3}, s)) },
			Decode: func(b []byte) (Sync, error) {
				_, s, ok := ParseSync(splitRecord(b))
				return pin.OK(s, ok)
			},
			MakeValid: func(s *Sync) { s.Run = 3 },
		}.Format(),
	})
}

var betweenParts = []byte(" | ")

func joinRecord(r Record) []byte { return bytes.Join([][]byte{r.Key, r.Value, r.Extra}, betweenParts) }

func splitRecord(b []byte) Record {
	parts := bytes.Split(b, betweenParts)
	return Record{parts[0], parts[1], parts[2]}
}
