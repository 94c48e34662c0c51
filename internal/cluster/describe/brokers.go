package describe

import (
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Broker is a broker's address on one listener.
type Broker struct {
	ID      kafka.BrokerID
	Address string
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
