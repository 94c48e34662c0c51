package console

import (
	"net/url"
	"time"

	"github.com/highwater/highwater/internal/insight/lag"
)

// mostLagging is the number of groups that the overview explains.
const mostLagging = 3

func needsAttention(g *lag.Group) bool { return g.Lags() || g.Missed > 0 }

// laggingPage has the first of the groups that need attention, in the order of highwater lag.
type laggingPage struct {
	Groups []lag.Group `json:"groups"`
	Total  int         `json:"total"`
	// AlsoMissed names the other groups that have missed records.
	AlsoMissed []string `json:"alsoMissed"`
	Partial    bool     `json:"partial"` // groups may be missing, or their lag is unknown
}

func laggingView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		report, err := k.Lag(lag.Query{})
		if err != nil {
			return nil, 0, err
		}
		return laggingOf(report), pauseFor(len(report.Groups)), nil
	}, nil
}

func laggingOf(report *lag.Report) laggingPage {
	page := laggingPage{Groups: []lag.Group{}, AlsoMissed: []string{}, Partial: len(report.Incomplete) > 0}
	for _, g := range report.Groups {
		if !needsAttention(&g) {
			page.Partial = page.Partial || (g.Cause == lag.Unknown && g.Partial)
			continue
		}
		page.Total++
		if len(page.Groups) < mostLagging {
			page.Groups = append(page.Groups, g)
		} else if g.Missed > 0 {
			page.AlsoMissed = append(page.AlsoMissed, g.Name)
		}
	}
	return page
}
