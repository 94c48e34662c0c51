package node

import "github.com/highwater/highwater/internal/cluster/lifecycle"

// Progress says how far a broker's start has come. It is zero without the broker role.
type Progress struct {
	State                            lifecycle.State
	LogsToRecover, SegmentsToRecover int64
}

func progressOf(b *brokerSide, dirs *logDirs) (p Progress) {
	if b == nil {
		return p
	}
	p.State, _ = b.uplink.State()
	for _, d := range dirs.forPartitions() {
		p.LogsToRecover += d.LogsToRecover.Load()
		p.SegmentsToRecover += d.SegmentsToRecover.Load()
	}
	return p
}
