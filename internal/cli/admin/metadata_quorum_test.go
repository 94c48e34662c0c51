package admin

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
)

// add-controller assumes controller.listener.names in the same cases as a node.
func TestNewVoterAssumesListener(t *testing.T) {
	file := tooltest.DynamicConfig(t)
	tooltest.Call(t, serve.RunStorage, "format", "--no-initial-controllers", "-c", file, "-t", "first-cluster-AAAAAAAA")
	read := func(roles, listeners string) (*newVoter, error) {
		return readNewVoter([]client.Property{
			{Key: "node.id", Value: "1"},
			{Key: "process.roles", Value: roles},
			{Key: "listeners", Value: listeners},
			{Key: "log.dirs", Value: strings.TrimSuffix(file, "server.properties") + "data"},
		})
	}
	if v, err := read("controller", "QUORUM://a:9093"); err != nil || len(v.endpoints) != 1 || v.endpoints[0].Listener != "QUORUM" {
		t.Errorf("with one listener: %+v, %v", v, err)
	}
	if _, err := read("broker,controller", "A://a:9092,B://a:9093"); err == nil || !strings.Contains(err.Error(), "controller.listener.names was not found") {
		t.Errorf("with a choice of listeners: %v", err)
	}
}
