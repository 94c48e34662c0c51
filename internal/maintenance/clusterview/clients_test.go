package clusterview

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestKafkaIsNotTakenForABrokerWithoutClients(t *testing.T) {
	if _, err := clientsReport(kmsg.NewPtrDescribeClusterResponse()); err != errNoClients {
		t.Error(err)
	}
}
