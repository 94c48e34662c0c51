// Package sharing serves the records of share groups on a broker. It keeps the members' share
// sessions, and connects each delivery.Partition to its replica and to the share coordinator.
//
// A share partition is loaded by the first fetch. It ends when this broker stops leading, when the
// coordinator fences it, or when the group's last session here ends. An operator can only reset the
// offsets of a group without members, so the next member loads the new ones.
//
// The package has no goroutines, and its clock is injected. Partition.reading is held while batch
// headers are read from disk. No other lock is held during I/O or while taking another lock. Start
// with set.go.
package sharing
