package storageloop

// learnTimestamps completes the lists of segments once after startup, so that searches by time and
// retention need no read of the segments that they pass.
func (d *dirLoop) learnTimestamps() {
	stopping := func() bool { return d.stopping() || d.dir.Err() != nil }
	for _, log := range d.dir.Logs() {
		if stopping() {
			return // each further log would cost a call to the disk
		}
		if err := log.Health().LearnTimestamps(stopping); err != nil {
			d.o.Log.Error("could not write the list of segments", "partition", log.Partition(), "error", err)
		}
	}
}
