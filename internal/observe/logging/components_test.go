package logging

import (
	"log/slog"
	"strings"
	"testing"
)

// Operators have these names in their configs and log filters, so they don't follow the packages.
func TestReleasedNames(t *testing.T) {
	levels := NewLoggers(slog.LevelInfo).Levels()
	for name := range strings.FieldsSeq(`cli node audit server peer saslconf ops raftloop controllerloop uplink liveness
		storageloop fetchloop group coordloop txn shareloop mirror migration telemetry replica`) {
		if _, ok := levels["highwater."+name]; !ok {
			t.Errorf("the logger highwater.%s is gone", name)
		}
	}
}
