package serve

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// The tool and its page must both put the election before the start of empty brokers.
func TestStepsAfterQuorumRecover(t *testing.T) {
	page, err := os.ReadFile("../../../docs/fix/quorum-loss.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## With controllers of Apache Kafka\n")
	for name, rest := range map[string]string{"tool": afterQuorumRecover, "page": section} {
		for _, step := range []string{
			"only the brokers that still have their data",
			"process.roles=controller",
			"--election-type unclean --all-topic-partitions",
			"Only then start the brokers with empty disks",
		} {
			var ok bool
			if _, rest, ok = strings.Cut(rest, step); !ok {
				t.Fatalf("%s: %q is missing or comes too early", name, step)
			}
		}
	}
}

func TestUnknownLockIsNotFree(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink(".lock", dir+"/.lock"); err != nil { // not even root can open it
		t.Fatal(err)
	}
	if status, _, errs := tooltest.Call(t, RunQuorumRecover, dir); status == 0 || !strings.Contains(errs, "may be in use") {
		t.Errorf("status %d: %s", status, errs)
	}
}
