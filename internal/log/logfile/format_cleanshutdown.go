package logfile

import (
	"encoding/json"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// The file .kafka_cleanshutdown marks a log directory closed cleanly. It contains the epoch of the
// broker that closed it, as JSON, which proves to the controller that the broker hasn't lost any
// data (KIP-966). Older versions of Kafka leave the file empty or write something else, in which
// case only its existence matters.

// MaxCleanShutdownSize limits the size of a mark that is read.
const MaxCleanShutdownSize = 1 << 16

// EncodeCleanShutdown returns the content of a clean-shutdown mark.
func EncodeCleanShutdown(epoch kafka.BrokerEpoch) []byte {
	return fmt.Appendf(nil, `{"version":0,"brokerEpoch":%d}`, epoch)
}

// DecodeCleanShutdown returns the epoch, or -1 if the content has a different format.
func DecodeCleanShutdown(b []byte) kafka.BrokerEpoch {
	var v struct {
		Version     int
		BrokerEpoch int64
	}
	v.BrokerEpoch = -1
	if json.Unmarshal(b, &v) != nil || v.Version != 0 {
		return -1
	}
	return kafka.BrokerEpoch(v.BrokerEpoch)
}
