package standby

import (
	"cmp"
	"maps"
	"math"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A cut compares times in the source's records with the times of fetches. So a standby reads the
// clocks of the source's brokers, and doesn't rely on its own being right.
//
// So the clocks of the two clusters may differ, except just after a change of roles. If the new
// primary's are a minute behind, a promotion within that minute also takes back commits from before
// the change.

// ClockSkew says how far a clock is ahead of this broker's, in milliseconds. A round trip lies
// between its two ends.
type ClockSkew struct {
	Min int64
	Max int64
}

// SkewOf returns the skew of a clock that has shown a time between a request and its response.
func SkewOf(shown, sent, received int64) ClockSkew {
	return ClockSkew{shown - received - 1, shown - sent + 1}
}

// drift is how far two clocks may move apart between two readings, in milliseconds.
const drift = 2

// Clocks has the skew of each of the source's brokers. It is immutable.
type Clocks map[kafka.BrokerID]ClockSkew

// With returns the clocks after a reading. A slow response says little, so an earlier reading still
// counts, unless one of the clocks was set since.
func (c Clocks) With(id kafka.BrokerID, read ClockSkew) Clocks {
	if old, known := c[id]; known {
		both := ClockSkew{max(read.Min, old.Min-drift), min(read.Max, old.Max+drift)}
		if both.Min <= both.Max {
			read = both
		}
	}
	next := Clocks{}
	maps.Copy(next, c)
	next[id] = read
	return next
}

// Range returns a skew that includes those of all brokers. Without a reading, it is zero.
func (c Clocks) Range() ClockSkew {
	if len(c) == 0 {
		return ClockSkew{}
	}
	all := ClockSkew{math.MaxInt64, math.MinInt64}
	for _, l := range c { // in any order
		all = ClockSkew{min(all.Min, l.Min), max(all.Max, l.Max)}
	}
	return all
}

// Spread returns how far the source's clocks are known to differ from each other, or 0.
func (c Clocks) Spread() (spread int64) {
	for _, a := range c { // in any order
		for _, b := range c { // in any order
			spread = max(spread, a.Min-b.Max)
		}
	}
	return spread
}

// clockWarning returns a sentence if the source's clocks can't order its commits.
func (v *View) clockWarning() (out []string) {
	if spread := v.Clocks.Spread(); spread > 2*drift {
		add(&out, "The clocks of the source's brokers differ by at least %d ms. A promotion can then keep a transaction that has read the output of an aborted one. Synchronize them, as with NTP.", spread)
	}
	return out
}

// MarkerTimes has the last answer of each of the source's brokers. It is immutable.
type MarkerTimes map[kafka.BrokerID]pair.MarkerTime

// After returns the answers after a round that has asked all brokers. One that is silent keeps its
// last answer, because its markers are still in the logs.
func (s MarkerTimes) After(brokers []describe.Broker, answers []pair.MarkerTime) MarkerTimes {
	next := MarkerTimes{}
	for i, b := range brokers {
		next[b.ID] = cmp.Or(answers[i], s[b.ID])
	}
	return next
}

// sourceMarkerTime returns pair.CopyProgress.MarkerTime. The stored value stands in for each broker
// that has not answered since this one started.
func (v *View) sourceMarkerTime() (all pair.MarkerTime) {
	stored := v.State.Progress.MarkerTime
	for _, s := range v.MarkerTimes { // in any order
		all = max(all, cmp.Or(s, stored))
	}
	return cmp.Or(all, stored)
}
