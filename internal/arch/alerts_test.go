package arch

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/alerttest"
)

// TestAlertsHaveCases only reads the cases. TestAlertCases in test/observe/metrics runs them.
func TestAlertsHaveCases(t *testing.T) {
	for _, f := range files(t) {
		if !strings.HasPrefix(f, "deploy/") || !strings.Contains(read(t, f), "alert: ") {
			continue
		}
		if path.Dir(f) != "deploy/prometheus" {
			t.Errorf("%s has an alert; move it to deploy/prometheus, where promtool can test it", f)
			continue
		}
		cases := alerttest.Cases(t, path.Base(f))
		for _, r := range alerttest.Rules(t, path.Base(f)) {
			if !slices.ContainsFunc(cases, r.FiresIn) {
				t.Errorf("%s: %s fires in no case of test/observe/metrics/testdata", f, r.Alert)
			}
			if !slices.ContainsFunc(cases, r.QuietIn) {
				t.Errorf("%s: no healthy case of test/observe/metrics/testdata has all metrics of %s", f, r.Alert)
			}
		}
	}
}
