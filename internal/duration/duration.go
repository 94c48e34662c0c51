// Package duration calculates with durations that an operator or a client has chosen.
//
// Kafka counts in int64 milliseconds, and the largest number is its way to say "never". A
// time.Duration ends at 292 years, and then turns negative, which would mean "at once". The
// functions here saturate instead: a result that is too long becomes Forever.
//
// Forever is safe in comparisons, timers and Time.Add. It is not safe with + and *, so use Sum and
// Of there. A test in internal/arch finds conversions that can overflow.
package duration

import (
	"math"
	"time"
)

// Forever is the longest duration.
const Forever = time.Duration(math.MaxInt64)

// Of returns n times a unit, limited to ±Forever. The unit may be any duration that isn't negative.
func Of[N ~int | ~int32 | ~int64](n N, unit time.Duration) time.Duration {
	switch {
	case unit > 0 && time.Duration(n) > Forever/unit:
		return Forever
	case unit > 0 && time.Duration(n) < -Forever/unit:
		return -Forever
	}
	return time.Duration(n) * unit
}

// Millis returns n milliseconds, limited to ±Forever.
func Millis[N ~int | ~int32 | ~int64](n N) time.Duration { return Of(n, time.Millisecond) }

// Sum returns a + b, limited to ±Forever.
func Sum(a, b time.Duration) time.Duration {
	switch {
	case b > 0 && a > Forever-b:
		return Forever
	case b < 0 && a < -Forever-b:
		return -Forever
	}
	return a + b
}

// WireMillis returns the milliseconds for an int32 field of a request, which ends at 24 days.
func WireMillis(d time.Duration) int32 {
	return int32(min(max(d.Milliseconds(), math.MinInt32), math.MaxInt32))
}
