package describe

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Broker is a broker's address on one listener.
type Broker struct {
	ID      kafka.BrokerID
	Address string
}

// BrokersOf returns the brokers of a Metadata response, in its order.
func BrokersOf(m *kmsg.MetadataResponse) (all []Broker) {
	for _, b := range m.Brokers {
		all = append(all, Broker{ID: kafka.BrokerID(b.NodeID), Address: Address(b.Host, b.Port)})
	}
	return all
}

// Address returns host:port.
func Address(host string, port int32) string {
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return fmt.Sprintf("%s:%d", host, port)
}

// ErrDenied indicates that credentials or permissions are at fault, so the broker may well run.
var ErrDenied = errors.New("access is denied")
