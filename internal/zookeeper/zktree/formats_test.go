package zktree

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/pin"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"topic":             pin.JSON[topicNode](),
		"partition's state": pin.JSON[stateNode](),
		"config":            pin.JSON[configNode](),
		"ACLs":              pin.JSON[aclNode](),
		"token":             pin.JSON[tokenNode](),
		"producer ids":      pin.JSON[producerNode](),
		"controller":        pin.JSON[Controller](),
		"migration":         pin.JSON[Migration](),
		"broker":            pin.JSON[Broker](),
	})
}
