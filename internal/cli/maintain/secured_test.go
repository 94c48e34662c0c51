package maintain

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
)

// TestMaintenanceNamesMissingACLs grants one operation after another.
func TestMaintenanceNamesMissingACLs(t *testing.T) {
	v := clitest.StartSecured(t)
	allow := func(what string) {
		v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation "+what, "Adding")
	}
	v.Until("ops", RunSafe, "stop 1", "needs Describe on the cluster")
	allow("Describe --cluster")
	if out := v.Until("ops", RunDrain, "1 --yes", "needs AlterConfigs on the cluster"); strings.Contains(out, "Moves") {
		t.Error(out)
	}
	v.Until("ops", RunMetadataBackup, "1", "lacks the permission AlterConfigs")
	v.Until("admin", RunMetadataBackup, "1", ".checkpoint\nBackup: none")
	v.Until("admin", admin.RunTopics, "--create --topic t", "Created")
	v.Until("ops", RunSafe, "stop 1", "describe topic t: Topic authorization failed; the user needs Describe and")
	allow("Describe --topic t")
	v.Until("ops", RunSafe, "stop 1", "needs DescribeConfigs on all topics")
	allow("DescribeConfigs --topic t")
	allow("DescribeConfigs --cluster")
	v.Until("ops", RunRoll, "--restart {id} --force --dry-run", "the user needs Alter on the cluster")
	allow("Alter --cluster")
	v.Until("ops", RunRoll, "--restart {id} --force --dry-run", "Nothing was changed")
}

func TestRollWarnsAboutCurrentNode(t *testing.T) {
	v := clitest.Start(t)
	_, out := v.Run(t.Context(), RunRoll, nil, "--yes", "--force", "--restart", "exit {id}")
	if !strings.Contains(out, "Node 1 may be down") {
		t.Error(out)
	}
}

func TestMaintenanceTimeout(t *testing.T) {
	v := clitest.Start(t)
	_, out := v.Run(t.Context(), func(e *tool.Env) int {
		return runMaintenance(e, func(m *maintenance) error {
			if err := errors.Join(m.parseArgs(""), m.connect()); err != nil {
				return err
			}
			_, err := m.Admin.AnyWithin("describeCluster", 0, kmsg.NewPtrDescribeClusterRequest())
			return err
		})
	}, nil)
	if !strings.HasSuffix(out, ": no answer within 0s\n") {
		t.Error(out)
	}
}
