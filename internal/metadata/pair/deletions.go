package pair

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Deletion is a log start of the source that a copy has not followed yet.
type Deletion struct {
	// LogStartOffset is the source's. The copy deletes the records below it once no cut can need
	// them.
	LogStartOffset kafka.Offset `json:"Start"`
	// LastEpoch is the leader epoch of the last deleted record. The log may be truncated, and get
	// other records at these offsets. Those have a later epoch, and the deletion spares them.
	LastEpoch kafka.LeaderEpoch `json:"Epoch"`
	// ObservedAt is a time of the source by which it had deleted the records. A standby's leader
	// applies the deletion when CopyProgress.EarliestCut reaches that time. It is 0 once a change
	// of roles has decided that the records must go. Each leader of the new primary then deletes
	// them.
	ObservedAt int64 `json:"Heard,omitempty"`
}

// PartitionDeletions has the deletions of one partition, with ascending starts.
type PartitionDeletions struct {
	kafka.TopicIDPartition
	Deletions []Deletion `json:"Deletions"`
}

// HeldDeletions decodes the list Deletions. Don't call it for each partition.
func HeldDeletions(img *metadata.Image) map[kafka.TopicIDPartition][]Deletion {
	var list []PartitionDeletions
	if !Deletions.Decode(img, &list) {
		return nil
	}
	all := make(map[kafka.TopicIDPartition][]Deletion, len(list))
	for _, h := range list {
		all[h.TopicIDPartition] = h.Deletions
	}
	return all
}
