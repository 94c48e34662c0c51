package unclean

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// WithReports returns the copies, with the unknown ones as their brokers have described them in a
// heartbeat. report returns nil if a broker has not. Each is compared with the copy of trusted,
// which may be NoBroker.
func WithReports(copies []Copy, trusted kafka.BrokerID, report func(kafka.BrokerID) *extension.LogEnd) []Copy {
	copies = slices.Clone(copies)
	for i := range copies {
		c, e := &copies[i], report(copies[i].Broker)
		if e == nil || e.End < 0 {
			continue
		}
		c.epochs = e.Epochs
		if c.Err == nil {
			continue
		}
		if permanent(c.Err) {
			c.leader = nil // no query will compare it
		}
		c.End, c.Epoch, c.Err = e.End, kafka.NoLeaderEpoch, nil
		if n := len(e.Epochs); n > 0 {
			c.Epoch = e.Epochs[n-1].Epoch
		}
	}
	if t := slices.IndexFunc(copies, func(c Copy) bool { return c.Broker == trusted && c.Epoch >= 0 }); t >= 0 {
		for i := range copies {
			copies[i].compareEpochs(copies[t])
		}
	}
	return copies
}

// compareEpochs finds out whether c has the last record of trusted, if c's epochs reach back to it.
// Otherwise that is left to a query.
func (c *Copy) compareEpochs(trusted Copy) {
	if len(c.epochs) == 0 || c.epochs[0].Epoch > trusted.Epoch {
		if neverAsked := c.leader != nil && c.needsComparison(&trusted); neverAsked {
			c.compared = awaited
		}
		return
	}
	c.compared = diverges
	if slices.ContainsFunc(c.epochs, func(e extension.EpochEnd) bool { return e.Epoch == trusted.Epoch && e.End >= trusted.End }) {
		c.compared = contains
	}
}
