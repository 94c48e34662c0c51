package replica

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

var errOtherLeader = errors.New("the new leader may have removed the tombstones of records that are already copied. " +
	"If the leader changes too often for the copy to end, remove the file *.first-copy-from-* from the partition's directory; deleted keys can then stay")

// guardFirstCopyLocked precedes the append of fetched batches. It empties a log whose first copy
// would mix the compacted parts of two leaders, and then returns ErrSuperseded; see
// storage/first_copy.go. That log lacks committed records, so no election counts on it.
func (r *Replica) guardFirstCopyLocked(now time.Time, log *storage.Log, p Position, f Fetched, v *record.Validated) (err error) {
	switch err := log.KeepEarlierCopy(f.Border.Lost); {
	case errors.Is(err, storage.ErrFull):
		return err
	case err != nil:
		return r.logErrorLocked(err)
	}
	beginAgain := false
	switch {
	case f.HighWatermark <= p.Offset:
	case log.LocalStartOffset() == p.Offset: // it is empty
		err = log.BeginFirstCopy(p.Leader, f.HighWatermark)
	default:
		beginAgain, err = log.ContinueFirstCopy(p.Leader, v, f.source(log).Offset)
	}
	if beginAgain {
		r.set.opts.Note("beginning the first copy of a compacted log again", r.partition, errOtherLeader)
		if err = log.BeginFirstCopyAgain(min(f.LogStart, p.Offset), now); err == nil {
			return ErrSuperseded
		}
	}
	if err != nil {
		return r.logErrorLocked(err)
	}
	return nil
}
