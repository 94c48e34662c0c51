package pair

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Deletion is a log start of the source that a copy has not followed yet.
type Deletion struct {
	Start kafka.Offset `json:"Start"`
	// Epoch is that of the record before Start. The log may be truncated, and get other records at
	// these offsets.
	Epoch kafka.LeaderEpoch `json:"Epoch"`
	// Heard is a time of the source by which it had deleted the records. It is 0 once a change of
	// roles has decided that they must go.
	Heard int64 `json:"Heard,omitempty"`
}

// Held has the deletions of one partition, with ascending starts.
type Held struct {
	kafka.TopicIDPartition
	Deletions []Deletion `json:"Deletions"`
}

// HeldDeletions decodes the list Deletions. Don't call it for each partition.
func HeldDeletions(img *metadata.Image) map[kafka.TopicIDPartition][]Deletion {
	var list []Held
	if !Deletions.Decode(img, &list) {
		return nil
	}
	all := make(map[kafka.TopicIDPartition][]Deletion, len(list))
	for _, h := range list {
		all[h.TopicIDPartition] = h.Deletions
	}
	return all
}
