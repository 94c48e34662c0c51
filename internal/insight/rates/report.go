package rates

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
)

// Report has the partitions with traffic.
type Report map[kafka.TopicIDPartition]Served

// Served is the traffic of a partition on one broker, or on several.
type Served struct {
	In, Out int64         // bytes
	During  time.Duration // up to now
}

// shortest keeps the first batch of a new partition from looking like a flood.
const shortest = 10 * time.Second

// PerSecond returns the rates. It rounds up, so that 0 means no traffic at all.
func (s Served) PerSecond() (in, out int64) {
	seconds := max(s.During, shortest).Seconds()
	return int64(math.Ceil(float64(s.In) / seconds)), int64(math.Ceil(float64(s.Out) / seconds))
}

// Add adds the report of another broker.
func (r Report) Add(other Report) {
	for p, s := range other {
		sum := r[p]
		r[p] = Served{In: sum.In + s.In, Out: sum.Out + s.Out, During: max(sum.During, s.During)}
	}
}

// format is the first byte of an encoded report. It also keeps an empty report from being absent.
const format = 0

// Encode returns the value of extension.Traffic. After the format, each topic has its id and the
// number of its partitions. Each of those has its number, In, Out, and During in milliseconds. All
// numbers are unsigned varints.
func (r Report) Encode() []byte {
	byTopic := map[kafka.TopicID][]int32{}
	for p := range r {
		byTopic[p.TopicID] = append(byTopic[p.TopicID], p.Partition)
	}
	b := []byte{format}
	for id, partitions := range byTopic {
		b = binary.AppendUvarint(append(b, id[:]...), uint64(len(partitions)))
		for _, n := range partitions {
			s := r[kafka.TopicIDPartition{TopicID: id, Partition: n}]
			for _, number := range [...]int64{int64(n), s.In, s.Out, s.During.Milliseconds()} {
				b = binary.AppendUvarint(b, uint64(number))
			}
		}
	}
	return b
}

// Decode returns nil if b is empty or malformed, or has a later format.
func Decode(b []byte) Report {
	if len(b) == 0 || b[0] != format {
		return nil
	}
	b = b[1:]
	ok := true
	next := func(limit uint64) int64 {
		number, size := binary.Uvarint(b)
		if size <= 0 || number > limit {
			ok = false
			return 0
		}
		b = b[size:]
		return int64(number)
	}
	const maxBytes = 1 << 50 // so that sums can't overflow
	r := Report{}
	for ok && len(b) > 0 {
		var id kafka.TopicID
		b = b[copy(id[:], b):]
		for n := next(math.MaxInt32); ok && n > 0; n-- {
			p := kafka.TopicIDPartition{TopicID: id, Partition: int32(next(math.MaxInt32))}
			r[p] = Served{In: next(maxBytes), Out: next(maxBytes), During: duration.Millis(next(math.MaxInt32))}
		}
	}
	if !ok {
		return nil
	}
	return r
}
