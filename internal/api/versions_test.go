package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func TestImplementedVersionsExist(t *testing.T) {
	for key, version := range implemented {
		if a := schema.LookupAPI(key.Int16()); a == nil || version < a.Min || version > a.MaxUnstable {
			t.Errorf("the schemas have no version %d of %s", version, key.Name())
		}
	}
}

func TestOnlyImplementedVersionsAreServed(t *testing.T) {
	newest := implemented[kmsg.Heartbeat]
	defer func() { implemented[kmsg.Heartbeat] = newest }()
	implemented[kmsg.Heartbeat] = newest - 1 // as if the schema had got a version

	route := Route{kmsg.Heartbeat.Int16(), func(*rpc.Request) *rpc.Pending { return nil }}
	for _, unstable := range []bool{false, true} {
		if got := NewTable(BrokerListener, unstable, route).Lookup(route.Key).Max; got != newest-1 {
			t.Errorf("with unstable=%v, version %d is served", unstable, got)
		}
	}
}
