package storage

// noteDeleted sets the size of a deleted log. It is 0 once the files are gone.
func (d *Dir) noteDeleted(name string, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.deleted == nil {
		d.deleted = map[string]int64{}
	}
	d.deleted[name] = size
	if size == 0 {
		delete(d.deleted, name)
	}
}

// DeletedBytes returns the size of the logs that this process has deleted, but not yet removed.
func (d *Dir) DeletedBytes() (sum int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, size := range d.deleted { // any order gives the same sum
		sum += size
	}
	return sum
}
