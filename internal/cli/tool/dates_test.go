package tool

import (
	"testing"
	"time"
)

func TestFormatDate(t *testing.T) {
	at := time.Date(2026, 3, 4, 15, 6, 7, 8e6, time.UTC)
	for pattern, want := range map[string]string{"yyyy-MM-dd HH:mm:ss:SSS": "2026-03-04 15:06:07:008", "EEE, d MMM yy 'at' h a": "Wed, 4 Mar 26 at 3 PM", "MMMM''": "March'"} {
		if got := FormatDate(pattern, at); got != want {
			t.Errorf("%s: %s, want %s", pattern, got, want)
		}
	}
	if err := CheckDateFormat("QQ"); err == nil || err.Error() != "Illegal pattern character 'Q'" {
		t.Error(err)
	}
}
