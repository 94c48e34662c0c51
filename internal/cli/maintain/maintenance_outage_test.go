package maintain

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func TestPermitAcceptsOutages(t *testing.T) {
	a := safety.Reason{Kind: safety.Offline, Partition: "a-0", Text: "a-0 goes"}
	b := safety.Reason{Kind: safety.NoWrites, Partition: "b-0", Text: "b-0 stops"}
	f := func(args string, permitted bool, want string, reasons ...safety.Reason) {
		t.Helper()
		var out strings.Builder
		m := newMaintenance(&tool.Env{Args: strings.Fields(args), Stdout: &out})
		m.addChangeOptions("")
		m.addOutageOption()
		if err := m.Parse(); err != nil {
			t.Fatal(err)
		}
		err := m.permit("stop", safety.Verdict{Reasons: reasons})
		if (err == nil) != permitted || !strings.Contains(out.String(), want) || len(m.change.Reasons) != len(reasons) {
			t.Errorf("%s: %v, %v:\n%s", args, err, m.change.Reasons, &out)
		}
		out.Reset()
		if permitted && (m.permit(continueStep, safety.Verdict{Reasons: reasons}) != nil || out.Len() > 0) {
			t.Errorf("%s: the next step says %s", args, &out)
		}
	}
	f("", false, "accept the outage of a, b with --accept-outage", a, b)
	f("--accept-outage a", false, "accept the outage of b with --accept-outage", a, b)
	f("--accept-outage a --accept-outage b", true, "to stop:\n  a-0 goes\n  b-0 stops\n", a, b)
	f("--accept-outage a", false, "accept the consequences with --force", a, b, safety.Reason{Kind: safety.NoQuorum})
}

func TestMergeRackRisks(t *testing.T) {
	got := mergeRackRisks([]safety.Verdict{
		{RackRisks: []safety.RackRisk{{Rack: "b", Quorum: true, NoWrites: []string{"t-0", "t-1"}}}},
		{RackRisks: []safety.RackRisk{{Rack: "a", Quorum: true}, {Rack: "b", Offline: []string{"t-0"}, NoWrites: []string{"t-1"}}}},
	})
	if want := "[{a [] true [] []} {b [] true [t-0] [t-1]}]"; fmt.Sprint(got.RackRisks) != want {
		t.Errorf("got %v, want %s", got.RackRisks, want)
	}
}
