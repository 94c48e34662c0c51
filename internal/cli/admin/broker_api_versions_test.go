package admin

import (
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
)

func TestAPIVersionsOfUnreachableBroker(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "broker.session.timeout.ms=3600000")
	v.AddBroker(7).End()
	v.Expect("(id: 7 rack: null isFenced: false) -> ERROR: org.apache.kafka.common.errors.DisconnectException", RunBrokerAPIVersions)
}
