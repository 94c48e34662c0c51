package balance

// Backlog is what a broker says about its replica of a tiered partition.
type Backlog struct {
	Bytes int64 `json:"bytes"` // that are not uploaded yet
	// Only is set if a new replica copies only those: follower.fetch.last.tiered.offset.enable.
	Only bool `json:"only"`
}

// Skipped returns how many of the replica's bytes a new one doesn't copy.
func (b Backlog) Skipped(size int64) int64 {
	if !b.Only {
		return 0
	}
	return max(size-b.Bytes, 0)
}
