package standbyagent

import (
	"testing"

	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/standby"
)

func TestLateReadings(t *testing.T) {
	const text = "reading it takes too long" // release 0.6.0 sends and recognizes it
	sent := failedReading(cutlog.ErrLate)
	if sent.Error != text || !isLate(standby.LogReading{Error: text}) {
		t.Errorf("release 0.6.0 and this one disagree about %q", sent.Error)
	}
	if !isLate(standby.LogReading{Error: "other words", Code: sent.Code}) || isLate(standby.LogReading{Error: text, Code: standby.OtherError}) {
		t.Error("the code doesn't decide")
	}
}
