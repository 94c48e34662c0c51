package node

import (
	"context"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/chartsloop"
)

// keepsHistory reports whether a broker keeps values for the console's charts.
func keepsHistory(c *config.Broker) bool {
	settings, _ := c.HTTP() // the monitor has checked them
	return settings != nil && !settings.Open && c.HighwaterConsoleAccess() != "none"
}

func (b *brokerSide) historyStep(n *Node) step {
	start := func(context.Context) error {
		b.history.Start(chartsloop.Options{Replicas: b.replicas, Requests: n.monitor.Requests(), Image: n.Image, Lags: b.lags.Sample})
		return nil
	}
	stop := func(context.Context) error {
		b.history.Stop()
		return nil
	}
	return step{"keep a history", start, stop}
}
