package node

import (
	"context"
	"testing"
	"testing/synctest"
)

// The revival is in a call to a disk that hangs. When that returns, it must not go on.
func TestStopLeavesHangingRevival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := revivals{cancel: cancel, done: make(chan struct{})}
		r.stop()
		if awaitOutcome(ctx, "the next step", func() bool { return true }) == nil {
			t.Error("the revival goes on after the stop")
		}
	})
}
