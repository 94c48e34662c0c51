package kafka

import "github.com/highwater/highwater/internal/java"

// CoordinatorPartition returns the partition of an internal topic that stores a group or a
// transactional ID.
func CoordinatorPartition(name string, partitions int32) int32 {
	h := int64(java.Hash(name))
	if h == -1<<31 {
		return 0
	}
	return int32(max(h, -h) % int64(partitions))
}
