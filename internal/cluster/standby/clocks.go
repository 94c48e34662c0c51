package standby

import (
	"cmp"
	"maps"
	"math"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A cut compares times in the source's records with the times of fetches. So a standby reads the
// clocks of the source's brokers, and doesn't rely on its own being right.

// Lead says how far a clock is ahead of this broker's, in milliseconds. A round trip lies between
// its two ends.
type Lead struct{ Least, Most int64 }

// LeadOf returns the lead of a clock that has shown a time between a request and its response.
func LeadOf(shown, sent, received int64) Lead { return Lead{shown - received - 1, shown - sent + 1} }

// drift is how far two clocks may move apart between two readings, in milliseconds.
const drift = 2

// Clocks has the lead of each of the source's brokers. It is immutable.
type Clocks map[kafka.BrokerID]Lead

// With returns the clocks after a reading. A slow response says little, so an earlier reading still
// counts, unless one of the clocks was set since.
func (c Clocks) With(id kafka.BrokerID, read Lead) Clocks {
	if old, known := c[id]; known {
		both := Lead{max(read.Least, old.Least-drift), min(read.Most, old.Most+drift)}
		if both.Least <= both.Most {
			read = both
		}
	}
	next := Clocks{}
	maps.Copy(next, c)
	next[id] = read
	return next
}

// Range returns a lead that includes those of all brokers. Without a reading, it is zero.
func (c Clocks) Range() Lead {
	if len(c) == 0 {
		return Lead{}
	}
	all := Lead{math.MaxInt64, math.MinInt64}
	for _, l := range c { // in any order
		all = Lead{min(all.Least, l.Least), max(all.Most, l.Most)}
	}
	return all
}

// Spread returns how far the source's clocks are known to differ from each other, or 0.
func (c Clocks) Spread() (spread int64) {
	for _, a := range c { // in any order
		for _, b := range c { // in any order
			spread = max(spread, a.Least-b.Most)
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

// Stampings has the last answer of each of the source's brokers. It is immutable.
type Stampings map[kafka.BrokerID]pair.Stamping

// After returns the answers after a round that has asked all brokers. One that is silent keeps its
// last answer, because its markers are still in the logs.
func (s Stampings) After(brokers []describe.Broker, answers []pair.Stamping) Stampings {
	next := Stampings{}
	for i, b := range brokers {
		next[b.ID] = cmp.Or(answers[i], s[b.ID])
	}
	return next
}

// sourceStamping returns pair.Through.Stamping. The stored value stands in for each broker that has
// not answered since this one started.
func (v *View) sourceStamping() (all pair.Stamping) {
	stored := v.State.Through.Stamping
	for _, s := range v.Stampings { // in any order
		all = max(all, cmp.Or(s, stored))
	}
	return cmp.Or(all, stored)
}
