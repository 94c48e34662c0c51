package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// ShareStates sends requests to the share coordinators, which store the state of share groups'
// partitions. It splits a request by coordinator, creates their topic, and retries while a
// coordinator is unavailable.
//
// No method blocks. Each calls done exactly once, from any goroutine and possibly before it
// returns. done must not block. A response has the request's topics and partitions in the same
// order, and reports every failure as the error code of a partition.
type ShareStates interface {
	Initialize(req *kmsg.InitializeShareGroupStateRequest, done func(*kmsg.InitializeShareGroupStateResponse))
	ReadSummary(req *kmsg.ReadShareGroupStateSummaryRequest, done func(*kmsg.ReadShareGroupStateSummaryResponse))
	Delete(req *kmsg.DeleteShareGroupStateRequest, done func(*kmsg.DeleteShareGroupStateResponse))
	// EndOffsets asks the partitions' leaders for their high watermarks. offsets and errs have one
	// entry per partition. The errors are kerr values.
	EndOffsets(partitions []kafka.TopicPartition, done func(offsets []kafka.Offset, errs []error))
}
