package activity

import "time"

// Period is the unit of rates. A rate covers the last complete period and the current one, which is
// close to the 11 s of a quota.
const Period = 10 * time.Second

// counter has a total, and the parts of it that fell into two consecutive periods.
type counter struct {
	total, older, newer int64
	period              int64 // of newer
}

// add counts n at a moment. That may be long ago, because an idle connection keeps its tally.
func (c *counter) add(at time.Duration, n int64) {
	c.advance(at)
	c.total += n
	switch int64(at / Period) {
	case c.period:
		c.newer += n
	case c.period - 1:
		c.older += n
	}
}

func (c *counter) advance(now time.Duration) {
	switch period := int64(now / Period); {
	case period == c.period+1:
		c.older, c.newer, c.period = c.newer, 0, period
	case period > c.period:
		c.older, c.newer, c.period = 0, 0, period
	}
}

func (c counter) perSecond(now time.Duration) float64 {
	c.advance(now)
	covered := min(Period+now%Period, max(now, time.Second)) // the node may have just started
	return float64(c.older+c.newer) / covered.Seconds()
}
