package console

import (
	"strings"
	"testing"
)

func TestSettingsThatDeleteSooner(t *testing.T) {
	f := func(policy, key, from, to, want string) {
		t.Helper()
		with := func(value string) topicSettings {
			return topicSettings{"cleanup.policy": policy, "retention.ms": "1000", "retention.bytes": "-1", key: value}
		}
		if got := strings.Join(settingWarnings(with(from), with(to)), " "); !strings.Contains(got, want) {
			t.Errorf("a smaller %s: %q", key, got)
		}
		if got := settingWarnings(with(to), with(from)); got != nil {
			t.Errorf("a larger %s: %q", key, got)
		}
	}
	f("delete", "segment.ms", "604800000", "1000", "beyond the retention")
	f("delete", "segment.bytes", "9000000", "2000000", "beyond the retention")
	f("compact", "segment.ms", "604800000", "1000", "Compaction may delete")
	f("compact", "max.compaction.lag.ms", "604800000", "1000", "Compaction may delete")
	f("compact", "min.cleanable.dirty.ratio", "0.5", "0.01", "Compaction may delete")
}
