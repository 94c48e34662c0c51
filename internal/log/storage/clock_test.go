package storage

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs/memfs"
)

// flush.ms must not wait for a clock that was set back.
func TestFlushAfterClockStep(t *testing.T) {
	c := DefaultConfig()
	c.FlushInterval = time.Second
	_, l := faultLog(t, memfs.New(), c)
	now := time.UnixMilli(1_700_000_000_000)
	must(t, l.FlushAt(now))
	numbered(t, l, 1)
	if l.FlushDue(now.Add(time.Millisecond)) || !l.FlushDue(now.Add(-time.Hour)) {
		t.Error("the flush is due too early, or not after a step back")
	}
}

// Only a time with a monotonic reading is safe from steps of the wall clock. Round removes it.
func TestRemovalsUseTheMonotonicClock(t *testing.T) {
	_, l := faultLog(t, memfs.New(), compactedConfig())
	numbered(t, l, 20)
	_, err := clean(t, l, time.Now(), nil)
	must(t, err)
	if due := l.removals.files[0].Due; due == due.Round(0) { //nolint:staticcheck // Equal ignores the reading
		t.Errorf("the removal is due at %v", due)
	}
}
