package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

func TestDescribeClusterWithoutQuorum(t *testing.T) {
	w := newWorld(t)
	f := func(image func() *metadata.Image, want string) {
		t.Helper()
		c := &Controller{Image: image, Leader: func() kafka.BrokerID { return kafka.NoBroker }}
		if got := errorCodes(w.route(c.Routes(nil), kmsg.DescribeCluster, `{"EndpointType":2}`)); got != want {
			t.Errorf("error code %s, want %s", got, want)
		}
	}
	f(metadata.Empty, "35")
	f(w.Image, "0")
}
