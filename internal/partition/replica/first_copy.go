package replica

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
)

// guardFirstCopyLocked precedes the append of fetched batches. It empties a log whose first copy
// would mix the compacted parts of two leaders, and then returns ErrSuperseded; see
// storage/first_copy.go. That log lacks committed records, so no election counts on it.
func (r *Replica) guardFirstCopyLocked(now time.Time, log *storage.Log, p Position, f Fetched, v *record.Validated) (err error) {
	switch {
	case f.HighWatermark <= p.Offset:
	case log.LocalStartOffset() == p.Offset: // it is empty
		err = log.BeginFirstCopy(p.LeaderEpoch, f.HighWatermark)
	case log.MixesFirstCopy(p.LeaderEpoch, v) && p.Offset < f.source(log).Offset:
		r.set.opts.Note("beginning the first copy of a compacted log again, because its leader has changed", r.partition, nil)
		if err = log.TruncateFullyAndStartAt(min(f.LogStart, p.Offset), kafka.NoOffset, now); err == nil {
			return ErrSuperseded
		}
	}
	if err != nil {
		return r.logErrorLocked(err)
	}
	return nil
}
