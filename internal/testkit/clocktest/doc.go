// Package clocktest builds times as time.Now returns them, with a wall clock and a monotonic
// reading. A test can then set the wall clock while the monotonic one goes on, as an administrator,
// NTP or a suspended machine does.
package clocktest
