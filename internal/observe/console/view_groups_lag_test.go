package console

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/insight/lag"
)

func TestOverviewNamesLossesFirst(t *testing.T) {
	report := &lag.Report{Groups: []lag.Group{
		{Name: "fine", Cause: lag.None},
		{Name: "expiring", Cause: lag.NoMembers, Amount: lag.Amount{Seconds: 60, ExpiresIn: new(int64(0)), Missed: 5}},
		{Name: "skipped", Cause: lag.None, Amount: lag.Amount{Missed: 1}},
	}}
	for _, name := range []string{"a", "b", "c"} {
		report.Groups = append(report.Groups, lag.Group{Name: name, Cause: lag.Stuck, Amount: lag.Amount{Seconds: 155, ExpiresIn: new(int64(7 * 86400))}})
	}
	report.Sort()
	page := laggingOf(report)
	var names []string
	for _, g := range page.Groups {
		names = append(names, g.Name)
	}
	if !slices.Equal(names, []string{"expiring", "a", "b"}) || page.Total != 5 || !slices.Equal(page.AlsoMissed, []string{"skipped"}) {
		t.Errorf("it explains %v of %d groups, and names %v", names, page.Total, page.AlsoMissed)
	}
}
