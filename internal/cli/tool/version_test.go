package tool

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestVersionLine(t *testing.T) {
	f := func(commit string, modified bool, want string) {
		t.Helper()
		want = "highwater, compatible with Apache Kafka " + kafka.Release + ", release v" + Version + want
		if got := versionLine(commit, modified); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("", false, "") // built without the checkout's history
	f("0123abcd", false, ", commit 0123abcd")
	f("0123abcd", true, ", commit 0123abcd with changes")
}

func TestChartVersion(t *testing.T) {
	chart, err := os.ReadFile("../../../deploy/helm/Chart.yaml")
	if want := "\nversion: " + Version + "\nappVersion: " + Version + "\n"; err != nil || !strings.Contains(string(chart), want) {
		t.Errorf("Chart.yaml lacks %q (%v)", want, err)
	}
}

func TestCommitOfModuleVersion(t *testing.T) {
	for version, want := range map[string]string{
		"v0.0.0-20261231120000-0123456789ab": "0123456789ab", "v0.4.1-0.20261231120000-0123456789ab": "0123456789ab", "v0.4.0": "", "(devel)": "",
	} {
		if got := commitOf(version); got != want {
			t.Errorf("%s: got %q, want %q", version, got, want)
		}
	}
}
