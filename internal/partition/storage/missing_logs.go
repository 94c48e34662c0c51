package storage

// This file finds the partitions that a checkpoint lists, but that have no directory.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
)

// Loaded must be called when all partitions are open. It drops their values from the checkpoints
// read at startup. It keeps the values of logs that couldn't be opened, so the next start treats
// them the same way.
func (d *Dir) Loaded() {
	missing := d.checkpoints.missing(func(p kafka.TopicPartition) bool {
		open, refused := d.stateOf(p)
		return open || refused
	})
	d.checkpoints.prune(d.stateOf)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deleted = map[kafka.TopicPartition]bool{}
	for _, p := range d.listed {
		if p.Kind == logfile.Deleted && missing[p.Partition] > 0 {
			d.deleted[p.Partition] = true
		}
	}
	d.listed, d.missing = nil, missing
}

// stateOf reports whether a partition has an open log, and whether it has one that couldn't be
// opened.
func (d *Dir) stateOf(p kafka.TopicPartition) (open, refused bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[p] != nil || d.futures[p] != nil, d.refused[p] != nil
}

// LacksLogs reports whether a partition with synced records in one of these directories now has a
// log in none of them. Call it before the logs are opened.
func LacksLogs(dirs []*Dir) bool {
	present := map[kafka.TopicPartition]bool{}
	for _, d := range dirs {
		listed, _ := d.Partitions() // loading the logs reports the error
		for _, p := range listed {
			if p.Kind == logfile.Current { // the copy of an unfinished move may be incomplete
				present[p.Partition] = true
			}
		}
	}
	return slices.ContainsFunc(dirs, func(d *Dir) bool {
		return len(d.checkpoints.missing(func(p kafka.TopicPartition) bool { return present[p] })) > 0
	})
}

// TakeMissing returns the partitions that are in the checkpoint but had no log at startup, with
// the end that it had. It clears the list.
func (d *Dir) TakeMissing() map[kafka.TopicPartition]kafka.Offset {
	d.mu.Lock()
	defer d.mu.Unlock()
	missing := d.missing
	d.missing = nil
	return missing
}

// WasDeleted reports whether the start found a missing partition's directory renamed for deletion.
// A checkpoint lists such a log until it is next written.
func (d *Dir) WasDeleted(p kafka.TopicPartition) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.deleted[p]
}
