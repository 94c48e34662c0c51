package liveness

// A broker whose metadata log hangs learns of no new partition and of no new leader. So it holds up
// the partitions of its healthy directories too, and describes these as slow.
//
// It doesn't learn that its leaders were replaced either. That is safe, because a leader in an
// impaired directory doesn't acknowledge alone. The probes that end the verdict count only after
// the stall, which gives the broker time to catch up.

import "time"

// metadataStall is the verdict that the directory of the metadata log hangs.
type metadataStall struct {
	lag   time.Duration // 0 if it doesn't
	ended uint64        // the writes that had ended while it hung
}

// judgeMetadata begins or ends the stall of the directory that has the metadata log.
func (d *dir) judgeMetadata() {
	writes := d.state.WriteCount
	answers := writes.Waiting == 0 || writes.Ended != d.metadata.ended
	switch {
	case d.state.HoldsUpMetadata() && d.slow && !d.excused:
		d.metadata = metadataStall{lag: d.state.Writes.HangsFor, ended: writes.Ended}
	case answers && (!d.slow || d.excused):
		d.metadata = metadataStall{}
	}
}

// metadataLag returns the lag that d has because the metadata log hangs in another directory.
func (m *Machine) metadataLag(d *dir) time.Duration {
	for _, other := range m.dirs {
		if other.Metadata && other != d {
			return other.metadata.lag
		}
	}
	return 0
}
