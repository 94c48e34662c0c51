package tieredmsg

import "github.com/highwater/highwater/internal/kafka"

// Resume asks a broker about its replica of a partition, and may give it an order. Its JSON form is
// part of the protocol.
type Resume struct {
	TopicID     kafka.TopicID     `json:"topicId"`
	Partition   int32             `json:"partition"`
	LeaderEpoch kafka.LeaderEpoch `json:"leaderEpoch"` // the partition's current one
	After       *ResumePoint      `json:"after,omitempty"`
}

// ResumePoint describes the uploaded records that a log without records should begin with.
type ResumePoint struct {
	Start     kafka.Offset      `json:"start"` // Last + 1 if none of them should be read
	Last      kafka.Offset      `json:"last"`
	LastEpoch kafka.LeaderEpoch `json:"lastEpoch"`
}

// Resumption answers a Resume. Without Done or Error, an order must be repeated.
type Resumption struct {
	Start kafka.Offset `json:"start"` // of the replica's log; both are 0 without one
	End   kafka.Offset `json:"end"`
	Held  bool         `json:"held,omitempty"` // it leads, and takes no writes because the uploads go on after End
	Done  bool         `json:"done,omitempty"`
	Error string       `json:"error,omitempty"`
}
