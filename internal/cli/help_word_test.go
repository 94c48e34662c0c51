package cli

import (
	"strings"
	"testing"
)

func TestAsksForHelp(t *testing.T) {
	for line, want := range map[string]bool{
		"-h": true, "stop -h": true, "stop 3 --help": true,
		"": false, "-h host:9092": false, "stop 3 -h host:9092": false, "stop 3 -h": false, "-- --help": false,
	} {
		if got := asksForHelp(strings.Fields(line)); got != want {
			t.Errorf("%q: got %v", line, got)
		}
	}
}
