package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// Thinning says for how long a point of each hour and each day stays. 0 keeps none.
type Thinning struct {
	Hourly, Daily time.Duration
	// Unknown means that release 0.6.0 has thinned points out. It didn't store its options.
	Unknown bool
}

// thinningName has a number that each change raises, and the two times in milliseconds. The object
// is empty, so that it fits on a full disk.
const thinningName = "%015d-%d-%d"

var errCannotThin = errors.New("only a store of format 2 can thin its points out; see highwater backup upgrade")

// ChangeThinning returns the Thinning that the store remembers, after it has replaced the times
// that aren't nil. It must precede each Expire.
func (s *Store) ChangeThinning(ctx context.Context, hourly, daily *time.Duration, dryRun bool) (Thinning, error) {
	// In this order, a mark that this release has stored is never seen without a Thinning.
	marked, err := s.marks(ctx)
	if err != nil {
		return Thinning{}, err
	}
	stored, number, err := s.thinning(ctx)
	if err != nil {
		return Thinning{}, err
	}
	if number == 0 && len(marked) > 0 && hourly == nil && daily == nil {
		return Thinning{Unknown: true}, nil
	}
	t := stored
	if hourly != nil {
		t.Hourly = hourly.Truncate(time.Millisecond)
	}
	if daily != nil {
		t.Daily = daily.Truncate(time.Millisecond)
	}
	if err := s.checkThinning(ctx, t); err != nil || dryRun || (number > 0 && t == stored) {
		return t, err
	}
	return t, s.put(ctx, thinnings, fmt.Sprintf(thinningName, number+1, t.Hourly.Milliseconds(), t.Daily.Milliseconds()), nil)
}

// thinning returns the newest, and its number. That is 0 if there is none.
func (s *Store) thinning(ctx context.Context) (_ Thinning, number int64, _ error) {
	names, err := s.listAll(ctx, s.path(thinnings, ""))
	for _, name := range slices.Backward(names[0]) {
		var hourly, daily int64
		_, bad := fmt.Sscanf(name, thinningName, &number, &hourly, &daily)
		if bad == nil && name == fmt.Sprintf(thinningName, number, hourly, daily) {
			return Thinning{Hourly: duration.Millis(hourly), Daily: duration.Millis(daily)}, number, err
		}
	}
	return Thinning{}, 0, err
}

// checkThinning refuses one that release 0.5.0 would ignore.
func (s *Store) checkThinning(ctx context.Context, t Thinning) error {
	if t == (Thinning{}) {
		return nil
	}
	format, err := s.Format(ctx)
	if err == nil && format == FirstFormat {
		return errCannotThin
	}
	return err
}

// Keep returns the rule for an expiry that keeps all points of some time before now.
func (t Thinning) Keep(now time.Time, all time.Duration) Keep {
	k := Keep{All: now.Add(-all), Marked: t.Unknown}
	if t.Hourly > 0 {
		k.Hourly = now.Add(-t.Hourly)
	}
	if t.Daily > 0 {
		k.Daily = now.Add(-t.Daily)
	}
	return k
}
