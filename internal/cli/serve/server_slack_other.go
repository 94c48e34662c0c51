//go:build !linux

package serve

// relaxTimers does nothing, because only Linux has a timer slack.
func relaxTimers() {}
