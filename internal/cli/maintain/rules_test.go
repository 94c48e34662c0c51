package maintain

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
)

func TestDoctorListsTopicsThatBreakRules(t *testing.T) {
	v := clitest.Start(t, "highwater.topic.rules.exempt=test-")
	v.Create("endless", "retention.ms=-1")
	v.Create("short", "retention.ms=1000")
	v.Create("table", "cleanup.policy=compact")
	v.Create("test-endless", "retention.ms=-1")
	v.Expect("Completed", admin.RunConfigs, "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "highwater.topic.rules.max.retention.ms=5000")
	out := v.Await("Topics that break highwater.topic.rules.max.retention.ms=5000: endless\n", RunDoctor)
	if !strings.Contains(out, "All replicas and controllers are in sync") || strings.Contains(out, "doesn't enforce") {
		t.Error(out)
	}
}
