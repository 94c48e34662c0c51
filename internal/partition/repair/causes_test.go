package repair

import (
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCauses(t *testing.T) {
	// text is the one that release 0.6.0 sends and recognizes.
	f := func(c Cause, why, text string) {
		t.Helper()
		if why != text || !(Finding{Why: "broker 2: " + text}).Has(c) {
			t.Errorf("release 0.6.0 and this one disagree about %q", why)
		}
		var p kmsg.DescribeLogDirsResponseDirTopicPartition
		SetFindings(&p, []Finding{{Why: why}, {Why: "another reason"}})
		got := Findings(&p)
		got[0].Why, got[1].Why = "other words", why
		if !got[0].Has(c) || got[1].Has(c) {
			t.Errorf("the code doesn't decide about %q", why)
		}
	}
	f(NoSpace, syscall.ENOSPC.Error(), "no space left on device")
	f(BrokerStopped, ErrNotRunning.Error(), "it is not running")
	f(OutcomeUnknown, UnknownOutcome, "a transaction has ended within these offsets, and a skip commits it even if it was aborted")
}
