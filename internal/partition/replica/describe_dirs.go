package replica

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
)

// LogDir describes a log directory for DescribeLogDirs.
type LogDir struct {
	Name          string
	Offline       bool // if true, only Name is set
	Err           error
	Cordoned      bool
	Total, Usable int64 // bytes, of the disk
	Space         disk.Usage
	Deleted       int64 // the bytes of deleted logs that are not removed yet
	Logs          []LogInfo
}

// LogInfo describes a log in a directory.
type LogInfo struct {
	Partition kafka.TopicPartition
	Size      int64 // bytes
	// Lag is the distance from the log end offset to the high watermark. For a future log it is the
	// distance to the log end offset of the current log, or -1 if that is unknown.
	Lag    kafka.Offset
	Future bool // the copy of a replica moving into the directory
}

// LogDirs describes all log directories, with the logs for which want returns true. The directories
// that couldn't be opened come last.
func (s *Set) LogDirs(want func(kafka.TopicPartition) bool) []LogDir {
	open, lost := s.dirs.AllAndLost()
	out := make([]LogDir, 0, len(open)+len(lost))
	for _, d := range open {
		e := LogDir{Name: d.Name, Offline: !d.Online()}
		if !e.Offline {
			e.Cordoned = s.dirs.Cordoned(d)
			e.Total, e.Usable, e.Err = d.Space().LastStat()
			e.Space, e.Deleted = d.Space().Usage(), d.DeletedBytes()
			for _, l := range d.Logs() {
				if want(l.Partition()) {
					e.Logs = append(e.Logs, LogInfo{l.Partition(), l.Size(), max(l.HighWatermark()-l.EndOffset(), 0), false})
				}
			}
			for _, l := range d.Futures() {
				if want(l.Partition()) {
					lag := kafka.NoOffset
					if r, err := s.Lookup(l.Partition().Topic, l.Partition().Partition); err == nil && r.role.Load().offline == nil {
						lag = r.Log().EndOffset() - l.EndOffset()
					}
					e.Logs = append(e.Logs, LogInfo{l.Partition(), l.Size(), lag, true})
				}
			}
		}
		out = append(out, e)
	}
	for _, name := range lost {
		out = append(out, LogDir{Name: name, Offline: true})
	}
	return out
}
