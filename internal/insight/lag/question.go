package lag

import (
	"net/netip"

	"github.com/highwater/highwater/internal/kafka"
)

// MaxQuestionBytes limits the JSON of a Question.
const MaxQuestionBytes = 4 << 20

// Question goes from one broker to another. Each part is optional.
type Question struct {
	Probes    []Probe  `json:",omitempty"`
	Clients   []string `json:",omitempty"` // ids whose fetches matter
	Producers []int64  `json:",omitempty"` // whose transactional ids are wanted
	Starts    Starts   `json:",omitempty"` // commits below them need a review
}

// Probe asks a leader what follows an offset.
type Probe struct {
	Topic      string
	Partition  int32        `json:",omitempty"`
	Offset     kafka.Offset `json:",omitempty"`
	ShareGroup string       `json:",omitempty"`
	// Without an Offset, Since may ask for the records that have arrived from a timestamp on.
	Since int64 `json:",omitempty"`
}

// Starts has log start offsets by topic and partition.
type Starts map[string]map[int32]kafka.Offset

// Set notes a partition's log start offset.
func (s Starts) Set(topic string, partition int32, start kafka.Offset) {
	if s[topic] == nil {
		s[topic] = map[int32]kafka.Offset{}
	}
	s[topic][partition] = start
}

// Answer answers a Question.
type Answer struct {
	Logs                []*Log           `json:",omitempty"` // for each probe; nil unless this broker leads
	Fetching, Throttled []Reader         `json:",omitempty"`
	TransactionalIDs    map[int64]string `json:",omitempty"`
}

// Reader is a client that fetches from a topic.
type Reader struct {
	Topic, ClientID string
	Host            netip.Addr
}
