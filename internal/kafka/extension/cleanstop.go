package extension

import "github.com/highwater/highwater/internal/kafka"

// CleanStop is the value of CleanStopExcept. A broker sends it if its shutdown was clean, but some
// logs have lost records since. Kafka's own field then says that it has crashed, because other
// controllers can't make exceptions.
type CleanStop struct {
	Epoch kafka.BrokerEpoch `json:"epoch"`
	// Except has the partitions whose logs have vanished or end early, by topic.
	Except map[string][]int32 `json:"except"`
}
