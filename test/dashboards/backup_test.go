//go:build integration

package dashboards

import (
	"os/exec"
	"testing"
)

// TestBackupAlerts uses invented series. The tests of cli/backups check that a backup has them.
func TestBackupAlerts(t *testing.T) {
	if out, err := exec.Command("promtool", "test", "rules", "testdata/backup-alerts.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
