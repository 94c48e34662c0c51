package controller

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/schema"
)

const (
	// restoredEpochMargin is how far a leader epoch is raised above that of a restored log. Other
	// replicas may have later epochs, and using one again would hide where they diverge. The value
	// is a guess.
	restoredEpochMargin = 1000
	// maxRestoredEpoch keeps a damaged log from using up the epochs.
	maxRestoredEpoch = math.MaxInt32 / 2
)

// epochAboveLog returns the leader epoch for a partition whose leader reports a log that is newer
// than the metadata; see replica/newer_log.go. ok is false if the epoch stays.
func epochAboveLog(q *kmsg.AlterPartitionRequestTopicPartition, current kafka.LeaderEpoch) (epoch kafka.LeaderEpoch, ok bool) {
	var inLog kafka.LeaderEpoch
	if !extension.LogEpoch.GetJSON(&q.UnknownTags, &inLog) || inLog < max(current, 1) || inLog > maxRestoredEpoch {
		return current, false
	}
	return inLog + restoredEpochMargin, true
}

// withEpoch returns the record that changes only a partition's epochs.
func (c *Controller) withEpoch(id kafka.TopicIDPartition, epoch kafka.LeaderEpoch) Record {
	img := c.Image()
	q, _ := img.TopicByID(id.TopicID).Partition(id.Partition)
	record := c.partitionRecord(id.TopicID, id.Partition, q.Replicas, q.Replicas)
	r := record.Message.(*schema.PartitionRecord)
	r.ISR, r.AddingReplicas, r.RemovingReplicas = kafka.Int32s(q.ISR), kafka.Int32s(q.Adding), kafka.Int32s(q.Removing)
	r.Leader, r.LeaderRecoveryState, r.LeaderEpoch, r.PartitionEpoch = int32(q.Leader), int8(q.Recovery), int32(epoch), int32(q.PartitionEpoch)+1
	for i := range r.Directories {
		r.Directories[i] = q.Directory(q.Replicas[i])
	}
	if img.ELREnabled() {
		r.EligibleLeaderReplicas, r.LastKnownELR = kafka.Int32s(q.ELR), kafka.Int32s(q.LastKnownELR)
	}
	return record
}
