package console

import (
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/lag"
)

// mostLagging is the number of groups that the overview explains.
const mostLagging = 3

func needsAttention(g *lag.Group) bool { return g.Lags() || g.Missed > 0 }

// addVerdicts adds the words of highwater lag, and moves the groups that need attention to the
// front. The groups of a broker that runs Kafka keep the plain difference of their offsets.
func addVerdicts(k *connection, page *groupsPage, q lag.Query) {
	report, err := k.Lag(q)
	if err != nil {
		page.Notes = append(page.Notes, fmt.Sprintf("The causes are unknown: %v", err))
		return
	}
	verdicts := map[string]*lag.Group{}
	for i, g := range report.Groups {
		verdicts[g.Name] = &report.Groups[i]
	}
	for _, g := range page.Groups {
		if v := verdicts[g.ID]; v != nil {
			g.adopt(v)
		}
	}
	for _, why := range report.Incomplete {
		page.Notes = append(page.Notes, "Some causes may be unknown. "+why)
	}
	slices.SortStableFunc(page.Groups, func(a, b *groupRow) int { return first(a.Attention, b.Attention) })
}

// adopt takes a verdict's figures, in which markers and deleted records don't count as lag.
func (g *groupRow) adopt(v *lag.Group) {
	byKey := map[kafka.TopicPartition]*lag.Partition{}
	for _, t := range v.Topics {
		for i, p := range t.Partitions {
			byKey[kafka.TopicPartition{Topic: t.Name, Partition: p.Partition}] = &t.Partitions[i]
		}
	}
	for i := range g.Positions {
		row := &g.Positions[i]
		row.Verdict = byKey[row.key()]
		if p := row.Verdict; p != nil && !p.Partial {
			row.Offset, row.End, row.Lag = p.Offset, &p.End, &p.Records
		}
	}
	if !v.Partial && len(v.Topics) > 0 {
		g.Lag = &v.Records
	}
	v.Topics = nil // the rows have them
	g.Verdict, g.Attention = v, needsAttention(v)
}

// laggingPage has the worst of the groups that need attention.
type laggingPage struct {
	Groups []lag.Group `json:"groups"`
	Total  int         `json:"total"`
}

func laggingView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		report, err := k.Lag(lag.Query{})
		if err != nil {
			return nil, 0, err
		}
		groups := slices.DeleteFunc(report.Groups, func(g lag.Group) bool { return !needsAttention(&g) })
		return laggingPage{groups[:min(len(groups), mostLagging)], len(groups)}, pauseFor(len(report.Groups)), nil
	}, nil
}
