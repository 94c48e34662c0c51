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

// TestUpgradeWithLargeRecords checks that adopting a position fits into the start of a session.
func TestUpgradeWithLargeRecords(t *testing.T) {
	for _, downstream := range []kafka.Offset{-1, 19999} { // from Kafka, and from an earlier release
		l, saved := &longLog{size: 500 << 10}, Position{Last: 19999, Next: 20000, Downstream: downstream, Run: 1}
		c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: l.between(0, 20000), Target: l.between(0, 20000), Writes: new(Writes)})
		equal(t, err, nil)
		equal(t, []int64{c.Next, c.Copy.own(), c.Copy.Complete}, []int64{20000, 0, 0})
		if l.bytesRead > 100<<20 {
			t.Errorf("read %d MiB", l.bytesRead>>20)
		}
	}
}
