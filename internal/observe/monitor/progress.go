package monitor

import "github.com/highwater/highwater/internal/cluster/lifecycle"

// Progress says how far a broker's start has come. It is zero without the broker role.
type Progress struct {
	State                            lifecycle.State
	LogsToRecover, SegmentsToRecover int64
}
