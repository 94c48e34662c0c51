package admin

import (
	"testing"

	"github.com/highwater/highwater/internal/client"
)

// A controller describes only its own configuration, whichever one is active.
func TestNodeOfControllersConfig(t *testing.T) {
	tool := configsTool{admin: &client.Admin{OnControllers: true}}
	if got := tool.resourceNode(entityBrokers, "2"); got != 2 {
		t.Errorf("asks node %d", got)
	}
}
