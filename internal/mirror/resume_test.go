package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// longLog makes up its records. Each has its offset as its content and its timestamp.
type longLog struct {
	Reader
	size, bytesRead int
}

func (l *longLog) Read(from kafka.Offset) ([]Entry, kafka.Offset, error) {
	l.bytesRead += l.size
	return []Entry{{Offset: from, Content: uint64(from), Timestamp: from, Size: l.size}}, from + 1, nil
}

func (l *longLog) between(start, end kafka.Offset) *Log {
	return &Log{Reader: l, Start: start, Stable: end, End: end}
}

// TestLostPositionOfLongLog has logs whose starts differ, as they do with retention.
func TestLostPositionOfLongLog(t *testing.T) {
	f, l := flowOf(t, "B.exactly.once.source.support=enabled"), new(longLog)
	for _, start := range []kafka.Offset{0, 200001} {
		_, err := f.Resume(Start{Saved: NoPosition, Source: l.between(200000, 2000000), Target: l.between(start, 900000), Reset: 200000, Writes: new(Writes)})
		if !strings.Contains(fmt.Sprint(err), `{"offset":899999}`) {
			t.Errorf("the copy starts at %d: %v", start, err)
		}
	}
}
