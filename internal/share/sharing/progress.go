package sharing

import (
	"time"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
)

// progress follows the start offset of a share partition.
type progress struct {
	pace  lag.ProgressTracker
	start kafka.Offset
	known bool
}

func (p *progress) note(now time.Time, start kafka.Offset) {
	if !p.known || start != p.start {
		p.pace.Moved(now, p.start, start)
		p.start, p.known = start, true
	}
}

// Progress returns how a group's start offset moves, or nil if nobody fetches the partition.
func (s *Set) Progress(group string, id kafka.TopicIDPartition) (out *lag.Progress) {
	if p := s.find(group, id); p != nil {
		p.locked(func() {
			if p.progress.known {
				out = new(p.progress.pace.Progress(s.opts.Now()))
			}
		})
	}
	return out
}
