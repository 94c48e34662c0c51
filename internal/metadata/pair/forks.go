package pair

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// Fork is where a standby's copy of a partition ended when it was promoted.
type Fork struct {
	kafka.TopicIDPartition
	End       kafka.Offset      // UnknownEnd if the partition had no leader
	LastEpoch kafka.LeaderEpoch // of the record before End, or -1
	// SourceEnd is the source's last known high watermark, or -1.
	SourceEnd kafka.Offset
	Complete  int64 `json:",omitempty"` // when the copy was last complete, in milliseconds
	Aborted   int64 `json:",omitempty"` // open transactions
	// Unsettled means that some replicas had less than End, so an election may have lowered it.
	Unsettled bool `json:",omitempty"`
	// Exceeded is set in a rewind if the old primary may have had records beyond End. A compacted
	// log must then be emptied, even one that no longer has them.
	Exceeded bool `json:",omitempty"`
}

// Certain reports whether the promoted cluster has had all records below End.
func (f Fork) Certain() bool { return f.End != UnknownEnd && !f.Unsettled }

// UnknownEnd is above every offset, so only the epochs decide what belongs to the copy.
const UnknownEnd = math.MaxInt64

// List is a list of forks in the metadata.
type List string

const (
	// Receipt has the forks of this cluster's last promotion, while it stays the primary.
	Receipt List = Prefix + "receipt/"
	// Rewinds has the partitions that a standby must truncate to a fork before it copies them.
	Rewinds List = Prefix + "rewinds/"
)

// pieceBytes is below the 32,767 bytes that a config's value may have.
const pieceBytes = 30000

func (l List) key(piece int) string { return string(l) + strconv.Itoa(piece) }

// Read decodes the list. Don't call it for each partition.
func (l List) Read(img *metadata.Image) (forks []Fork) {
	var b []byte
	for i := 0; img.Config(Resource) != nil; i++ {
		text, ok := img.ConfigValue(Resource, l.key(i))
		if !ok {
			break
		}
		b = append(b, text...)
	}
	if b == nil || json.Unmarshal(b, &forks) != nil {
		return nil
	}
	return forks
}

// Write returns the records that replace the list.
func (l List) Write(img *metadata.Image, forks []Fork) (out []*schema.ConfigRecord) {
	if len(forks) > 0 {
		b, _ := json.Marshal(forks) // never fails for plain values, and is ASCII
		for piece := range slices.Chunk(b, pieceBytes) {
			out = append(out, set(l.key(len(out)), new(string(piece))))
		}
	}
	for {
		key := l.key(len(out))
		if _, ok := img.ConfigValue(Resource, key); !ok {
			return out
		}
		out = append(out, set(key, nil))
	}
}

// Forks has forks by partition.
type Forks map[kafka.TopicIDPartition]Fork

// Index returns nil for an empty list.
func Index(list []Fork) Forks {
	if len(list) == 0 {
		return nil
	}
	forks := make(Forks, len(list))
	for _, f := range list {
		forks[f.TopicIDPartition] = f
	}
	return forks
}

// Of returns a partition's fork. One that the standby didn't have forks at its beginning.
func (f Forks) Of(topic kafka.TopicID, partition int32) Fork {
	id := kafka.TopicIDPartition{TopicID: topic, Partition: partition}
	if fork, ok := f[id]; ok {
		return fork
	}
	return Fork{TopicIDPartition: id, LastEpoch: kafka.NoLeaderEpoch}
}

// Inherited reports whether a coordinator's record about a key is known to be from before the
// promotion. t is the coordinator's topic, and at the record's offset.
func (f Forks) Inherited(t *metadata.Topic, key string, at kafka.Offset) bool {
	if t == nil {
		return false
	}
	end := f.Of(t.ID, kafka.CoordinatorPartition(key, int32(t.Len()))).End
	return at < end && end != UnknownEnd
}
