package clusterview

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
)

// ReadTimeline returns what has changed from a time on, as far as the user may see it. It only
// connects to brokers. A node that can't answer has an Error in the timeline's Sources.
func (s Reader) ReadTimeline(from time.Time) (timeline.Timeline, error) {
	c, err := s.Admin.DescribeCluster(true)
	if err != nil {
		return timeline.Timeline{}, fmt.Errorf("list the brokers: %w", err)
	}
	links := make([]*kgo.Broker, len(c.Brokers))
	for i, b := range c.Brokers {
		if links[i], err = s.LinkTo(client.JoinAddress(b.Host, b.Port)); err != nil {
			return timeline.Timeline{}, err
		}
	}
	ask := func(i int, controllers bool) []timeline.Report {
		id := kafka.BrokerID(c.Brokers[i].NodeID)
		if c.Brokers[i].IsFenced {
			return timeline.ReportsOf(id, nil, errors.New("it is fenced"))
		}
		reports, err := calls.Timeline.Ask(s.Over(links[i]), timeline.Query{From: from, Controllers: controllers})
		return timeline.ReportsOf(id, reports, err)
	}
	reports := make([][]timeline.Report, len(links))
	var wg sync.WaitGroup
	for i := range links {
		wg.Go(func() { reports[i] = ask(i, false) })
	}
	wg.Wait()
	// One broker that works also asks the controllers.
	for i := range reports {
		if reports[i][0].Error != "" {
			continue
		}
		reports[i] = ask(i, true)
		if reports[i][0].Error == "" {
			break
		}
	}
	return timeline.Merge(slices.Concat(reports...)), nil
}
