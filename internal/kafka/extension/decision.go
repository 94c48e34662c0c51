package extension

import "github.com/highwater/highwater/internal/kafka"

// Decision is the content of LastDecision: a transaction whose markers the coordinator has written.
// It was the only transaction of its producer epoch.
type Decision struct {
	Producer   kafka.ProducerID
	Epoch      kafka.ProducerEpoch // of its records; its markers had the next one
	Committed  bool
	Partitions map[string][]int32 // by topic
}
