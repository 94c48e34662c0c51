package dirhealth

import (
	"maps"
	"os"
	"regexp"
	"testing"
	"time"
)

func TestManualHasTheThresholds(t *testing.T) {
	want := map[string]time.Duration{
		"PostponeWorkAfter":      PostponeWorkAfter,
		"RefuseLargeWritesAfter": RefuseLargeWritesAfter,
		"PostponeChangesAfter":   PostponeChangesAfter,
		"slowWritesAfter":        slowWritesAfter,
		"hangsAfter":             hangsAfter,
		"holdsUpMetadataAfter":   holdsUpMetadataAfter,
		"hangsUnderLoadAfter":    hangsUnderLoadAfter,
		"refuseClientsAfter":     refuseClientsAfter,
		"refuseAgainAfter":       refuseAgainAfter,
		"TellDoctorAfter":        TellDoctorAfter,
		"StuckAfter":             StuckAfter,
	}
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile("(?m)^\\| (\\d+) (m?s) \\|.*\\| `(\\w+)` \\|$")
	got := map[string]time.Duration{}
	for _, m := range row.FindAllStringSubmatch(string(page), -1) {
		if got[m[3]], err = time.ParseDuration(m[1] + m[2]); err != nil {
			t.Fatal(err)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("the page has %v, but the code has %v", got, want)
	}
}
