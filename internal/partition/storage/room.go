package storage

import "sync/atomic"

// room is the state of a directory's free space.
type room struct {
	full atomic.Bool
}

// Full reports whether the directory refuses producers' records because its disk lacks space.
func (d *Dir) Full() bool { return d.room.full.Load() }
