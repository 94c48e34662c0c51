package dev

import (
	"strings"
	"testing"
	"time"
)

func TestCheckRecords(t *testing.T) {
	acked := []labAck{{number: 0, offset: 0}, {number: 1, offset: 1}, {number: 2, offset: 2}}
	f := func(want string, records map[int64]int64) {
		t.Helper()
		err := checkRecords(acked, records)
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("%v: %v, want %q", records, err, want)
		}
	}
	f("", map[int64]int64{0: 0, 1: 1, 2: 2})
	f("record 2 was acknowledged at offset 2, but is missing", map[int64]int64{0: 0, 1: 1})
	f("record 1 is in the log twice, at offsets 1 and 2", map[int64]int64{0: 0, 1: 1, 2: 1, 3: 2})
	f("record 1 was acknowledged at offset 1, but is at offset 2", map[int64]int64{0: 0, 1: 2, 2: 1})
	f("no record at offset 1", map[int64]int64{0: 0, 2: 2, 3: 1})
	f("3 records were acknowledged, but the log has 4", map[int64]int64{0: 0, 1: 1, 2: 2, 3: 3})
}

func TestLongestPause(t *testing.T) {
	begin := time.Now()
	var acked []labAck
	for _, at := range []time.Duration{-900, -1, 2, 150, 151, 160} {
		acked = append(acked, labAck{at: begin.Add(at * time.Millisecond)})
	}
	if got := longestPause(acked, begin); got != 148*time.Millisecond {
		t.Errorf("the longest pause after the kill is %v, want 148ms", got)
	}
}
