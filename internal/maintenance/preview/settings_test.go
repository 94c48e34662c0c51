package preview

import (
	"strings"
	"testing"
)

func TestSettingsThatDeleteSooner(t *testing.T) {
	f := func(policy, key, from, to, want string) {
		t.Helper()
		with := func(value string) Settings {
			return Settings{"cleanup.policy": policy, "retention.ms": "1000", "retention.bytes": "-1", key: value}
		}
		if got := Warnings(with(from), with(to)); len(got) != 1 || !got[0].Deletes || !strings.Contains(got[0].Text, want) {
			t.Errorf("a smaller %s: %v", key, got)
		}
		if got := Warnings(with(to), with(from)); got != nil {
			t.Errorf("a larger %s: %v", key, got)
		}
	}
	f("delete", "segment.ms", "604800000", "1000", "beyond the retention")
	f("delete", "segment.bytes", "9000000", "2000000", "beyond the retention")
	f("compact", "segment.ms", "604800000", "1000", "Compaction may delete")
	f("compact", "max.compaction.lag.ms", "604800000", "1000", "Compaction may delete")
	f("compact", "min.cleanable.dirty.ratio", "0.5", "0.01", "Compaction may delete")
}
